"""The primary's exchange in a resync or verify: requests checksums, and sends what differs."""

from holdfast.storage_replication.engine.frames import FAST, HOLE, PUNCH, VERIFY, Frame, Kind
from holdfast.storage_replication.engine.peer import Peer, Phase
from holdfast.storage_replication.engine.ports import MemberRefused, Ports
from holdfast.storage_replication.engine.stream import Stream


def request_checksums(stream: Stream, peer: Peer, window: int, checkpoint: int) -> bool:
    """Ask for more, as far as window and speed allow; whether nothing is left.

    `window`: of so many chunks at a time. `checkpoint`: after so many, what was done is made
    durable.
    """
    resync = peer.resync
    if resync is None:
        return False
    unlimited = peer.phase is Phase.RECONCILING
    while (wanted := resync.next(window, unlimited)) is not None:
        flags = HOLE if wanted.hole else FAST
        stream.send(peer, Kind.HASH, offset=wanted.offset, length=wanted.length, flags=flags)
    if resync.exhausted:
        return True
    if resync.checkpoint_due(checkpoint):
        resync.checkpoint(stream.barrier())
    return False


def verify(stream: Stream, peer: Peer) -> None:
    """Go on with the background compare, as far as window and speed allow."""
    if peer.verify is None:
        return
    file = stream.disk.file
    while (wanted := peer.verify.question(file.read_disk, file.extents, stream.seq)) is not None:
        offset, length, hole = wanted
        flags = VERIFY | (HOLE if hole else FAST)
        stream.send(peer, Kind.HASH, offset=offset, length=length, flags=flags)


def checksums_received(stream: Stream, peer: Peer, frame: Frame, payload: bytes) -> bool:
    """Send what differs; False: nobody asked for that."""
    if frame.flags & VERIFY:
        return peer.verify is None or peer.verify.answer(frame.offset, frame.sequence, payload)
    if peer.resync is None:
        return False
    if frame.flags & HOLE:
        return peer.resync.answer_hole(frame.offset, frame.length)
    parts = peer.resync.answer(frame.offset, payload)
    for offset, data in parts or ():
        if data[0] == 0 and bytes(data) == bytes(len(data)):
            stream.send(peer, Kind.ZERO, offset=offset, length=len(data), flags=PUNCH)
        else:
            stream.send(peer, Kind.WRITE, offset=offset, length=len(data), payload=data)
            peer.resync.sent += len(data)
    return parts is not None


def hindered(peer: Peer, ports: Ports) -> bool:
    """Whether something that is to be compared cannot be read here; that is told once."""
    resync = peer.resync
    reason = "" if resync is None else resync.unreadable
    if reason:
        peer.refusal = reason
        if not peer.hindered:
            ports.report(MemberRefused(peer.name, reason))
        peer.hindered = True
    elif peer.hindered and (resync is None or resync.exhausted):
        peer.refusal, peer.hindered = "", False
    return bool(reason)
