"""Writes out what this host caches of volumes: `python -m ...flushing VOLUME=SOCKET...`.

It is a process of its own, because a flush cannot be interrupted and may wait for ever. It goes by
the attached devices, so it also finds what a script or an operator has mounted.
"""

import ctypes
import fcntl
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from holdfast.kinds.filesystem import namespace
from holdfast.kinds.filesystem.disk import loops
from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.volume.attaching import attach, attachments
from holdfast.local import absent, block_device, image, mounts
from holdfast.local.absent import may_be_absent

_DEVICES = Path("/sys/class/block")
_BLKFLSBUF = 0x1261
_LIBC = ctypes.CDLL(None, use_errno=True)


def flush_volume(volume: str, socket: Path) -> None:
    """Flush each attachment of the volume that is served at `socket`. Raises OSError."""
    sockets = [socket]
    if socket.is_relative_to(image.STATE):  # the host knows a container's socket by another path
        sockets.append(image.STATE_ON_HOST / socket.relative_to(image.STATE))
    queries = {attach.uri_of(volume, str(one)).partition("?")[2] for one in sockets}
    for found in attachments.of_volume(volume):
        if found.uri.partition("?")[2] not in queries or not attach.alive(found):
            continue
        if found.how != "file":
            flush_device(Path(found.path).name)
            continue
        for loop in loops(found.path) if os.geteuid() == 0 else ():
            flush_device(Path(loop).name)
        with _opened(found.path) as descriptor:
            os.fsync(descriptor)


def flush_device(name: str) -> None:
    """Flush a block device such as `nbd0`, after all that is built on it. Raises OSError."""
    with may_be_absent():  # the group may be stopping, which flushes too
        number = (_DEVICES / name / "dev").read_text().strip()
        partitions = (one.parent for one in absent.glob(_DEVICES / name, "*/partition"))
        for upper in (*partitions, *absent.glob(_DEVICES / name, "holders/*")):
            flush_device(upper.name)
        mounted = _flush_file_system(number)
        with _opened(f"/dev/{name}") as descriptor:
            if not mounted:  # this also reaches a file system that only a container has mounted
                fcntl.ioctl(descriptor, _BLKFLSBUF)
            os.fsync(descriptor)


def _flush_file_system(number: str) -> bool:
    """Flush the file system of a device, and return whether a path of this host leads to it."""
    table = mounts.read()
    own = [one for one in table if _lies_on(one, number)]
    for backing in absent.glob(_DEVICES, "loop*/loop/backing_file") if own else ():
        with may_be_absent():
            holder = mounts.holding(table, os.fsdecode(backing.read_bytes()).rstrip("\n"))
            # A file cannot lie on its own device: such a name is from before the mount.
            if holder in own and (backing.parents[1] / "dev").read_text().strip() != number:
                flush_device(backing.parents[1].name)
    for mount in own:
        if mounts.at(table, mount.point) == mount and not mounts.hiding(table, mount):
            with _opened(mount.point) as descriptor:
                if _LIBC.syncfs(descriptor):
                    raise OSError(code := ctypes.get_errno(), os.strerror(code))
            return True
    return False


def _lies_on(mount: mounts.Mount, number: str) -> bool:
    """btrfs reports a number of its own, so the mount's source counts too."""
    named = mount.source.startswith("/dev/") and block_device.number(mount.source) == number
    return named or mount.device == number


@contextmanager
def _opened(path: str) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def main(arguments: list[str]) -> int:
    """Return 0 if all volumes are flushed. Otherwise the last line of the output says why not."""
    if os.geteuid() == 0:
        try:
            namespace.enter()
        except Problem as error:
            log(str(error))
            return 1
    code = 0
    for volume, _, socket in (one.partition("=") for one in arguments):
        try:
            flush_volume(volume, Path(socket))
        except OSError as error:
            log(f"volume {volume}: {error.strerror}")
            code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
