"""A logical unit by one of its paths: `taking.Unit` in commands of SCSI."""

import contextlib
from collections.abc import Callable
from typing import Protocol, TypeVar

from holdfast.storage_replication.drivers.base import VolumeProblem
from holdfast.storage_replication.drivers.san import format
from holdfast.storage_replication.drivers.san.command import BadParameter, Conflict, Unsupported

_FIRST, _MOST = 1024, 65528
"""Bytes for keys: room for 127 of them, then for as many as there are."""
T = TypeVar("T")


class Path(Protocol):
    """How this node reaches it."""

    name: str

    def run(self, command: bytes, *, out: bytes = b"", room: int = 0) -> bytes:
        """Send `out`, or get at most `room` bytes. Raises Conflict, Unsupported, OSError,
        VolumeProblem."""
        ...


class LogicalUnit:
    """As it is reached by one path."""

    def __init__(self, path: Path) -> None:
        self.name, self._path = path.name, path

    def keys(self) -> list[int]:
        """As `taking.Unit`."""
        data = self._ask(format.READ_KEYS, _FIRST)
        if (whole := self._read(format.length, data)) > len(data):
            data = self._ask(format.READ_KEYS, min(whole, _MOST))
        return self._read(format.keys, data)

    def holder(self) -> format.Holder | None:
        """As `taking.Unit`."""
        return self._read(format.holder, self._ask(format.READ_RESERVATION, _FIRST))

    def register(self, old: int, new: int) -> bool:
        """As `taking.Unit`."""
        return self._order(format.REGISTER, old, new)

    def reserve(self, key: int) -> bool:
        """As `taking.Unit`."""
        return self._order(format.RESERVE, key, 0)

    def preempt(self, key: int, other: int) -> bool:
        """As `taking.Unit`."""
        return self._order(format.PREEMPT_AND_ABORT, key, other)

    def flush(self) -> None:
        """As `taking.Unit`."""
        with contextlib.suppress(Unsupported):  # it has no cache
            self._write(format.FLUSH)

    def rewrite(self) -> None:
        """As `taking.Unit`."""
        size = self._read(format.block, self._path.run(format.CAPACITY, room=format.CAPACITY_ROOM))
        found = self._path.run(format.READ_FIRST, room=size)
        if len(found) != size:
            raise VolumeProblem(f"the storage answers with {len(found)} bytes for one of {size}")
        self._write(format.WRITE_FIRST, found)

    def _write(self, command: bytes, out: bytes = b"") -> None:
        try:
            self._path.run(command, out=out)
        except Conflict as error:
            raise VolumeProblem("the storage refuses writes of this node") from error

    def _ask(self, action: int, room: int) -> bytes:
        try:
            return self._path.run(format.ask(action, room), room=room)
        except Conflict as error:
            raise VolumeProblem("the storage does not report who holds the reservation") from error
        except Unsupported as error:
            raise self._no_reservations() from error

    def _order(self, action: int, key: int, other: int) -> bool:
        try:
            self._path.run(format.order(action), out=format.parameters(action, key, other))
        except Conflict:
            return False
        except BadParameter as error:
            raise VolumeProblem(
                f"{self.name} refuses reservations that survive a power loss (APTPL): switch that "
                'on at the storage, or use `driver = "replicated"`'
                if action == format.REGISTER
                else f"{self.name}: {error}; see the storage's log"
            ) from error
        except Unsupported as error:
            raise self._no_reservations() from error
        return True

    def _no_reservations(self) -> VolumeProblem:
        return VolumeProblem(
            f"{self.name} has no SCSI-3 persistent reservations: switch them on at the "
            'storage, or use `driver = "replicated"`'
        )

    def _read(self, how: Callable[[bytes], T], data: bytes) -> T:
        try:
            return how(data)
        except ValueError as error:
            raise VolumeProblem(f"the storage's answer is malformed: {error}") from error
