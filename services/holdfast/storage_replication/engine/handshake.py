"""The handshake between a primary and a replica: the payloads, and the rules of both sides."""

import zlib
from collections.abc import Iterable
from functools import cache
from typing import Annotated

import msgspec

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine import disputed
from holdfast.storage_replication.engine.frames import Kind, encode
from holdfast.storage_replication.engine.peer import Peer
from holdfast.storage_replication.engine.stream import Stream
from holdfast.storage_replication.interfaces import Link

PROTOCOL = 1
VERSION = 2
"""Of what a replica understands beyond that. A primary refuses a replica with a lower one."""
Name = Annotated[str, msgspec.Meta(max_length=255)]
Size = Annotated[int, msgspec.Meta(le=(1 << 63) - 1)]
"""Bytes, as many as a file may have."""
_MAX_REASON = 500
"""Characters: it is told on, to the service each second, and in events."""
_MARKED_AT_ONCE = 64
"""Bytes of an activity log."""
HANDLED = frozenset(
    {
        Kind.BEGIN, Kind.WRITE, Kind.ZERO, Kind.FLUSH, Kind.HASH, Kind.SETTLED, Kind.CLEAN,
        Kind.PING, Kind.RESIZE, Kind.ACTIVATE, Kind.ADVANCE, Kind.FETCH,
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
    generation: Size = 0
    """That this copy has had."""
    loss_epoch: Size = 0
    """As in the superblock."""


class Welcome(msgspec.Struct, frozen=True, kw_only=True):
    """A replica accepts the epoch."""

    intact: bool
    resyncing: bool
    active: bytes
    """Its activity log: a bit per extent, little-endian, compressed (zlib)."""
    sole_answer: bool = False
    """For 1.1.0: always sent as true, or its primary does not use the flag SOLE_ANSWER."""
    version: int = 0
    """The replica's `VERSION`."""
    generation: Size = 0
    stale: bool = False
    """It has gone back in time. `active` then has all bits."""
    resumed: bool = False
    """It has followed this epoch before, and has neither restarted nor gone back since."""
    keeping: bool = False
    """The replica keeps what is overwritten, so it cannot be compared in place."""
    disputed: bytes = b""
    """What the replica found when it was the primary and verified this node."""


class Refusal(msgspec.Struct, frozen=True, kw_only=True):
    """A replica does not; the epoch is the frame's."""

    reason: str


def decode[T](payload: bytes | memoryview, kind: type[T]) -> T | None:
    """None: that is no such message."""
    try:
        return msgspec.msgpack.decode(payload, type=kind)
    except msgspec.DecodeError, RecursionError:  # the latter: fields nested without end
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
        generation=peer.generation,
        loss_epoch=own.loss_epoch,
    )
    stream.send(peer, Kind.HELLO, payload=msgspec.msgpack.encode(message))


def welcome(stream: Stream, peer: Peer, payload: bytes) -> Welcome | None:
    """Take over what the member says may differ; None: that makes no sense."""
    superblock = stream.disk.superblock
    count = superblock.geometry.extents(superblock.size)
    message, inflating = decode(payload, Welcome), zlib.decompressobj()
    if message is None or message.version < VERSION:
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
    # Otherwise its log holds only what this primary sent, of which `lose` has marked enough.
    if not (message.resumed and peer.seen):
        _mark(stream, peer, active)
    peer.generation = max(peer.generation, message.generation)
    if peer.differs:
        own = disputed.read(stream.disk.store, peer.name)
        peer.disputed = disputed.union(own, message.disputed)
    peer.size = peer.greeted
    return message


def read_refusal(payload: bytes) -> str:
    """Why a member does not take part."""
    message = decode(payload, Refusal)
    return (message and message.reason[:_MAX_REASON]) or "it gave no reason"


def mark_active(stream: Stream, peer: Peer, after: int = -1) -> None:
    """Whatever is active here, and was written after that sequence number, may differ there."""
    disk = stream.disk
    extents = (extent for extent, last in disk.activity.active.items() if last > after)
    _mark(stream, peer, _bits(extents, disk.activity.bits.count))


def _mark(stream: Stream, peer: Peer, extents: bytes | bytearray) -> None:
    """All chunks of the extents whose bits are set."""
    geometry = stream.disk.geometry
    per_extent = geometry.extent // geometry.chunk
    chunks = _chunks_by_byte(per_extent)
    for start in range(0, len(extents), _MARKED_AT_ONCE):
        part = extents[start : start + _MARKED_AT_ONCE]
        if part.count(0) < len(part):
            mask = int.from_bytes(b"".join(map(chunks.__getitem__, part)), "little")
            peer.dirty.merge(start * 8 * per_extent, mask)


@cache
def _chunks_by_byte(per_extent: int) -> list[bytes]:
    """For each byte of an activity log, the bytes of a dirty map that stand for the same range."""
    whole = (1 << per_extent) - 1
    masks = (sum(whole << n * per_extent for n in range(8) if byte >> n & 1) for byte in range(256))
    return [mask.to_bytes(per_extent, "little") for mask in masks]


def _bits(extents: Iterable[int], count: int) -> bytearray:
    bits = bytearray((count + 7) // 8)
    for extent in extents:
        bits[extent >> 3] |= 1 << (extent & 7)
    return bits


def pack_active(extents: Iterable[int], count: int) -> bytes:
    """The replica's side: its activity log for a WELCOME."""
    return zlib.compress(_bits(extents, count))


def pack_all(count: int) -> bytes:
    """As `pack_active`, with every extent active."""
    return zlib.compress(((1 << count) - 1).to_bytes((count + 7) // 8, "little"))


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
    own = disk.superblock
    given_up = own.epoch < message.loss_epoch and not own.fresh
    disk.shrink(
        message.size,
        epoch=epoch,
        primary=message.primary,
        keeping=own.keeping or given_up,
        loss_epoch=max(own.loss_epoch, message.loss_epoch),
    )
