"""Keeps a service's code in memory while its host runs out of memory.

Before the kernel kills a process, it drops the pages of all program files, in spite of
`MemoryLow=`. A service that reads its code from disk again and again can lose its lease.
`MemoryMin=` would prevent that too, but would also reserve memory for other units' page cache.
"""

import ctypes

_MCL_CURRENT, _MCL_ONFAULT = 1, 4


def lock_used_pages() -> None:
    """Lock each page of the present mappings at its first use, so that no more memory is needed.

    Later mappings and child processes are not locked. Without CAP_IPC_LOCK or a sufficient
    RLIMIT_MEMLOCK the call fails, and the service runs unlocked.
    """
    ctypes.CDLL(None).mlockall(_MCL_CURRENT | _MCL_ONFAULT)
