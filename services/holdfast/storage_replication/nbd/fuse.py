"""Serves a volume as one file, to a FUSE mount whose descriptor a local client has handed over.

For kernels without nbd. It spares each request the way through nbdfuse and a socket. The messages
are those of linux/fuse.h, version 7.28.
"""

import asyncio
import errno
import os
import stat
import struct
from collections.abc import Callable
from functools import partial

from holdfast.storage_replication.interfaces import Volume
from holdfast.storage_replication.nbd.options import Export
from holdfast.storage_replication.nbd.output import Piece
from holdfast.storage_replication.nbd.session import MAX_BYTES, MAX_REQUESTS, REQUESTS_PER_SLICE

DEVICE = os.makedev(10, 229)
LARGEST = 1 << 20
"""Bytes of one read or write."""
IN_PARALLEL = 64
_GETATTR, _SETATTR, _OPEN, _READ, _WRITE, _STATFS, _RELEASE = 3, 4, 14, 15, 16, 17, 18
_FSYNC, _INIT, _FALLOCATE = 20, 26, 43
_WITHOUT_REPLY = frozenset({2, 36, 42})
"""FORGET, INTERRUPT and BATCH_FORGET."""
_FEATURES = 1 << 0 | 1 << 3 | 1 << 5 | 1 << 15 | 1 << 22
"""ASYNC_READ, ATOMIC_O_TRUNC, BIG_WRITES, ASYNC_DIO and MAX_PAGES."""
_PUNCH_HOLE, _ZERO_RANGE = 0x02, 0x10
_REQUEST = struct.Struct("=4xIQ24x8xQI20x")
"""Operation and id; for a read or a write also offset and length. A write's data follows."""
_FALLOCATE_IN = struct.Struct("=48xQQI")
_REPLY = struct.Struct("=IiQ")
_WRITTEN = struct.Struct("=I4x")
_ATTRIBUTES = struct.Struct("=Q8xQQ44x4I4xI4x")
_CONSTANT = {
    _INIT: struct.pack(
        "=4I2H2IH34x",
        *(7, 28, LARGEST, _FEATURES, IN_PARALLEL, IN_PARALLEL, LARGEST, 1),
        LARGEST // os.sysconf("SC_PAGE_SIZE"),
    ),
    _OPEN: bytes(16),
    _STATFS: struct.pack("=40x2I32x", 512, 255),
}


class FuseFile:
    """One mount, until it is unmounted or cut off. Then all access to it fails."""

    def __init__(
        self, fd: int, export: Export, volume: Volume, shown: int, closed: Callable[[], None]
    ) -> None:
        """Owns `fd`. `shown` is the size of the file, which may be open-ended."""
        self._fd, self._export, self._volume, self._closed = fd, export, volume, closed
        mode, owner = stat.S_IFREG | 0o600, (os.geteuid(), os.getegid())
        attributes = _ATTRIBUTES.pack(3600, 1, shown, mode, 1, *owner, 4096)
        self._constant = _CONSTANT | {_GETATTR: attributes, _SETATTR: attributes}
        self._buffer = memoryview(bytearray(LARGEST + 4096))
        self._requests = self._bytes = 0
        self._reading = self._ending = False
        self._loop = asyncio.get_running_loop()
        os.set_blocking(fd, False)
        self._regulate()

    @property
    def open(self) -> bool:
        """Whether the mount is still served."""
        return self._fd >= 0

    def end(self) -> None:
        """Answer what is in flight, then close."""
        self._ending = True
        self._regulate()

    def abort(self) -> None:
        """Close now. The kernel fails the requests in flight."""
        if self.open:
            self._loop.remove_reader(self._fd)
            os.close(self._fd)
            self._fd, self._reading, self._ending = -1, False, True
            self._closed()

    def _regulate(self) -> None:
        """Requests beyond the limits stay in the kernel."""
        wanted = not self._ending and self._requests < MAX_REQUESTS and self._bytes < MAX_BYTES
        if wanted != self._reading:
            self._reading = wanted
            if wanted:
                self._loop.add_reader(self._fd, self._receive)
            else:
                self._loop.remove_reader(self._fd)
        if self._ending and not self._requests:
            self.abort()

    def _receive(self) -> None:
        for _ in range(REQUESTS_PER_SLICE):
            if not self._reading:
                return
            try:
                os.readv(self._fd, (self._buffer,))
            except BlockingIOError:
                return
            except OSError:  # it is unmounted
                self.abort()
                return
            self._start(*_REQUEST.unpack_from(self._buffer))
            self._regulate()

    def _start(self, operation: int, id: int, offset: int, length: int) -> None:
        if operation == _READ:
            if (length := min(length, self._export.size - offset)) > 0:
                self._volume.read(offset, length, self._begin(id, length))
            else:
                self._reply(id, 0)
        elif operation == _WRITE:
            if self._writable(id, offset, length):
                data = self._buffer[_REQUEST.size : _REQUEST.size + length]
                done = partial(self._begin(id, length), data=_WRITTEN.pack(length))
                self._volume.write(offset, data, False, done)
        elif operation in (_FSYNC, _RELEASE):
            self._volume.flush(self._begin(id, 0))
        elif operation == _FALLOCATE:
            offset, length, mode = _FALLOCATE_IN.unpack_from(self._buffer)
            if not mode & (_PUNCH_HOLE | _ZERO_RANGE):
                self._reply(id, errno.EOPNOTSUPP)
            elif self._writable(id, offset, length):
                punch = bool(mode & _PUNCH_HOLE)
                self._volume.zero(offset, length, punch, False, self._begin(id, 0))
        elif operation in self._constant:
            self._reply(id, 0, self._constant[operation])
        elif operation not in _WITHOUT_REPLY:
            self._reply(id, errno.ENOSYS)

    def _writable(self, id: int, offset: int, length: int) -> bool:
        """Refuses the request if the range is not."""
        if self._export.read_only or offset + length > self._export.size:
            self._reply(id, errno.EPERM if self._export.read_only else errno.ENOSPC)
            return False
        return True

    def _begin(self, id: int, length: int) -> Callable[..., None]:
        self._requests += 1
        self._bytes += length
        return partial(self._done, id, length)

    def _done(self, id: int, length: int, error: int, data: Piece = b"") -> None:
        if error:
            # The kernel takes ENOSYS and EINVAL of a flush for success.
            self._reply(id, errno.ENOSPC if error == errno.ENOSPC else errno.EIO)
        else:
            self._reply(id, 0, data)
        self._requests -= 1
        self._bytes -= length
        if not self._reading:
            self._regulate()

    def _reply(self, id: int, error: int, data: Piece = b"") -> None:
        try:
            os.writev(self._fd, (_REPLY.pack(_REPLY.size + len(data), -error, id), data))
        except OSError:  # the mount is gone or cut off
            return
