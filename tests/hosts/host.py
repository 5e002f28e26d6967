"""What every kind of host offers: a disk, power, cables, and commands as root."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import threading
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.hosts import mirror
from tests.hosts.network import HERE_OCTET, LAN, OUT, switches
from tests.hosts.ssh import ssh_folder
from tests.support import lab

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


def need(*programs: str) -> None:
    """Skip the test unless this machine has these programs and can make network namespaces."""
    missing = [program for program in programs if shutil.which(program) is None]
    if why := f"not installed: {', '.join(missing)}" if missing else lab.unusable():
        pytest.skip(why)


class Host(ABC):
    """A host is off, and has no disk, until `new_disk` and `boot` are called."""

    programs: tuple[str, ...] = ("ssh", "mkfs.ext4")
    """What this machine needs to run such a host."""
    board_works = True
    """Whether its fence device answers."""
    _boots_within, _connects_within = WITHIN, 20

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        self.name, self.octet, self.namespace = name, octet, namespace
        self._folder, self._room = folder, folder / name
        self._image, self._console = self._room / "disk.img", folder / f"{name}.console"
        self._keys = ssh_folder(folder)
        self._process: subprocess.Popen[bytes] | None = None
        self._login: subprocess.Popen[bytes] | None = None
        self._switch = threading.RLock()  # fence devices cut the power from other threads

    # Power

    @property
    def powered(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @abstractmethod
    def boot(self) -> None:
        """Switch the host on, and wait until it takes commands."""

    def cut_power(self) -> None:
        """The host loses its memory, with all that it has not written to its disk."""
        with self._switch:
            if self._process is not None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)
                self._process.wait(WITHIN)
                self._process = None
            login, self._login = self._login, None
            if login is not None:
                login.kill()
                login.wait()

    @property
    def console(self) -> str:
        """The output of all boots."""
        return self._console.read_text(errors="replace")

    def _launch(self, argv: list[str | Path], namespace: str, **options) -> None:
        with lab.inside(namespace), self._console.open("ab") as console:
            self._process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
                **options,
            )

    # Commands

    def run(self, command: str, *, within: float = WITHIN) -> str:
        """Return the output of a script, which must succeed."""
        code, said = self.does(command, within=within)
        assert code == 0, f"{self.name}: {command}: {code}\n{said}"
        return said

    def does(self, command: str, *, within: float = WITHIN) -> tuple[int, str]:
        """Return the exit code and output of a script for `bash -e`. 255 means no power."""
        if not self.powered:
            return 255, f"{self.name} is off"
        began = time.strftime("%T")
        done = self._over_ssh(f"COLUMNS=200 exec bash -ec {shlex.quote(command)} 2>&1", within)
        said = (done.stdout + done.stderr).decode(errors="replace")
        with (self._folder / f"{self.name}.session").open("a") as file:
            file.write(f"{began} # {command}\n{said}[{done.returncode}] {time.strftime('%T')}\n")
        return done.returncode, said

    def install(self, *packages: str) -> str:
        """Run `apt-get install`, whose options may be among `packages`. It needs `mirror.proxy`."""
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

    def tail(self, files: str) -> str:
        """Return the ends of these files, if the host runs."""
        return f"{self.name}:\n{self.does(f'tail -n 15 {files}')[1]}" if self.powered else ""

    def locks_memory(self, unit: str) -> bool:
        """Return whether the main process of `unit` has locked pages."""
        pid = f"$(systemctl show --value --property MainPID {unit})"
        return int(self.run(f"grep VmLck /proc/{pid}/status").split()[1]) > 0

    def admit_clients(self) -> None:  # noqa: B027
        """Open the ports of the installed services, if the host has a firewall."""

    def _log_in(self) -> None:
        """Wait until root is logged in. All commands share that connection."""
        deadline, control = time.monotonic() + self._boots_within, self._room / "login"
        if self._login is not None:  # the host has restarted by itself
            self._login.kill()
            self._login.wait()
        control.unlink(missing_ok=True)
        quiet = subprocess.DEVNULL
        while not control.exists():
            assert self._process.poll() is None, f"{self.name} has ended:\n{self.console}"
            assert time.monotonic() < deadline, f"no login on {self.name}:\n{self.console}"
            if self._login is None or self._login.poll() is not None:
                with lab.inside(self.namespace):
                    self._login = subprocess.Popen(
                        self._ssh("-M", "-N"), cwd=self._room, stdin=quiet, stderr=quiet
                    )
            time.sleep(0.2)

    def _over_ssh(
        self, command: str, within: float, given: bytes = b""
    ) -> subprocess.CompletedProcess[bytes]:
        with lab.inside(self.namespace):
            argv = [*self._ssh(), command]
            return subprocess.run(
                argv, cwd=self._room, input=given, capture_output=True, timeout=within
            )

    def _ssh(self, *options: str) -> list[str]:
        # The socket's path is relative: a whole one may be too long for a socket.
        options += ("-S", "login", "-T", "-oBatchMode=yes")
        timeout = f"-oConnectTimeout={self._connects_within}"
        return [str(self._keys / "ssh"), *options, timeout, f"root@{self.address(OUT)}"]

    # Cables

    def address(self, network: int = LAN) -> str:
        return f"10.9.{network}.{self.octet}"

    def unplug(self, *networks: int) -> None:
        for net in networks:
            lab.run("ip", "-n", self.namespace, "link", "set", self._port(net), "nomaster")

    def plug_in(self, *networks: int) -> None:
        for net in networks:
            bridge = ("master", f"net{net}")
            lab.run("ip", "-n", self.namespace, "link", "set", self._port(net), *bridge)

    @contextlib.contextmanager
    def receiving_at(self, network: int, rate: str) -> Iterator[None]:
        """The host's port of the switch has this rate, and a buffer of 200 ms."""
        tc, port = ("tc", "-n", self.namespace, "qdisc"), ("dev", self._port(network), "root")
        lab.run(*tc, "add", *port, "tbf", "rate", rate, "burst", "128k", "latency", "200ms")
        try:
            yield
        finally:
            lab.run(*tc, "del", *port)

    def _port(self, network: int) -> str:
        return f"tap{self.octet}-{network}"

    # Disk

    def new_disk(self, base: Path) -> None:
        """Replace the host's disk by a copy of an image, set up as an installer would."""
        self.discard()
        (self._room / "root").mkdir(parents=True)
        subprocess.run(["cp", "--sparse=always", base, self._image], check=True, timeout=WITHIN)
        lab.run("tune2fs", "-U", "random", str(self._image))
        with self.disk_mounted() as root:
            for key in root.glob("etc/ssh/ssh_host_*"):
                key.unlink()
            shutil.copy(self._keys / "host", root / "etc/ssh/ssh_host_ed25519_key")
            (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
            shutil.copy(self._keys / "user.pub", root / "root/.ssh/authorized_keys")
            self._set_up(root)

    def discard(self) -> None:
        """Cut the power, and delete the disk."""
        self.cut_power()
        shutil.rmtree(self._room, ignore_errors=True)

    @contextlib.contextmanager
    def disk_mounted(self) -> Iterator[Path]:
        """Yield the root folder of a host that is off."""
        assert self._process is None, f"{self.name} runs"
        # In another process's mounts, which no host that boots meanwhile can inherit.
        script = 'mount -o loop "$0" "$1"; echo mounted; read _ || umount "$1"'
        mount_point, pipe = self._room / "root", subprocess.PIPE
        argv = ["unshare", "--mount", "sh", "-ec", script, self._image, mount_point]
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe) as holder:
            assert holder.stdout.readline(), f"the disk of {self.name} cannot be mounted"
            yield Path(f"/proc/{holder.pid}/root{mount_point}")

    def journal(self) -> str:
        """Return the journal of all boots from the present disk."""
        if not self._image.exists():
            return ""
        with self.disk_mounted() as root:
            folder = root / "var/log/journal"
            argv = ["journalctl", "--output=short-precise", "--directory", folder]
            done = subprocess.run(argv, capture_output=True, errors="replace", timeout=WITHIN)
        return done.stdout + done.stderr

    def _set_up(self, root: Path) -> None:
        """Set a name, an address and a proxy for apt."""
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


@contextlib.contextmanager
def machines[H: Host](folder: Path, *names: str, kind: type[H]) -> Iterator[list[H]]:
    """Yield hosts that are off, with the addresses .1, .2 and so on. They are discarded after."""
    need(*kind.programs)
    with switches() as namespace, contextlib.ExitStack() as stack:
        made = [kind(folder, namespace, name, octet) for octet, name in enumerate(names, 1)]
        for host in made:
            stack.callback(host.discard)
        yield made
