"""fdatasync through io_uring: one system call starts it, and the event loop hears of its end.

Handing the call to a Python thread and back takes about ten system calls. Linux AIO would be as
cheap as io_uring, but its fsync runs in a shared kernel worker that is not an I/O flusher.
"""

import asyncio
import ctypes
import errno
import mmap
import os
import struct
from collections.abc import Callable

_SETUP, _ENTER = ctypes.c_long(425), ctypes.c_long(426)
_ZERO, _ONE = ctypes.c_long(0), ctypes.c_long(1)
_NATIVE_WORKERS = 1 << 9
"""Since Linux 5.12 the workers are threads of this process, and so are I/O flushers like it."""
_PARAMETERS = struct.Struct("=4xI12xI16x 4xI32x II12xI16x")
"""Of `io_uring_params`: completion entries, features, and the offsets of the submission tail and of
the completion head, tail and entries."""
_REQUESTS = 0x10000000
"""The offset at which the submission entries are mapped."""
_REQUEST = struct.Struct("=B3xi20xI32x")
"""Of `io_uring_sqe`: operation, descriptor, flags of the operation."""
_FSYNC, _DATASYNC = 3, 1
_COMPLETION = struct.Struct("=8xi4x")
"""Of `io_uring_cqe`: the result."""
_COUNTER = struct.Struct("I")
_syscall = ctypes.CDLL(None, use_errno=True).syscall


class Ring:
    """Runs one fdatasync of one file at a time. `ended` gets its errno, 0 for success."""

    def __init__(self, fd: int, ended: Callable[[int], None]) -> None:
        """Within a running event loop. Raises OSError: io_uring is forbidden, or too old."""
        self._loop, self._ended = asyncio.get_running_loop(), ended
        parameters = ctypes.create_string_buffer(_PARAMETERS.size)
        self._fd: int = _checked(_syscall(_SETUP, _ONE, parameters))
        self._number = ctypes.c_long(self._fd)
        self._slots, features, self._submitted, self._head, self._tail, self._completions = (
            _PARAMETERS.unpack(parameters)
        )
        try:
            if not features & _NATIVE_WORKERS:
                raise OSError(errno.ENOSYS, "the kernel is older than 5.12")
            # The only entry is the same request each time, and the ring's index of it is 0.
            with mmap.mmap(self._fd, _REQUEST.size, offset=_REQUESTS) as requests:
                _REQUEST.pack_into(requests, 0, _FSYNC, fd, _DATASYNC)
            self._queues = mmap.mmap(self._fd, self._completions + self._slots * _COMPLETION.size)
        except OSError:
            os.close(self._fd)
            raise
        self._started = 0
        self._loop.add_reader(self._fd, self._completed)

    def start(self) -> None:
        """Raises OSError: nothing was started, and the ring is of no more use."""
        self._started = (self._started + 1) & 0xFFFFFFFF
        _COUNTER.pack_into(self._queues, self._submitted, self._started)
        if _checked(_syscall(_ENTER, self._number, _ONE, _ZERO, _ZERO, _ZERO, _ZERO)) != 1:
            raise OSError(errno.EAGAIN, "the request was not taken")

    def close(self) -> None:
        """Does not wait for a running fdatasync."""
        if not self._loop.is_closed():
            self._loop.remove_reader(self._fd)
        self._queues.close()
        os.close(self._fd)

    def _completed(self) -> None:
        # The kernel has just found the ring readable, which orders these reads after its writes.
        queues = self._queues
        (head,) = _COUNTER.unpack_from(queues, self._head)
        (tail,) = _COUNTER.unpack_from(queues, self._tail)
        if head != tail:
            at = self._completions + head % self._slots * _COMPLETION.size
            (result,) = _COMPLETION.unpack_from(queues, at)
            _COUNTER.pack_into(queues, self._head, tail)
            self._ended(-result)


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
