"""A real libvirtd behind an sshd, as fence_virsh expects a hypervisor."""

import contextlib
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

from holdfast.config.model import FenceDevice
from tests.support.nats import free_ports
from tests.support.waiting import wait_for
from tests.system.guests.linux_guest import WITHIN, Hypervisor, hypervisor

PASSWORD = "only for this test"
EMPTY = """<domain type="qemu"><name>{name}</name><uuid>{uuid}</uuid><memory unit="MiB">32</memory>
<os><type arch="x86_64">hvm</type></os>
<devices><controller type="usb" model="none"/><memballoon model="none"/></devices></domain>"""
SSHD = """ListenAddress {address}:{port}
HostKey {folder}/key
AuthorizedKeysFile {folder}/key.pub
PidFile none
StrictModes no
UsePAM no
PermitRootLogin yes
"""
WITH_PASSWORD = 'mkdir -p /run/sshd && mount --bind "$0" /etc/shadow && exec "$@"'


class Host:
    """A hypervisor, and the fence device that leads to it."""

    def __init__(self, libvirt: Hypervisor, sshd: subprocess.Popen[bytes], device: FenceDevice):
        self.libvirt, self.virsh, self.sshd, self.device = libvirt, libvirt.virsh, sshd, device

    def agent_says(self, action: str, **changes: str) -> str:
        """The real fence_virsh."""
        order = {**self.device.options, "plug": "alpha", "action": action, **changes}
        lines = "".join(f"{key}={value}\n" for key, value in order.items())
        done = subprocess.run(
            ["/usr/sbin/fence_virsh"], input=lines, capture_output=True, text=True, check=False
        )
        return (done.stdout + done.stderr).strip()

    def migrate_to(self, other: Host, *more: str) -> None:
        uri = f"qemu+unix:///system?socket={other.libvirt.folder}/run/libvirt-sock"
        self.virsh("migrate", "--live", "--persistent", *more, "alpha", uri, "tcp://127.0.0.1")


@contextlib.contextmanager
def served(folder: Path, address: str = "127.0.0.1") -> Iterator[Host]:
    """A hypervisor whose sshd listens at `address`."""

    def run(*argv: str | Path) -> str:
        return subprocess.run(argv, check=True, capture_output=True, text=True).stdout.strip()

    (port,) = free_ports(1)
    with hypervisor(folder) as libvirt:
        with (libvirt.folder / "etc/libvirtd.conf").open("a") as settings:
            settings.write(f'host_uuid = "{uuid.uuid4()}"\n')
        libvirt.stop()
        libvirt.start()
        run("ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", folder / "key")
        (folder / "shadow").write_text(f"root:{run('openssl', 'passwd', '-6', PASSWORD)}:1::::::\n")
        (folder / "sshd").write_text(SSHD.format(address=address, port=port, folder=folder))
        own = ["unshare", "--mount", "sh", "-c", WITH_PASSWORD, str(folder / "shadow")]
        log = folder / "sshd.log"
        log.touch()
        argv = ["/usr/sbin/sshd", "-D", "-f", str(folder / "sshd"), "-E", str(log)]
        options = {
            "ip": address,
            "ipport": str(port),
            "username": "root",
            "identity_file": str(folder / "key"),
            "ssh_path": f"/usr/bin/ssh -F none -o UserKnownHostsFile={folder}/known",
            "login_timeout": "60",
            "shell_timeout": "60",
        }
        with subprocess.Popen([*libvirt.enter, *own, *argv]) as sshd:
            try:
                wait_for(lambda: "listening" in log.read_text(), log.read_text, WITHIN)
                device = FenceDevice(agent="fence_virsh", options=options, timeout=90.0)
                yield Host(libvirt, sshd, device)
            finally:
                sshd.kill()
