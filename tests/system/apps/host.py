"""A minimal Debian host on a disk of its own, which takes commands over ssh."""

import contextlib
import fcntl
import os
import shlex
import shutil
import struct
import subprocess
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import lab
from tests.system.apps import mirror
from tests.system.lab.container_host import ContainerHost, read_journal
from tests.system.lab.machines import HERE_OCTET, LAN, OUT

WITHIN = 300.0
INSTALL_WITHIN = 1200.0
_EXT4_IOC_SHUTDOWN, _WITH_FLUSH, _WITHOUT_FLUSH = 0x8004587D, 0, 2
# The disk is mounted in the host's own namespace only, so that the mount ends with the host.
_MOUNT = """
mount -o loop "${1%/*}/disk.img" "$1"
export SYSTEMD_NSPAWN_TMPFS_TMP=0
"""
_PIECE = 1 << 16
_THROTTLE = Path("/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device")
_NETWORK = f"""\
[Match]
Name=eth{LAN}
[Network]
Address={{address}}/24
Gateway=10.9.{LAN}.{HERE_OCTET}
IPv6AcceptRA=no
"""


class DebianHost(ContainerHost):
    loop_devices = 8
    routes = tunes = True
    sees_folder = False

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self._image = self._room / "disk.img"
        self._keys = folder / "ssh"
        self._login: subprocess.Popen[bytes] | None = None
        self._disk_root: int | None = None

    def new_disk(self, base: Path) -> None:
        """What an installer leaves: the base system with a name, an address, a proxy, ssh keys."""
        self.discard()
        for folder in (self.root, self._room / "block"):
            folder.mkdir(parents=True)
        subprocess.run(["cp", "--sparse=always", base, self._image], check=True)
        lab.run("tune2fs", "-U", "random", str(self._image))
        with self.disk_mounted() as root:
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
            self._give_loops()

    @contextlib.contextmanager
    def disk_mounted(self) -> Iterator[Path]:
        """The files of a host that is off."""
        assert not self.powered
        self._await_disk()
        # In another process's mounts, which no host that boots meanwhile can inherit.
        script = 'mount -o loop "$0" "$1"; echo mounted; read _ || umount "$1"'
        argv = ["unshare", "--mount", "sh", "-ec", script, self._image, self.root]
        mount_point, pipe = self.root, subprocess.PIPE
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe) as holder:
            assert holder.stdout.readline(), f"the disk of {self.name} cannot be mounted"
            self.root = Path(f"/proc/{holder.pid}/root{mount_point}")
            try:
                yield self.root
            finally:
                self.root = mount_point

    def save_disk(self, name: str = "saved") -> None:
        """Keep the disk of a host that is off for `restore_disk`."""
        self._await_disk()
        subprocess.run(["cp", "--sparse=always", self._image, self._room / name], check=True)

    def restore_disk(self, name: str = "saved") -> None:
        """Only what differs is written: the host's first sync would wait for a whole copy."""
        self._await_disk()
        with (self._room / name).open("rb") as saved, self._image.open("r+b") as image:
            for at in {*_pieces(saved.fileno()), *_pieces(image.fileno())}:
                data = os.pread(saved.fileno(), _PIECE, at)
                if data != os.pread(image.fileno(), _PIECE, at):
                    os.pwrite(image.fileno(), data, at)

    def drop_packets(self, matches: list[str]) -> None:
        """Until its next boot, the host loses the packets of these nftables matches."""
        rules = "".join(f"{match} drop; " for match in matches)
        for hook in ("input", "output") if matches else ():
            chain = f"chain {hook} {{ type filter hook {hook} priority 0; {rules}}};"
            lab.run(
                "nsenter", f"--target={self._init()}", "--net", "nft", f"table ip t {{{chain}}}"
            )

    @contextlib.contextmanager
    def disk_limited(self, rate: int) -> Iterator[None]:
        """The running host's disk writes at most `rate` bytes a second."""
        number = os.fstat(self._disk_root).st_dev
        disk = f"{os.major(number)}:{os.minor(number)}"
        file, limited, free = _THROTTLE, f"{disk} {rate}", f"{disk} 0"
        if not file.exists():
            file, limited, free = self._cgroup / "io.max", f"{disk} wbps={rate}", f"{disk} wbps=max"
        if not file.exists():
            pytest.skip("needs the controller blkio, or io for the children of this control group")
        file.write_text(limited)
        try:
            yield
        finally:
            file.write_text(free)

    def switch_on(self) -> None:
        self._await_disk()
        super().switch_on()

    def cut_power(self) -> None:
        """`powered` is false once nothing runs. The kernel takes some seconds more to clean up."""
        with self._switch:
            if self._guest is not None:
                self._on_ports("set", "nomaster")
                (self._cgroup / "cgroup.kill").write_text("1")
            self.powered = False
            super().cut_power()

    def booted(self) -> None:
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
        self._hold_mounts()
        self._disk_root = os.open(self.files, os.O_RDONLY)

    def run(self, command: str, *, within: float = WITHIN) -> str:
        """What a script says. Each of its commands must succeed."""
        return super().run(command, within=within)

    def does(self, command: str, *, within: float = WITHIN) -> tuple[int, str]:
        """Exit code and output of a script for `bash -e`. 255: the host has lost its power."""
        if not self.powered:
            return 255, f"{self.name} is off"
        with lab.inside(self.namespace):
            done = subprocess.run(
                [*self._ssh(), f"COLUMNS=200 exec bash -ec {shlex.quote(command)} 2>&1"],
                cwd=self._room,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=within,
            )
        said = done.stdout.decode(errors="replace")
        with (self._folder / f"{self.name}.session").open("a") as file:
            file.write(f"{time.strftime('%T')} # {command}\n{said}[{done.returncode}]\n")
        return done.returncode, said

    def install(self, *packages: str) -> str:
        """`apt-get install`, whose options may be among `packages`, such as `--reinstall`."""
        command = f"DEBIAN_FRONTEND=noninteractive apt-get install -y -q {shlex.join(packages)}"
        return self.run(command, within=INSTALL_WITHIN)

    def journal(self) -> str:
        with contextlib.nullcontext(self.files) if self.powered else self.disk_mounted() as root:
            return read_journal(root)

    def _ssh(self, *options: str) -> list[str]:
        # The socket's path is relative: a whole one may be too long for a socket.
        options += ("-S", "login", "-T", "-oBatchMode=yes", "-oConnectTimeout=20")
        return [str(self._keys / "ssh"), *options, f"root@{self.address(OUT)}"]

    def _boot_script(self) -> str:
        return _MOUNT + super()._boot_script()

    def _release_mounts(self) -> None:
        if self._login is not None:
            self._login.kill()
            self._login.wait()
            self._login = None
        if self._disk_root is not None:
            # Without power, what neither a process nor the kernel has synced is lost. Before a
            # reboot, systemd would sync, but leaves that out in a container.
            how = _WITH_FLUSH if self.powered else _WITHOUT_FLUSH
            fcntl.ioctl(self._disk_root, _EXT4_IOC_SHUTDOWN, struct.pack("I", how))
            os.close(self._disk_root)
            self._disk_root = None
        super()._release_mounts()

    def _await_disk(self) -> None:
        with self._switch:
            deadline = time.monotonic() + WITHIN
            while self._image.exists() and _attached(self._image):
                assert time.monotonic() < deadline, f"the disk of {self.name} stays in use"
                time.sleep(0.05)

    def _remove_disk(self) -> None:
        if self._room.exists():
            shutil.rmtree(self._room)


def _pieces(file: int) -> Iterator[int]:
    """The offsets of a sparse file's pieces that hold data."""
    at = 0
    with contextlib.suppress(OSError):  # no more data
        while True:
            at = os.lseek(file, at, os.SEEK_DATA) // _PIECE * _PIECE
            yield at
            at += _PIECE


def _attached(image: Path) -> bool:
    argv = ["losetup", "--associated", image]
    return bool(subprocess.run(argv, capture_output=True, check=True, timeout=WITHIN).stdout)
