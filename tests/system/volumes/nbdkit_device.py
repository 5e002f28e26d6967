"""A block device that misbehaves as nbdkit is told to: a loop device over nbdfuse over nbdkit."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.support.waiting import wait_for
from tests.system.volumes.tools import need, need_devices, run

WITHIN = 20.0


@contextlib.contextmanager
def nbdkit(folder: Path, *arguments: str) -> Iterator[Path]:
    """The socket of an nbdkit. `arguments`: its filters and plugin, with their parameters."""
    need("nbdkit")
    sock = folder / "disk.sock"
    with subprocess.Popen(["nbdkit", "--foreground", "--unix", str(sock), *arguments]) as kit:
        try:
            _appears(sock)
            yield sock
        finally:
            kit.terminate()


@contextlib.contextmanager
def nbdkit_device(folder: Path, *arguments: str) -> Iterator[Path]:
    """The loop device. `arguments` as for `nbdkit`."""
    need("nbdfuse", "losetup", "fusermount3")
    need_devices("/dev/loop-control", "/dev/fuse")
    mount = folder / "mount"
    mount.mkdir()
    with (
        nbdkit(folder, *arguments) as sock,
        subprocess.Popen(["nbdfuse", str(mount / "disk"), "--unix", str(sock)]) as fuse,
    ):
        _appears(mount / "disk")
        device = Path(run("losetup", "--find", "--show", mount / "disk").strip())
        try:
            yield device
        finally:
            run("losetup", "--detach", device)
            run("fusermount3", "-u", mount)
            fuse.wait(WITHIN)


def _appears(path: Path) -> None:
    wait_for(path.exists, f"{path} appears", WITHIN, every=0.05)
