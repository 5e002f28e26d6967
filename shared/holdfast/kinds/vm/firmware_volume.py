"""How a `state_volume` holds a guest's firmware state: a label, and two slots.

A new record goes into the slot that does not have the newest, so a write that is cut off leaves
that one whole.
"""

import hashlib
import struct
import zlib

import msgspec

from holdfast.kinds.vm.firmware_files import LARGEST, Part
from holdfast.kinds.vm.section import STATE_VOLUME_SIZE
from holdfast.local.nbd_client import NbdClient, data_extents

BLOCK = 4096
LABEL = b"Holdfast firmware state 1\n".ljust(BLOCK, b"\0")
SLOT = (4 << 20) - BLOCK
SILENT_FOR = 30.0
"""Seconds. A write waits while a copy that has failed is taken out of the volume."""
_HEAD = struct.Struct(">32sQI")
"""The digest of all that follows it, the sequence number, and the length of the record."""


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """The state at one moment. It names no path."""

    id: str
    """Random: a restored volume repeats sequence numbers."""
    domain: str
    uuid: str
    node: str
    parts: dict[Part, bytes]


class StateVolume:
    """One use of the volume, by one thread. Everything raises OSError."""

    def __init__(self, socket: str, export: str) -> None:
        self._socket, self._export = socket, export
        self._client: NbdClient | None = None
        self._closed = self._labelled = False
        self._sequence = 0

    def close(self) -> None:
        """From any thread, and at once. Nothing reaches the volume afterwards."""
        self._closed = True
        if self._client is not None:
            self._client.close()

    def newest(self) -> Record | None:
        """None if it has no whole record."""
        client = self._connected()
        self._labelled = client.read(0, BLOCK) == LABEL
        if not self._labelled:
            used = data_extents(client, 0, STATE_VOLUME_SIZE)
            if any(client.read(*extent).strip(b"\0") for extent in used):
                raise OSError("it holds other data")
            return None
        self._sequence, packed = max(_read_slot(client, number) for number in (0, 1))
        return _unpack(packed) if self._sequence else None

    def append(self, record: Record) -> None:
        """Durable when it returns. Call `newest` first."""
        client, packed = self._connected(), zlib.compress(msgspec.msgpack.encode(record), 1)
        if _HEAD.size + len(packed) > SLOT:
            raise OSError(f"the state takes more than {SLOT} bytes")
        if not self._labelled:
            client.write(0, LABEL)
            client.flush()
        sequence = self._sequence + 1
        head = _HEAD.pack(_digest(sequence, packed), sequence, len(packed))
        client.write(BLOCK + sequence % 2 * SLOT, head + packed)
        client.flush()
        self._labelled, self._sequence = True, sequence

    def _connected(self) -> NbdClient:
        if self._client is None and not self._closed:
            self._client = NbdClient(self._socket, self._export, timeout=SILENT_FOR)
        if self._client is None or self._closed:
            self.close()
            raise OSError("its use was given up")
        return self._client


def _read_slot(client: NbdClient, number: int) -> tuple[int, bytes]:
    """Its sequence number and record; 0 unless it is whole."""
    start = BLOCK + number * SLOT
    digest, sequence, length = _HEAD.unpack(client.read(start, _HEAD.size))
    if not 0 < length <= SLOT - _HEAD.size:
        return 0, b""
    packed = bytes(client.read(start + _HEAD.size, length))
    return (sequence, packed) if digest == _digest(sequence, packed) else (0, b"")


def _digest(sequence: int, packed: bytes) -> bytes:
    return hashlib.sha256(sequence.to_bytes(8) + packed).digest()


def _unpack(packed: bytes) -> Record:
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(packed, LARGEST), type=Record)
    except (zlib.error, msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise OSError(f"its newest record is not of this version: {error}") from error
