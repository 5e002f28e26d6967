"""Keeps a service's code in memory while its host runs out of memory.

Before the kernel kills a process, it drops the pages of all program files. A service that reads
its code from disk again and again can lose its lease. `MemoryLow=` and `MemoryMin=` do not help,
because they protect all page cache of a slice, and so make every allocation on a full host slow.
"""

import contextlib
import ctypes
import mmap
from collections.abc import Iterator
from pathlib import Path

_MCL_CURRENT, _MCL_ONFAULT = 1, 4
_MAP_LOCKED = 0x2000


def lock_used_pages() -> None:
    """Lock each page of the present mappings at its first use, so that no more memory is needed.

    Later mappings and child processes are not locked. Without CAP_IPC_LOCK or a sufficient
    RLIMIT_MEMLOCK the call fails, and the service runs unlocked.
    """
    ctypes.CDLL(None).mlockall(_MCL_CURRENT | _MCL_ONFAULT)


@contextlib.contextmanager
def program_locked(program: Path) -> Iterator[None]:
    """Keep the whole file of a program that cannot lock itself in memory, if that is permitted."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError), program.open("rb") as file:
            flags = mmap.MAP_SHARED | _MAP_LOCKED
            stack.enter_context(mmap.mmap(file.fileno(), 0, flags, mmap.PROT_READ))
        yield
