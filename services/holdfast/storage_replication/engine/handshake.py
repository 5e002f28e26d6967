"""The handshake between a primary and a replica: the payloads, and the rules of both sides."""

import zlib
from typing import Annotated, TypeVar

import msgspec

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine.frames import Kind, encode
from holdfast.storage_replication.engine.peer import Peer
from holdfast.storage_replication.engine.stream import Stream
from holdfast.storage_replication.interfaces import Link

PROTOCOL = 1
Name = Annotated[str, msgspec.Meta(max_length=255)]
Size = Annotated[int, msgspec.Meta(le=(1 << 63) - 1)]
"""Bytes, as many as a file may have."""
T = TypeVar("T")
_MAX_REASON = 500
"""Characters: it is told on, to the service each second, and in events."""
HANDLED = frozenset(
    {
        Kind.BEGIN, Kind.WRITE, Kind.ZERO, Kind.FLUSH, Kind.HASH, Kind.SETTLED, Kind.CLEAN,
        Kind.PING, Kind.RESIZE,
    }
)  # fmt: skip


class Hello(msgspec.Struct, frozen=True, kw_only=True):
    """A primary introduces itself; the epoch is the frame's."""

    protocol: int = PROTOCOL
    uuid: Name
    primary: Name
    member: Name
    """Whom it takes the other for."""
    size: Size
    instance: Name = ""
    """Which copy that is; empty: not known."""


class Welcome(msgspec.Struct, frozen=True, kw_only=True):
    """A replica accepts the epoch."""

    intact: bool
    resyncing: bool
    active: bytes
    """Its activity log: a bit per extent, little-endian, compressed (zlib)."""
    sole_answer: bool = False
    """It knows the flag SOLE_ANSWER. Version 0.2.0 neither sends nor reads this field."""


class Refusal(msgspec.Struct, frozen=True, kw_only=True):
    """A replica does not; the epoch is the frame's."""

    reason: str


def decode(payload: bytes | memoryview, kind: type[T]) -> T | None:
    """None: that is no such message."""
    try:
        return msgspec.msgpack.decode(payload, type=kind)
    except (msgspec.DecodeError, RecursionError):  # the latter: fields nested without end
        return None


def hello(stream: Stream, peer: Peer) -> None:
    """Introduce ourselves."""
    own = stream.disk.superblock
    # It takes over this size with its WELCOME; what it had before is of no account.
    peer.size, peer.greeted = 0, own.size
    message = Hello(
        uuid=own.uuid,
        primary=own.member,
        member=peer.name,
        size=own.size,
        instance=peer.instance,
    )
    stream.send(peer, Kind.HELLO, payload=msgspec.msgpack.encode(message))


def welcome(stream: Stream, peer: Peer, payload: bytes) -> Welcome | None:
    """Take over what the member says may differ; None: that makes no sense."""
    superblock = stream.disk.superblock
    count = superblock.geometry.extents(superblock.size)
    message, inflating = decode(payload, Welcome), zlib.decompressobj()
    if message is None:
        return None
    try:
        active = inflating.decompress(message.active, count // 8 + 2)
    except zlib.error:
        return None
    if len(active) > (count + 7) // 8 or not inflating.eof or inflating.unused_data:
        return None
    extents = int.from_bytes(active, "little")
    if extents >> count:
        return None
    for extent in range(count):
        if active[extent >> 3 : (extent >> 3) + 1] and active[extent >> 3] & (1 << (extent & 7)):
            mark(stream, peer, extent)
    peer.size, peer.sole_answer = peer.greeted, message.sole_answer
    return message


def read_refusal(payload: bytes) -> str:
    """Why a member does not take part."""
    message = decode(payload, Refusal)
    return (message and message.reason[:_MAX_REASON]) or "it gave no reason"


def mark_active(stream: Stream, peer: Peer) -> None:
    """Whatever is active here may differ there."""
    for extent in stream.disk.activity.active:
        mark(stream, peer, extent)


def mark(stream: Stream, peer: Peer, extent: int) -> None:
    """All chunks of an extent."""
    geometry, size = stream.disk.geometry, stream.disk.superblock.size
    per_extent = geometry.extent // geometry.chunk
    first = extent * per_extent
    last = min(first + per_extent, geometry.chunks(size)) - 1
    if first <= last:
        peer.dirty.set_range(first, last)


def pack_active(extents: list[int], count: int) -> bytes:
    """The replica's side: its activity log for a WELCOME."""
    bits = bytearray((count + 7) // 8)
    for extent in extents:
        bits[extent >> 3] |= 1 << (extent & 7)
    return zlib.compress(bytes(bits))


def parse_hello(payload: memoryview) -> Hello | None:
    """None: that is no HELLO."""
    return decode(payload, Hello)


def refusal(disk: MemberDisk, epoch: int, message: Hello | None) -> str:
    """Why this primary is not accepted; empty if it is."""
    own = disk.superblock
    if message is None:
        return "its HELLO is invalid"
    if message.protocol != PROTOCOL:
        return f"it speaks protocol {message.protocol}, this node {PROTOCOL}: upgrade the older one"
    if message.uuid != own.uuid:
        return (
            f"it serves volume {message.uuid}, this is a member of {own.uuid}: check the addresses"
        )
    if message.member != own.member or message.primary == own.member:
        return f"{message.primary} takes this node for {message.member}, it is {own.member}"
    if message.instance and message.instance != disk.instance:
        return (
            f"it means copy {message.instance} of {own.member}, this is {disk.instance or 'none'}"
        )
    if message.size <= 0:
        return "its volume has no size"
    if epoch < own.epoch:
        return f"epoch {epoch} is past: {own.primary} is primary at epoch {own.epoch}"
    if epoch == own.epoch and message.primary != own.primary:
        return f"epoch {epoch} belongs to {own.primary}"
    return ""


def refuse(link: Link, disk: MemberDisk, message: Hello | None, reason: str) -> None:
    """Say why. A higher epoch ends the role of whoever hears it; one of another volume must not."""
    own = disk.superblock
    epoch = own.epoch if message is not None and message.uuid == own.uuid else 0
    payload = msgspec.msgpack.encode(Refusal(reason=reason))
    link.send(encode(Kind.REFUSED, epoch, payload=payload), payload)


def accept(disk: MemberDisk, epoch: int, message: Hello) -> None:
    """Durably, before anything of it is applied (V2). Raises OSError.

    Its size counts: if ours is larger, a primary died while it grew, or a loss was accepted, and
    nobody was told of anything there. Then we grow with it when it does.
    """
    disk.shrink(message.size, epoch=epoch, primary=message.primary)
