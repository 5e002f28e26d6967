"""Which requests a session accepts, and how the data of a long WRITE is applied on arrival."""

import errno
from collections.abc import Callable

from holdfast.nbd_protocol import (
    FLAG_DF,
    FLAG_FUA,
    FLAG_NO_HOLE,
    FLAG_REQ_ONE,
    MAX_PAYLOAD,
    PREFERRED_BLOCK,
    Command,
)
from holdfast.storage_replication.interfaces import Volume
from holdfast.storage_replication.nbd.options import Export

MAX_UNFRAGMENTED = 1024 * 1024
"""Bytes that a READ with DF may ask for; the protocol wants 64 KiB at least."""
Refusal = tuple[int, str]
"""An errno that the protocol allows, and why, for people."""
_FLAGS = {
    Command.READ: FLAG_FUA | FLAG_DF,
    Command.WRITE: FLAG_FUA,
    Command.FLUSH: FLAG_FUA,
    Command.TRIM: FLAG_FUA,
    Command.WRITE_ZEROES: FLAG_FUA | FLAG_NO_HOLE,
    Command.BLOCK_STATUS: FLAG_FUA | FLAG_REQ_ONE,
}
_WRITES = frozenset({Command.WRITE, Command.TRIM, Command.WRITE_ZEROES})
WHOLE = 128 * 1024
"""Bytes up to which a WRITE is applied in one piece."""
PIECE = 64 * 1024
"""Bytes that are worth a piece; one ends at the end of a block, so that no block is torn."""


class Rules:
    """What was agreed on with one client."""

    def __init__(self, export: Export, *, structured: bool, allocation: bool) -> None:
        self._export = export
        self._structured = structured
        self._allocation = allocation
        writable = -1 if export.read_only else MAX_PAYLOAD
        self._usual = {int(Command.READ): MAX_PAYLOAD, int(Command.WRITE): writable}
        """How long a request may be that needs no other look, if it has no flags."""

    def refusal(self, command: int, flags: int, offset: int, length: int) -> Refusal | None:
        """Why this request is not done; None: it is."""
        usual = self._usual.get(command, -1)
        if not flags and length <= usual and offset + length <= self._export.size:
            return None
        allowed = _FLAGS.get(command)  # type: ignore[call-overload]
        if allowed is None:
            return errno.EINVAL, f"unknown command {command}"
        if flags & ~allowed or (flags & FLAG_DF and not self._structured):
            return errno.EINVAL, f"flags {flags:#x} do not go with command {command}"
        if command == Command.FLUSH:
            return (errno.EINVAL, "a flush has no range") if offset or length else None
        if command in _WRITES and self._export.read_only:
            return errno.EPERM, "the export is read-only"
        if offset + length > self._export.size:
            number = (
                errno.ENOSPC if command in (Command.WRITE, Command.WRITE_ZEROES) else errno.EINVAL
            )
            end = self._export.size
            return number, f"{length} bytes from {offset} go beyond the end, {end}"
        return self._particular(command, flags, length)

    def _particular(self, command: int, flags: int, length: int) -> Refusal | None:
        if command == Command.BLOCK_STATUS:
            if not self._allocation:
                return errno.EINVAL, "base:allocation was not negotiated"
            return None if length else (errno.EINVAL, "the range is empty")
        if command == Command.WRITE and length > MAX_PAYLOAD:
            return errno.EINVAL, f"{length} bytes are more than {MAX_PAYLOAD}"
        if command == Command.READ and length > MAX_PAYLOAD:
            return errno.EINVAL, f"{length} bytes are more than {MAX_PAYLOAD}"
        if flags & FLAG_DF and length > MAX_UNFRAGMENTED:
            # This error is for DF only: it tells the client to ask again without.
            return errno.EOVERFLOW, f"{length} bytes are more than {MAX_UNFRAGMENTED}"
        return None


class Payload:
    """One WRITE of more than WHOLE bytes, or one that is refused."""

    def __init__(
        self,
        cookie: int,
        offset: int,
        length: int,
        *,
        fua: bool,
        refusal: Refusal | None,
        began: Callable[[int], None],
        ended: Callable[[int], None],
        over: Callable[[Payload], None],
    ) -> None:
        """`began` and `ended` are told the bytes of each piece that the volume is at.

        `over` is called once, when all has arrived and every piece is done.
        """
        self.cookie = cookie
        self.refusal = refusal
        self._offset, self._left = offset, length
        self._fua = fua
        self._began, self._ended, self._over = began, ended, over
        self._pieces = 0

    @property
    def arrived(self) -> bool:
        """Whether all of the data was taken."""
        return self._left == 0

    def take(self, data: memoryview, volume: Volume) -> int:
        """Apply what `data` begins with; how many bytes that are. 0: more must arrive."""
        size = min(len(data), self._left)
        if self.refusal is None and size < self._left:
            size -= (self._offset + size) % PREFERRED_BLOCK
            if size < PIECE:
                return 0
        offset, self._offset = self._offset, self._offset + size
        self._left -= size
        if self.refusal is None:
            self._apply(offset, data[:size], volume)
        elif not self._left and not self._pieces:
            self._over(self)
        return size

    def _apply(self, offset: int, data: memoryview, volume: Volume) -> None:
        size = len(data)
        self._pieces += 1
        self._began(size)

        def done(error: int) -> None:
            self._pieces -= 1
            if error and self.refusal is None:
                self.refusal = error, ""
            self._ended(size)
            self._settle(volume)

        # A piece with FUA would be durable alone; a flush after the last covers all of them.
        volume.write(offset, data, False, done)

    def _settle(self, volume: Volume) -> None:
        if self._left or self._pieces:
            return
        if self._fua and self.refusal is None:
            self._fua = False
            volume.flush(self._flushed)
        else:
            self._over(self)

    def _flushed(self, error: int) -> None:
        if error:
            self.refusal = error, ""
        self._over(self)
