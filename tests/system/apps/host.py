"""A minimal Debian host that is a container, with a disk of its own."""

import contextlib
import fcntl
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import lab
from tests.system.apps.debian_system import WITHIN, DebianSystem
from tests.system.lab.container_host import ContainerHost, read_journal

_EXT4_IOC_SHUTDOWN, _WITH_FLUSH, _WITHOUT_FLUSH = 0x8004587D, 0, 2
# The disk is mounted in the host's own namespace only, so that the mount ends with the host.
_MOUNT = """
mount -o loop "${1%/*}/disk.img" "$1"
export SYSTEMD_NSPAWN_TMPFS_TMP=0
"""
_PIECE = 1 << 16
_THROTTLE = Path("/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device")


class DebianHost(DebianSystem, ContainerHost):
    loop_devices = 8
    routes = tunes = True
    sees_folder = False

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self._disk_root: int | None = None

    def new_disk(self, base: Path) -> None:
        """What an installer leaves: the base system with a name, an address, a proxy, ssh keys."""
        self.discard()
        for folder in (self.root, self._room / "block"):
            folder.mkdir(parents=True)
        subprocess.run(["cp", "--sparse=always", base, self._image], check=True)
        lab.run("tune2fs", "-U", "random", str(self._image))
        with self.disk_mounted() as root:
            self._set_up(root)
            self._give_loops()

    @contextlib.contextmanager
    def disk_mounted(self) -> Iterator[Path]:
        """The files of a host that is off."""
        assert not self.powered
        self._await_disk()
        mount_point = self.root
        with self._disk_mounted() as self.root:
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

    def keep_packets(self) -> None:
        """End `drop_packets`."""
        command = "table ip t; delete table ip t"
        lab.run("nsenter", f"--target={self._init()}", "--net", "nft", command)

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
        self._log_in()
        self._hold_mounts()
        self._disk_root = os.open(self.files, os.O_RDONLY)

    def journal(self) -> str:
        with contextlib.nullcontext(self.files) if self.powered else self.disk_mounted() as root:
            return read_journal(root)

    def _boot_script(self) -> str:
        return _MOUNT + super()._boot_script()

    def _release_mounts(self) -> None:
        self._log_out()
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
