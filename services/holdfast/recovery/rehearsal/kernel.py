"""The system calls for mounts and privileges that Python lacks. Each raises OSError."""

import ctypes
import os
from pathlib import Path

READ_ONLY, NO_SUID, NO_DEVICES, NO_EXEC, _REMOUNT = 0x1, 0x2, 0x4, 0x8, 0x20
BIND, RECURSIVE, PRIVATE, SHARED = 0x1000, 0x4000, 0x40000, 0x100000
CLONE_NEWCGROUP = 0x2000000
"""The bundled Python lacks this one in `os`."""
_DETACH, _NO_FOLLOW = 0x2, 0x8
_PR_SET_PDEATHSIG, _PR_CAPBSET_DROP = 1, 24
_LIBC = ctypes.CDLL(None, use_errno=True)


def mount(
    source: Path | str, point: Path | str, type: str = "", flags: int = 0, data: str = ""
) -> None:
    """mount(2)."""
    names = map(os.fsencode, (source, point, type))
    _check(_LIBC.mount(*names, ctypes.c_ulong(flags), os.fsencode(data)), point)


def make_read_only(path: Path) -> None:
    """Cover a file or folder with a read-only mount of itself."""
    mount(path, path, flags=BIND)
    mount("", path, flags=BIND | _REMOUNT | READ_ONLY | NO_SUID | NO_DEVICES | NO_EXEC)


def detach(point: Path | str) -> None:
    """Unmount, with all that is mounted below. A file system ends when its last user does."""
    _check(_LIBC.umount2(os.fsencode(point), _DETACH | _NO_FOLLOW), point)


def change_root(root: Path) -> None:
    """Keep only the mounts below `root`: with chroot, the others would stay in use."""
    os.chdir(root)
    _check(_LIBC.pivot_root(b".", b"."), "pivot_root")
    detach(".")
    os.chdir("/")


def drop_capability(number: int) -> None:
    """No program that is executed from now on has it."""
    _prctl(_PR_CAPBSET_DROP, number)


def signal_at_parents_end(number: int) -> None:
    """Get this signal when the parent process ends."""
    _prctl(_PR_SET_PDEATHSIG, number)


def _prctl(option: int, value: int) -> None:
    _check(_LIBC.prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))), "prctl")


def _check(result: int, subject: Path | str) -> None:
    if result:
        raise OSError(code := ctypes.get_errno(), os.strerror(code), str(subject))
