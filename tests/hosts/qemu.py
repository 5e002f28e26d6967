"""The QEMU machine: Debian's own kernel and initramfs, emulated. Its network leads nowhere."""

from pathlib import Path

from tests.hosts.host import Host
from tests.hosts.network import LAN

# With -icount the clock counts instructions, so Holdfast's deadlines hold on a slow or busy host.
_QEMU = """qemu-system-x86_64 -machine q35 -accel tcg -icount shift=0 -m 3G -nodefaults
    -display none -serial stdio -device virtio-rng-pci,addr=3
    -netdev user,id=lan,restrict=on,hostfwd=tcp:{address}:22-:22
    -device virtio-net-pci,netdev=lan,addr=2
    -drive file=disk.img,format=raw,if=virtio,cache=unsafe
    -drive file=spare.img,format=raw,if=virtio,cache=unsafe"""


class QemuMachine(Host):
    """/dev/vdb is a spare disk."""

    programs = (*Host.programs, "mmdebstrap", "qemu-system-x86_64")
    boot_files: Path
    """The folder with vmlinuz and initrd.img."""
    _boots_within, _connects_within = 1200, 60

    def address(self, network: int = LAN) -> str:
        """Return the address in the test's namespace at which QEMU forwards ssh."""
        return f"127.0.0.{self.octet}"

    def boot(self) -> None:
        argv = _QEMU.format(address=self.address()).split()
        argv += ["-append", "root=/dev/vda ro quiet console=ttyS0"]
        argv += ["-kernel", self.boot_files / "vmlinuz", "-initrd", self.boot_files / "initrd.img"]
        self._launch(argv, self.namespace, cwd=self._room)
        self._log_in()

    def _set_up(self, root: Path) -> None:
        """The image has a name already, and gets its address from QEMU."""
        (self._room / "spare.img").write_bytes(bytes(40 << 20))
