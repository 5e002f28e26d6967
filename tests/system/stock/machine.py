"""Boots the image under QEMU's emulation. The machine's network leads nowhere."""

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support.nats import free_ports
from tests.system.stock import image

BOOTS_WITHIN, ASK_AGAIN = 1200, 2
# With -icount the clock counts instructions, so Holdfast's deadlines hold on a slow or busy host.
_QEMU = """qemu-system-x86_64 -machine q35 -accel tcg -icount shift=0 -m 3G -nodefaults
    -display none -serial file:console.log -device virtio-rng-pci,addr=3
    -netdev user,id=lan,restrict=on,hostfwd=tcp:127.0.0.1:{port}-:22
    -device virtio-net-pci,netdev=lan,addr=2
    -drive file=disk.img,format=raw,if=virtio,cache=unsafe
    -drive file=spare.img,format=raw,if=virtio,cache=unsafe"""
_SSH = """ssh -F none -q -p {port} -o BatchMode=yes -o ConnectTimeout=60
    -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"""


@contextlib.contextmanager
def booted(folder: Path) -> Iterator[list[str]]:
    """The ssh command that leads into the machine. /dev/vdb is a spare disk there."""
    (port,), key, debian = free_ports(1), folder / "key", image.debian()
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", key], check=True, timeout=60)
    image.write(folder / "disk.img", key.with_suffix(".pub").read_text())
    (folder / "spare.img").write_bytes(bytes(40 << 20))
    ssh = [*_SSH.format(port=port).split(), "-i", str(key), "root@127.0.0.1"]
    command = [*_QEMU.format(port=port).split(), "-append", "root=/dev/vda ro quiet console=ttyS0"]
    command += ["-kernel", f"{debian}/vmlinuz", "-initrd", f"{debian}/initrd.img"]
    deadline = time.monotonic() + BOOTS_WITHIN
    with subprocess.Popen(command, cwd=folder) as qemu:
        try:
            while subprocess.run([*ssh, "true"], timeout=BOOTS_WITHIN).returncode:
                assert qemu.poll() is None, "QEMU has ended: see its output"
                assert time.monotonic() < deadline, f"ssh does not answer: see {folder}/console.log"
                time.sleep(ASK_AGAIN)
            yield ssh
        finally:
            qemu.kill()
            (folder / "disk.img").unlink()
