"""SCSI commands to a logical unit over one path, by the kernel's SG_IO (scsi/sg.h)."""

import contextlib
import ctypes
import errno
import fcntl
from collections.abc import Callable
from typing import Protocol

from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san import scsi

SG_IO = 0x2285
_NONE, _TO_DEVICE, _FROM_DEVICE = -1, -2, -3
_SENSE_ROOM = 64
_CHECK_CONDITION, _CONFLICT = 0x02, 0x18
_NOT_READY, _ILLEGAL_REQUEST, _UNIT_ATTENTION, _PROTECTED = 0x02, 0x05, 0x06, 0x07
_INVALID_PARAMETER = 0x2600
_UNKNOWN = (0x0000, 0x2000, 0x2400)
"""Additional sense codes: none, an invalid operation code, an invalid field of the command."""
_SENSE_TEXTS = {
    _NOT_READY: "is not ready",
    _ILLEGAL_REQUEST: "refuses the request",
    _PROTECTED: "exports this disk read-only",
}
_ATTENTIONS = 8
"""Unit attentions: each tells once what happened to the disk, and the command was not done."""
_FIRST, _MOST = 1024, 65528
"""Bytes for keys: room for 127 of them, then for as many as there are."""


class Conflict(Exception):
    """The disk is reserved by another, or this node has not the key that it named."""


class Unsupported(Exception):
    """The disk does not know the command."""


class BadParameter(Unsupported):
    """The disk knows the command, and refuses a field of its parameter list."""


class _Request(ctypes.Structure):
    """`struct sg_io_hdr`."""

    _fields_ = (
        ("interface_id", ctypes.c_int),
        ("direction", ctypes.c_int),
        ("command_length", ctypes.c_ubyte),
        ("sense_room", ctypes.c_ubyte),
        ("iovec_count", ctypes.c_ushort),
        ("length", ctypes.c_uint),
        ("data", ctypes.c_void_p),
        ("command", ctypes.c_void_p),
        ("sense", ctypes.c_void_p),
        ("timeout", ctypes.c_uint),
        ("flags", ctypes.c_uint),
        ("pack_id", ctypes.c_int),
        ("user", ctypes.c_void_p),
        ("status", ctypes.c_ubyte),
        ("masked_status", ctypes.c_ubyte),
        ("message_status", ctypes.c_ubyte),
        ("sense_length", ctypes.c_ubyte),
        ("host_status", ctypes.c_ushort),
        ("driver_status", ctypes.c_ushort),
        ("left", ctypes.c_int),
        ("duration", ctypes.c_uint),
        ("info", ctypes.c_uint),
    )


def run_command(
    fd: int, command: bytes, within: float, *, out: bytes = b"", room: int = 0
) -> bytes:
    """Send `out`, or get at most `room` bytes. Raises Conflict, Unsupported, OSError."""
    for _ in range(_ATTENTIONS):
        answer, sense = _run_once(fd, command, within, out, room)
        if sense is None:
            return answer
        if sense.key != _UNIT_ATTENTION:
            break
    assert sense is not None
    if sense.key == _ILLEGAL_REQUEST and sense.code == _INVALID_PARAMETER:
        raise BadParameter(f"it refuses a parameter of SCSI command 0x{command[0]:x}")
    if sense.key == _ILLEGAL_REQUEST and sense.code in _UNKNOWN:
        raise Unsupported(f"it does not know SCSI command 0x{command[0]:x}")
    why = _SENSE_TEXTS.get(sense.key, "fails")
    raise OSError(errno.EIO, f"the storage {why} (sense {sense.key:x}, {sense.code:04x})")


def _run_once(
    fd: int, command: bytes, within: float, out: bytes, room: int
) -> tuple[bytes, scsi.Sense | None]:
    data = ctypes.create_string_buffer(out or bytes(room), len(out) or max(room, 1))
    given = ctypes.create_string_buffer(command, len(command))
    sense = ctypes.create_string_buffer(_SENSE_ROOM)
    request = _Request(
        interface_id=ord("S"),
        direction=_TO_DEVICE if out else _FROM_DEVICE if room else _NONE,
        command_length=len(command),
        sense_room=_SENSE_ROOM,
        length=len(out) or room,
        data=ctypes.addressof(data) if out or room else None,
        command=ctypes.addressof(given),
        sense=ctypes.addressof(sense),
        timeout=max(1, round(within * 1000)),
    )
    fcntl.ioctl(fd, SG_IO, request)
    if request.status == _CONFLICT:
        raise Conflict
    if request.host_status:
        reason = f"no path to the storage works (host status {request.host_status})"
        raise OSError(errno.EIO, reason)
    if request.status == _CHECK_CONDITION:
        found = scsi.sense(sense.raw[: request.sense_length])
        return b"", found or scsi.Sense(0, 0)
    if request.status:
        raise OSError(errno.EIO, f"the storage answers with SCSI status {request.status}")
    return data.raw[: room - max(0, request.left)], None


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
        """As `reservations.Unit`."""
        data = self._ask(scsi.READ_KEYS, _FIRST)
        if (whole := self._read(scsi.length, data)) > len(data):
            data = self._ask(scsi.READ_KEYS, min(whole, _MOST))
        return self._read(scsi.keys, data)

    def holder(self) -> scsi.Holder | None:
        """As `reservations.Unit`."""
        return self._read(scsi.holder, self._ask(scsi.READ_RESERVATION, _FIRST))

    def register(self, old: int, new: int) -> bool:
        """As `reservations.Unit`."""
        return self._order(scsi.REGISTER, old, new)

    def reserve(self, key: int) -> bool:
        """As `reservations.Unit`."""
        return self._order(scsi.RESERVE, key, 0)

    def preempt(self, key: int, other: int) -> bool:
        """As `reservations.Unit`."""
        return self._order(scsi.PREEMPT_AND_ABORT, key, other)

    def flush(self) -> None:
        """As `reservations.Unit`."""
        with contextlib.suppress(Unsupported):  # it has no cache
            self._write(scsi.FLUSH)

    def rewrite(self) -> None:
        """As `reservations.Unit`."""
        size = self._read(scsi.block, self._path.run(scsi.CAPACITY, room=scsi.CAPACITY_ROOM))
        found = self._path.run(scsi.READ_FIRST, room=size)
        if len(found) != size:
            raise VolumeProblem(f"the storage answers with {len(found)} bytes for one of {size}")
        self._write(scsi.WRITE_FIRST, found)

    def _write(self, command: bytes, out: bytes = b"") -> None:
        try:
            self._path.run(command, out=out)
        except Conflict as error:
            raise VolumeProblem("the storage refuses writes of this node") from error

    def _ask(self, action: int, room: int) -> bytes:
        try:
            return self._path.run(scsi.ask(action, room), room=room)
        except Conflict as error:
            raise VolumeProblem("the storage does not report who holds the reservation") from error
        except Unsupported as error:
            raise self._no_reservations() from error

    def _order(self, action: int, key: int, other: int) -> bool:
        try:
            self._path.run(scsi.order(action), out=scsi.parameters(action, key, other))
        except Conflict:
            return False
        except BadParameter as error:
            raise VolumeProblem(
                f"{self.name} refuses reservations that survive a power loss (APTPL): switch that "
                'on at the storage, or use `driver = "replicated"`'
                if action == scsi.REGISTER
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

    def _read[T](self, how: Callable[[bytes], T], data: bytes) -> T:
        try:
            return how(data)
        except ValueError as error:
            raise VolumeProblem(f"the storage's answer is malformed: {error}") from error
