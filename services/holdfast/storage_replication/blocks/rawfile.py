"""A raw file or block device, opened exclusively: reads, writes, zeroing and direct reads."""

import contextlib
import ctypes
import errno
import fcntl
import math
import mmap
import os
import stat
from pathlib import Path

from holdfast.errors import HoldfastError
from holdfast.local import block_device
from holdfast.local.disk_reserve import room
from holdfast.storage_replication.blocks.threads import Flusher, Workers
from holdfast.storage_replication.interfaces import Done, Extent

_KEEP_SIZE = 0x01
_PUNCH_HOLE = 0x02
_ZERO_RANGE = 0x10
_libc = ctypes.CDLL(None, use_errno=True)
_fallocate = _libc.fallocate
_fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]
# The bundled Python has no flags for `os.preadv`.
_preadv2, _IoVector, _RWF_NOWAIT = _libc.preadv2, ctypes.c_size_t * 2, 0x8
_preadv2.argtypes = [ctypes.c_int, _IoVector, ctypes.c_int, ctypes.c_int64, ctypes.c_int]
_preadv2.restype = ctypes.c_ssize_t
ALIGNMENT = 4096
"""Of offsets and lengths; no Linux device has larger logical blocks by default."""
_PART = 1 << 20
MAX_EXTENTS = 1024
"""How many `extents` tells at once: it runs in the event loop."""
AHEAD = 1024 * 1024
"""How much is read ahead at a time, twice as far in front of a sequential reader."""
_CLEARED = 64 << 20
"""Bytes zeroed in one call: others that change the file wait for it."""
_UNCHECKED = 4 << 20
_ZEROES = bytes(1024 * 1024)
_NOT_POSSIBLE = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENODEV, errno.ENOSYS)


class BackingError(HoldfastError):
    """The file or device cannot be used. Says which, why, and what to do."""


class BackingInUse(BackingError):
    """Somebody else holds it: two writers would destroy the volume."""


def punch_hole(fd: int, offset: int, length: int) -> None:
    """Zeroes that take no space. Raises OSError; EOPNOTSUPP: not on this file system or device."""
    _call_fallocate(fd, _PUNCH_HOLE | _KEEP_SIZE, offset, length)


def zero_range(fd: int, offset: int, length: int) -> None:
    """Zeroes that keep their space. Raises OSError, as `punch_hole`."""
    _call_fallocate(fd, _ZERO_RANGE | _KEEP_SIZE, offset, length)


def seek(fd: int, offset: int, whence: int, end: int) -> int:
    """The next data or hole from `offset` on, at most `end`. Raises OSError."""
    try:
        return min(os.lseek(fd, offset, whence), end)
    except OSError as error:
        if error.errno == errno.ENXIO:  # no data from here on
            return end
        if error.errno in _NOT_POSSIBLE:  # then all of it is data
            return offset if whence == os.SEEK_DATA else end
        raise


def _call_fallocate(fd: int, mode: int, offset: int, length: int) -> None:
    if _fallocate(fd, mode, offset, length) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


class Direct:
    """Of an open file or device. Before it is read, what is dirty of the range is written (the
    kernel does so for O_DIRECT); what is cached stays cached, so clients notice nothing."""

    def __init__(self, fd: int) -> None:
        """Opens it once more when it is needed."""
        self._cached = fd
        self._fd: int | None = None
        self._able = True
        self._buffer = mmap.mmap(-1, _PART)

    def read(self, offset: int, length: int) -> bytes:
        """Up to `length` bytes, fewer only where it ends. Raises OSError.

        Where O_DIRECT is not possible (on some network file systems), the clean pages are dropped;
        what is dirty just then is told as the cache has it.
        """
        found, end = bytearray(), offset + length
        while offset < end and (part := self._part(offset, min(end - offset, _PART - ALIGNMENT))):
            found += part
            offset += len(part)
        return bytes(found)

    def close(self) -> None:
        """After the last read."""
        if self._fd is not None:
            os.close(self._fd)

    def _part(self, offset: int, length: int) -> bytes:
        if self._able:
            try:
                return self._direct(offset, length)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.EOPNOTSUPP):
                    raise
                self._able = False
        os.posix_fadvise(self._cached, offset, length, os.POSIX_FADV_DONTNEED)
        return os.pread(self._cached, length, offset)

    def _direct(self, offset: int, length: int) -> bytes:
        if self._fd is None:
            # Not by its path: that may lead to another file meanwhile.
            flags = os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC
            self._fd = os.open(f"/proc/self/fd/{self._cached}", flags)
        first = offset // ALIGNMENT * ALIGNMENT
        last = -(-(offset + length) // ALIGNMENT) * ALIGNMENT
        with memoryview(self._buffer) as whole, whole[: last - first] as area:
            got = os.preadv(self._fd, [area], first)
            return bytes(area[offset - first : min(got, offset + length - first)])


class RawFile:
    """A `BlockFile` over an existing file or device, through the page cache.

    Not O_DIRECT: NBD clients may write single bytes, and durability comes from fdatasync either
    way. After a failed fdatasync every call fails, since the cache may show what the disk lost.
    """

    def __init__(self, path: Path, *, read_only: bool = False) -> None:
        """Within a running event loop. Raises BackingError, BackingInUse."""
        self.path = path
        self._fd, self._device = _open(path, read_only)
        try:
            self.size = os.lseek(self._fd, 0, os.SEEK_END)
        except OSError as error:
            os.close(self._fd)
            raise _unusable(path, error) from error
        if self.size == 0:
            os.close(self._fd)
            raise BackingError("it is empty", place=str(path), cure=f"truncate -s SIZE {path}")
        self._flusher = Flusher(self._fd, str(path))
        self._flusher.prefer_ring()
        self._direct = Direct(self._fd)
        self._clearing = Workers("zeroing", 1)
        self._can_peek = True
        self._last_read = 0
        self._unchecked: float = math.inf
        """Bytes that may be written before the free space is looked at again."""

    def fileno(self) -> int:
        """Of what is open."""
        return self._fd

    @property
    def flushes(self) -> int:
        """How often fdatasync was called."""
        return self._flusher.rounds

    def pread(self, offset: int, length: int) -> bytes | bytearray:
        """Exactly `length` bytes; waits for the disk. Raises OSError."""
        self._require_sound()
        self._read_ahead(offset, length)
        data = os.pread(self._fd, length, offset)
        if len(data) == length:
            return data
        whole = bytearray(data)
        while len(whole) < length:
            more = os.pread(self._fd, length - len(whole), offset + len(whole))
            if not more:
                raise OSError(errno.EIO, f"{self.path} ends before {offset + length}")
            whole += more
        return whole

    def read_disk(self, offset: int, length: int) -> bytes:
        """As `pread`, but what the disk has, whatever is cached. Raises OSError."""
        self._require_sound()
        data = self._direct.read(offset, length)
        if len(data) < length:
            raise OSError(errno.EIO, f"{self.path} ends before {offset + length}")
        return data

    def hole(self, offset: int, length: int) -> int:
        """How many bytes at the start of a range are a hole. Raises OSError."""
        self._require_sound()
        return seek(self._fd, offset, os.SEEK_DATA, offset + length) - offset

    def prefetch(self, offset: int, length: int) -> None:
        """Begin to read a range into the cache, without waiting. Only a hint."""
        with contextlib.suppress(OSError):
            if self.hole(offset, length) < length:
                os.posix_fadvise(self._fd, offset, length, os.POSIX_FADV_WILLNEED)

    def leave_reserve(self, folder: Path) -> None:
        """If this file shares its file system with a state folder, its holes are not filled from
        that disk's reserve. Raises OSError."""
        if not self._device and os.fstat(self._fd).st_dev == folder.stat().st_dev:
            self._unchecked = 0

    def peek(self, offset: int, length: int) -> bytearray | None:
        """What `pread` would return, if that needs no waiting; else None. Raises OSError."""
        self._require_sound()
        if not (self._can_peek and length):
            return None
        self._read_ahead(offset, length)
        data = bytearray(length)
        vector = _IoVector(ctypes.addressof(ctypes.c_char.from_buffer(data)), length)
        got = _preadv2(self._fd, vector, 1, offset, _RWF_NOWAIT)
        if got < 0 and (number := ctypes.get_errno()) not in (errno.EAGAIN, errno.EINTR):
            if number not in _NOT_POSSIBLE:
                raise OSError(number, os.strerror(number))
            self._can_peek = False
        return data if got == length else None

    def pwrite(self, offset: int, data: bytes | memoryview) -> None:
        """All of `data`, to the page cache. Raises OSError."""
        self._require_sound()
        self._require_room(offset, len(data))
        written = os.pwrite(self._fd, data, offset)
        while written < len(data):
            written += os.pwrite(self._fd, data[written:], offset + written)

    def zero(self, offset: int, length: int, punch: bool) -> None:
        """Zeroes by the cheapest way that works here; may take long. Raises OSError."""
        self._require_sound()
        if not punch:
            self._require_room(offset, length)
        if not self._device:
            self._zero_whole(offset, length, punch)
            return
        end = offset + length
        first = min(-(-offset // ALIGNMENT) * ALIGNMENT, end)
        last = max(end // ALIGNMENT * ALIGNMENT, first)
        self._write_zeroes(offset, first - offset)
        if last > first:
            self._zero_whole(first, last - first, punch)
        self._write_zeroes(last, end - last)

    def clear(self, offset: int, length: int, done: Done) -> None:
        """Zeroes by and by, in a thread, where there are none; nobody else uses the range."""

        def ended(_: object, error: OSError | None) -> None:
            done(0 if error is None else error.errno or errno.EIO)

        self._clearing.run(lambda: self._clear(offset, offset + length), ended)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """Holes as the file system tells them, the first MAX_EXTENTS. Raises OSError."""
        self._require_sound()
        found: list[Extent] = []
        end = offset + length
        while offset < end and len(found) < MAX_EXTENTS:
            data = seek(self._fd, offset, os.SEEK_DATA, end)
            if data > offset:
                found.append((data - offset, True, True))
            if data < end:
                hole = seek(self._fd, data, os.SEEK_HOLE, end)
                found.append((hole - data, False, False))
                data = hole
            offset = data
        return found[:MAX_EXTENTS]

    def grow(self, size: int) -> None:
        """At least `size` bytes, durably. A device must have them already. Raises OSError."""
        if not self._device and size > self.size:
            # The file stays sparse, but a volume cannot shrink once its copy has run out of room.
            if (lack := size - 512 * os.fstat(self._fd).st_blocks - room(self._fd)) > 0:
                mib = -(-lack >> 20)
                raise OSError(
                    errno.ENOSPC, f"the disk of {self.path} lacks {mib} MiB of free space"
                )
            os.ftruncate(self._fd, size)
            self._flusher.sync_now()
        self.size = os.lseek(self._fd, 0, os.SEEK_END)
        if self.size < size:
            raise OSError(errno.ENOSPC, f"{self.path} has {self.size} bytes: enlarge it first")

    def sync(self, done: Done) -> None:
        """Durable when done; several calls share one fdatasync; a failure is for good."""
        self._flusher.sync(done)

    def close(self) -> None:
        """After everything is done; gives the lock up."""
        self._flusher.close()
        self._clearing.close()
        self._direct.close()
        # io_uring may hold the file for a moment after its last flush, and with it the lock.
        fcntl.flock(self._fd, fcntl.LOCK_UN)
        os.close(self._fd)

    def _clear(self, offset: int, end: int) -> None:
        while offset < end:
            for length, _, zero in self.extents(offset, min(_CLEARED, end - offset)):
                if not zero:
                    self.zero(offset, length, punch=True)
                offset += length

    def _read_ahead(self, offset: int, length: int) -> None:
        """A sequential reader's requests may arrive slightly out of order."""
        if 0 < abs(offset - self._last_read) <= AHEAD and offset % AHEAD < length:
            os.posix_fadvise(self._fd, offset + 2 * AHEAD, AHEAD, os.POSIX_FADV_WILLNEED)
        self._last_read = offset

    def _require_sound(self) -> None:
        if self._flusher.failed:
            raise OSError(errno.EIO, f"{self.path} failed to become durable before")

    def _require_room(self, offset: int, length: int) -> None:
        self._unchecked -= length + ALIGNMENT
        if self._unchecked >= 0:
            return
        free = room(self._fd)
        self._unchecked = min(free - length, _UNCHECKED)
        if free < length and self._grows_by(offset, length):
            raise OSError(errno.ENOSPC, "the rest of this disk is reserved for votes and leases")

    def _grows_by(self, offset: int, length: int) -> bool:
        """Preallocated blocks are told as holes until they are written, and take no more space."""
        sparse = os.fstat(self._fd).st_blocks * 512 < self.size
        return sparse and any(hole for _, hole, _ in self.extents(offset, length))

    def _zero_whole(self, offset: int, length: int, punch: bool) -> None:
        for way in (punch_hole, zero_range) if punch else (zero_range,):
            try:
                way(self._fd, offset, length)
                return
            except OSError as error:
                if error.errno not in _NOT_POSSIBLE:
                    raise
        self._write_zeroes(offset, length)

    def _write_zeroes(self, offset: int, length: int) -> None:
        zeroes = memoryview(_ZEROES)
        while length > 0:
            part = min(length, len(zeroes))
            self.pwrite(offset, zeroes[:part])
            offset, length = offset + part, length - part


def _open(path: Path, read_only: bool) -> tuple[int, bool]:
    """The descriptor, locked, and whether it is a device."""
    fd = None
    try:
        device = stat.S_ISBLK(path.stat().st_mode)
        flags = (os.O_RDONLY if read_only else os.O_RDWR) | os.O_CLOEXEC
        # O_EXCL keeps mounts and others off a device, flock other data paths off either.
        fd = os.open(path, flags | (os.O_EXCL if device else 0))
        if not device and not stat.S_ISREG(os.fstat(fd).st_mode):
            raise BackingError(
                "it is neither a file nor a block device",
                place=str(path),
                cure="give a raw file or a block device",
            )
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        # What an earlier failure of fdatasync left in the cache may not be on the disk: forget it.
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        # The kernel's own reading ahead fills the cache with large folios: in those of ext4, a
        # small write costs ten times as much. `pread` reads ahead in single pages.
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
    except BaseException as error:
        if fd is not None:
            os.close(fd)
        if isinstance(error, OSError):
            raise _unusable(path, error) from error
        raise
    return fd, device


def _unusable(path: Path, error: OSError) -> BackingError:
    if error.errno == errno.EBUSY and (held := block_device.built_on(block_device.number(path))):
        return BackingInUse(
            f"this host has activated {held[0]} on it",
            place=str(path),
            cure=f"if that is a guest's, run `{held[1]}`; "
            'see "A copy on a block device" in `holdfast manual volumes`',
        )
    if isinstance(error, BlockingIOError) or error.errno == errno.EBUSY:
        return BackingInUse(
            "another process holds it",
            place=str(path),
            cure=f"stop the other one first; `fuser -v {path}` names it if it runs here",
        )
    return BackingError(
        f"cannot open it: {error.strerror}",
        place=str(path),
        cure="it must exist (is its file system mounted?) and be writable by this user",
    )
