"""What both kinds of host share: the installer's settings, and root's login over ssh."""

import contextlib
import shlex
import shutil
import subprocess
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

from tests.support import lab
from tests.system.apps import mirror
from tests.system.lab.machines import HERE_OCTET, LAN, OUT, Machine

WITHIN = 300.0
INSTALL_WITHIN = 1200.0
_NETWORK = f"""\
[Match]
Name=eth{LAN}
[Network]
Address={{address}}/24
Gateway=10.9.{LAN}.{HERE_OCTET}
IPv6AcceptRA=no
"""


class DebianSystem(Machine):
    """A machine with Debian on a disk of its own, which takes commands over ssh."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self._room = folder / name
        self._image = self._room / "disk.img"
        self._keys = folder / "ssh"
        self._login: subprocess.Popen[bytes] | None = None

    def run(self, command: str, *, within: float = WITHIN) -> str:
        """What a script says. Each of its commands must succeed."""
        return super().run(command, within=within)

    def does(self, command: str, *, within: float = WITHIN) -> tuple[int, str]:
        """Exit code and output of a script for `bash -e`. 255: the host has lost its power."""
        if not self.powered:
            return 255, f"{self.name} is off"
        began = time.strftime("%T")
        done = self._over_ssh(f"COLUMNS=200 exec bash -ec {shlex.quote(command)} 2>&1", within)
        said = (done.stdout + done.stderr).decode(errors="replace")
        with (self._folder / f"{self.name}.session").open("a") as file:
            file.write(f"{began} # {command}\n{said}[{done.returncode}] {time.strftime('%T')}\n")
        return done.returncode, said

    def install(self, *packages: str) -> str:
        """`apt-get install`, whose options may be among `packages`, such as `--reinstall`."""
        command = f"DEBIAN_FRONTEND=noninteractive apt-get install -y -q {shlex.join(packages)}"
        return self.run(command, within=INSTALL_WITHIN)

    def put(self, source: Path, target: str) -> None:
        """Copy a file of this machine, with its mode, to the path `target` on the host."""
        command = f"install -m {source.stat().st_mode & 0o777:o} /dev/stdin {shlex.quote(target)}"
        done = self._over_ssh(command, WITHIN, source.read_bytes())
        assert done.returncode == 0, done.stderr

    def fetch(self, source: str, target: Path) -> None:
        """Copy the content of the host's folder `source` into the folder `target`."""
        done = self._over_ssh(f"tar -cC {shlex.quote(source)} .", WITHIN)
        assert done.returncode == 0, done.stderr
        target.mkdir(exist_ok=True)
        subprocess.run(["tar", "-xC", target], input=done.stdout, check=True, timeout=WITHIN)

    def admit_clients(self) -> None:
        """Open the ports of the installed services, if the host has a firewall."""

    @contextlib.contextmanager
    def _disk_mounted(self) -> Iterator[Path]:
        """The root folder of a host that is off."""
        # In another process's mounts, which no host that boots meanwhile can inherit.
        script = 'mount -o loop "$0" "$1"; echo mounted; read _ || umount "$1"'
        mount_point, pipe = self._room / "root", subprocess.PIPE
        argv = ["unshare", "--mount", "sh", "-ec", script, self._image, mount_point]
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe) as holder:
            assert holder.stdout.readline(), f"the disk of {self.name} cannot be mounted"
            yield Path(f"/proc/{holder.pid}/root{mount_point}")

    def _set_up(self, root: Path) -> None:
        """Do what an installer does: set a name, an address, a proxy for apt, and ssh keys."""
        for name, text in {
            "apt/apt.conf.d/proxy": f'Acquire::http::Proxy "{mirror.PROXY}";\n',
            "hostname": f"{self.name}\n",
            "hosts": f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n",
            "machine-id": f"{uuid.uuid4().hex}\n",
            "resolv.conf": "",
            "systemd/network/lan.network": _NETWORK.format(address=self.address()),
        }.items():
            (root / "etc" / name).unlink(missing_ok=True)
            (root / "etc" / name).write_text(text)
        lab.run("systemctl", f"--root={root}", "enable", "systemd-networkd")
        for key in root.glob("etc/ssh/ssh_host_*"):
            key.unlink()
        shutil.copy(self._keys / "host", root / "etc/ssh/ssh_host_ed25519_key")
        (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        shutil.copy(self._keys / "user.pub", root / "root/.ssh/authorized_keys")

    def _log_in(self) -> None:
        """Wait until root is logged in. All commands share that connection."""
        deadline, control = time.monotonic() + WITHIN, self._room / "login"
        control.unlink(missing_ok=True)
        quiet = subprocess.DEVNULL
        while not control.exists():
            console = (self._folder / f"{self.name}.console").read_text(errors="replace")
            assert self._process.poll() is None, f"{self.name} has ended:\n{console}"
            assert time.monotonic() < deadline, f"no login on {self.name}:\n{console}"
            if self._login is None or self._login.poll() is not None:
                with lab.inside(self.namespace):
                    self._login = subprocess.Popen(
                        self._ssh("-M", "-N"), cwd=self._room, stdin=quiet, stderr=quiet
                    )
            time.sleep(0.2)

    def _log_out(self) -> None:
        login, self._login = self._login, None
        if login is not None:
            login.kill()
            login.wait()

    def _over_ssh(
        self, command: str, within: float, given: bytes = b""
    ) -> "subprocess.CompletedProcess[bytes]":
        with lab.inside(self.namespace):
            argv = [*self._ssh(), command]
            return subprocess.run(
                argv, cwd=self._room, input=given, capture_output=True, timeout=within
            )

    def _ssh(self, *options: str) -> list[str]:
        # The socket's path is relative: a whole one may be too long for a socket.
        options += ("-S", "login", "-T", "-oBatchMode=yes", "-oConnectTimeout=20")
        return [str(self._keys / "ssh"), *options, f"root@{self.address(OUT)}"]
