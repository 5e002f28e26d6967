"""The parts of SCSI that reservations need, as bytes (SPC-4, SBC-3). Pure."""

import struct
from typing import NamedTuple

READ_KEYS, READ_RESERVATION = 0x00, 0x01
REGISTER, RESERVE, PREEMPT_AND_ABORT = 0x00, 0x01, 0x05
WRITE_EXCLUSIVE_REGISTRANTS = 5
_IN, _OUT = 0x5E, 0x5F
_KEEP_WITHOUT_POWER = 0x01
_PARAMETERS = 24
FLUSH = bytes([0x35, *bytes(9)])
"""SYNCHRONIZE CACHE (10), of all of it."""
CAPACITY, CAPACITY_ROOM = bytes([0x25, *bytes(9)]), 8
READ_FIRST, WRITE_FIRST = (bytes([code, *bytes(7), 1, 0]) for code in (0x28, 0x2A))
"""READ (10) and WRITE (10) of the first block."""
LARGEST_BLOCK = 65536


class Holder(NamedTuple):
    """Who has the reservation, and what it forbids others."""

    key: int
    type: int


class Sense(NamedTuple):
    """Why a command failed: the key, and the additional code with its qualifier."""

    key: int
    code: int


def ask(action: int, room: int) -> bytes:
    """PERSISTENT RESERVE IN."""
    return struct.pack(">BB5xHx", _IN, action, room)


def order(action: int) -> bytes:
    """PERSISTENT RESERVE OUT; `parameters` go with it."""
    kind = 0 if action == REGISTER else WRITE_EXCLUSIVE_REGISTRANTS
    return struct.pack(">BBBxxIx", _OUT, action, kind, _PARAMETERS)


def parameters(action: int, key: int, other: int) -> bytes:
    """`key`: the one that is registered; `other`: the new one, or whose owner is put out."""
    flags = _KEEP_WITHOUT_POWER if action == REGISTER else 0
    return struct.pack(">QQ4xB3x", key, other, flags)


def keys(data: bytes) -> list[int]:
    """All that are registered, each once. Raises ValueError: it is no such list, or not whole."""
    body = _body(data)
    if len(body) % 8:
        raise ValueError(f"keys of {len(body)} bytes")
    return list(dict.fromkeys(struct.unpack(f">{len(body) // 8}Q", body)))


def length(data: bytes) -> int:
    """What the whole answer needs. Raises ValueError."""
    if len(data) < 8:
        raise ValueError(f"an answer of {len(data)} bytes")
    return 8 + int(struct.unpack_from(">I", data, 4)[0])


def holder(data: bytes) -> Holder | None:
    """None: nobody has it reserved. Raises ValueError."""
    body = _body(data)
    if not body:
        return None
    if len(body) < 16:
        raise ValueError(f"a reservation of {len(body)} bytes")
    key, scope_and_type = struct.unpack_from(">Q5xB", body)
    return Holder(key, scope_and_type & 0x0F)


def block(data: bytes) -> int:
    """The size of a block, by READ CAPACITY (10). Raises ValueError."""
    size = int.from_bytes(data[4:8])
    if len(data) < CAPACITY_ROOM or not 512 <= size <= LARGEST_BLOCK:
        raise ValueError(f"blocks of {size} bytes")
    return size


def sense(data: bytes) -> Sense | None:
    """Of both formats; None: it says nothing."""
    if len(data) >= 14 and data[0] & 0x7E == 0x70:
        return Sense(data[2] & 0x0F, data[12] << 8 | data[13])
    if len(data) >= 4 and data[0] & 0x7E == 0x72:
        return Sense(data[1] & 0x0F, data[2] << 8 | data[3])
    return None


def _body(data: bytes) -> bytes:
    whole = length(data)
    if len(data) < whole:
        raise ValueError(f"{len(data)} of {whole} bytes")
    return data[8:whole]
