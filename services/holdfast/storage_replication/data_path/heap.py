"""Keeps freed memory in the process for a few seconds.

A resync allocates and frees buffers of a megabyte all the time. By default the C library returns
them to the kernel at once, and the page faults of the next ones take a quarter of a replica's time.
"""

import asyncio
import ctypes

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_KEPT = 64 << 20
_LARGEST_FROM_HEAP = 2 << 20
"""Bytes."""
_RETURN_EVERY = 10.0
"""Seconds."""


def keep_freed_memory() -> None:
    """Within a running event loop. Does nothing without the GNU C library."""
    libc = ctypes.CDLL(None)
    if not (hasattr(libc, "mallopt") and hasattr(libc, "malloc_trim")):
        return
    libc.mallopt(_M_TRIM_THRESHOLD, _KEPT)
    libc.mallopt(_M_MMAP_THRESHOLD, _LARGEST_FROM_HEAP)
    loop = asyncio.get_running_loop()

    def give_back() -> None:
        libc.malloc_trim(ctypes.c_size_t(0))
        loop.call_later(_RETURN_EVERY, give_back)

    give_back()
