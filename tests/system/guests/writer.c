/* The program of live_guest.py: writes numbers to /dev/vda, flushes them, and reads them again.
 *
 * Number n lies in block n % BLOCKS, so a disk without a lost write has the last BLOCKS numbers.
 * A TCP client gets "boot ID NUMBER_FOUND", and then "wrote N MISTAKES" for each flushed write.
 * The second serial port gets a 'w' for each such write, and a '.' while the processor runs.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

enum { BLOCKS = 256, SIZE = 4096, PORT = 7000, PAUSE = 50000 };
static long block[SIZE / sizeof(long)] __attribute__((aligned(SIZE)));
static long mistakes;
static int disk;

static long stored(long n) {
    return pread(disk, block, SIZE, n % BLOCKS * SIZE) == SIZE ? block[0] : -1;
}

static void expect(long n) {
    if (n > 0 && stored(n) != n) mistakes++;
}

int main(void) {
    char boot[37] = "";
    long found = 0;
    int one = 1, client = -1;
    int serial = open("/dev/ttyS1", O_WRONLY | O_NOCTTY);
    int server = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};

    signal(SIGPIPE, SIG_IGN);
    disk = open("/dev/vda", O_RDWR | O_DIRECT);
    if (disk < 0 || read(open("/proc/sys/kernel/random/boot_id", O_RDONLY), boot, 36) != 36) return 1;
    if (!fork())
        while (write(serial, ".", 1) == 1) usleep(2 * PAUSE);
    for (long n = 0; n < BLOCKS; n++)
        if (stored(n) > found) found = block[0];
    for (long n = found - BLOCKS + 1; n <= found; n++) expect(n);
    setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (bind(server, (struct sockaddr *)&address, sizeof address) || listen(server, 4)) return 1;

    for (long n = found + 1;; n++) {
        int next = accept4(server, NULL, NULL, SOCK_NONBLOCK);
        if (next >= 0) {
            close(client);
            dprintf(client = next, "boot %s %ld\n", boot, found);
        }
        expect(n - 1);
        expect(n - BLOCKS); /* differs if the memory is older than the disk */
        block[0] = n;
        if (pwrite(disk, block, SIZE, n % BLOCKS * SIZE) != SIZE || fdatasync(disk)) mistakes++;
        if (write(serial, "w", 1) != 1) mistakes++;
        dprintf(client, "wrote %ld %ld\n", n, mistakes);
        usleep(PAUSE);
    }
}
