# A whole guest in one boot sector. It writes the number n to sector n, a few times a second.
# On its serial port it says, each with a number in hex:
#   B booted, and found all sectors up to this one   W wrote it   H halts for the power button
# and obeys:  r reboot   p panic   d ignore the power button (answers D)
        .code16
        .set SERIAL, 0x3f8
        .set PANIC, 0x505
        .set RESET, 0xcf9
        .set PM_STATUS, 0x600
        .set PM_ENABLE, 0x602
        .set PM_CONTROL, 0x604
        .set BUTTON, 0x100
        .set BUFFER, 0x8000

        .macro put port, value, register=%al
        mov $\port, %dx
        mov $\value, \register
        out \register, %dx
        .endm

        .macro say letter
        mov $\letter, %al
        call tell
        .endm

        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %ss
        mov $0x7c00, %sp
        sti
        put PM_ENABLE, BUTTON, %ax
scan:   incw number
        mov $0x4200, %ax
        call disk
        mov BUFFER, %ax
        cmp number, %ax
        je scan
        decw number
        say 'B'

work:   incw number
        mov number, %ax
        mov %ax, BUFFER
        mov $0x4300, %ax
        call disk
        say 'W'
        .rept 4                 # timer ticks of 55 ms
        hlt
        .endr
        mov $PM_STATUS, %dx
        in %dx, %ax
        test $BUTTON, %ax
        jnz off
        mov $SERIAL + 5, %dx
        in %dx, %al
        test $1, %al
        jz work
        mov $SERIAL, %dx
        in %dx, %al
        cmp $'r', %al
        je reboot
        cmp $'p', %al
        je panic
        put PM_ENABLE, 0, %ax
        say 'D'
        jmp work

off:    say 'H'
        put PM_CONTROL, 0x2000, %ax
        jmp halt
reboot: put RESET, 6
        jmp halt
panic:  put PANIC, 1
halt:   hlt
        jmp halt

disk:   mov $packet, %si
        mov $0x80, %dl
        int $0x13
        jc panic
        ret

tell:   mov $SERIAL, %dx
        out %al, %dx
        mov number, %bx
        mov $4, %cx
1:      rol $4, %bx
        mov %bx, %si
        and $15, %si
        mov digits(%si), %al
        out %al, %dx
        loop 1b
        put SERIAL, 10
        ret

digits: .ascii "0123456789abcdef"
packet: .word 16, 1, BUFFER, 0
number: .quad 0
        .org 510
        .word 0xaa55
