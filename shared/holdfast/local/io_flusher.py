"""Tells the kernel that a process serves a block device of its own host (PR_SET_IO_FLUSHER).

Without the flag, an allocation of that process may wait for write-back that only the process itself
can do. The flag belongs to a thread; threads and programs that the thread starts inherit it.
"""

import contextlib
import ctypes
from collections.abc import Iterator

_PR_SET_IO_FLUSHER = 57


def mark(*, on: bool = True) -> bool:
    """Set the calling thread's flag. False: that needs CAP_SYS_RESOURCE and Linux 5.6."""
    arguments = map(ctypes.c_ulong, (on, 0, 0, 0))
    return bool(ctypes.CDLL(None).prctl(_PR_SET_IO_FLUSHER, *arguments) == 0)


@contextlib.contextmanager
def inherited() -> Iterator[None]:
    """Programs that this thread starts meanwhile have the flag, if the kernel allows that."""
    mark()
    try:
        yield
    finally:
        mark(on=False)
