"""Builds the `State` message that a data path sends to its service."""

import os

from holdfast.storage_replication.control import VERSION, Comparison, MemberState, State
from holdfast.storage_replication.data_path.node import Node
from holdfast.storage_replication.engine.pace import Progress
from holdfast.storage_replication.engine.peer import Peer, Phase
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.replica import Replica


def state(node: Node, volume: str, port: int, *, primary_silent: bool = False) -> State:
    """As it is now."""
    own, role = node.disk.superblock, node.role
    primary = role if isinstance(role, Primary) else None
    served = primary if node.serving else None
    return State(
        volume=volume,
        uuid=own.uuid,
        member=own.member,
        pid=os.getpid(),
        role="primary" if served is not None else "replica",
        epoch=own.epoch,
        primary=own.primary,
        size=own.size,
        frozen=_frozen(served, node) if served is not None else "",
        members=_members(primary, node.dialer.hosts() if node.dialer else {})
        if primary is not None
        else {},
        clients=node.nbd.clients,
        nbd_port=node.nbd.port,
        port=port,
        connected=isinstance(role, Replica) and bool(role.followed),
        intact=own.intact,
        resyncing=own.resyncing,
        fallback=own.fallback,
        going_back=None if node.going_back is None else _comparison(node.going_back.progress),
        failed=node.disk.failed,
        admits=True,
        flushes=_flushes(served, own.member) if served is not None else {},
        version=VERSION,
        resync_only=primary is not None and served is None,
        generation=node.disk.generation.number,
        stale=own.stale,
        settled=isinstance(role, Replica) and bool(role.followed) and role.consistent,
        waiting=None if node.waiting is None else node.waiting.arrival,
        primary_silent=primary_silent,
        bytes_written=served.stream.bytes_written if served is not None else None,
    )


def _flushes(primary: Primary, own: str) -> dict[str, tuple[int, float]]:
    """Async members are left out: they may be far away, and no write waits for them."""
    times = {peer.name: peer.flush_times for peer in primary.counted.waited}
    times[own] = primary.stream.flush_times
    return {name: (one.count, one.seconds) for name, one in times.items()}


def _frozen(primary: Primary, node: Node) -> str:
    counted, now = primary.counted, primary.now()
    if counted.deposed:
        return f"there is a primary at epoch {counted.deposed}"
    if node.disk.failed:
        return f"the disk failed: {os.strerror(node.disk.failed)}"
    if now >= primary.replies.valid_until:
        return "the node's lease has run out"
    if counted.blocked:
        missing = (p for p in counted.waited if not p.caught_up)
        waits = "; ".join(f"{peer.name}: {_why(peer)}" for peer in missing)
        return f"a member that counts does not have everything: {waits}"
    if counted.following and counted.exceeded(now):
        behind = ", ".join(p.name for p in counted.following if p.lag and p.lag.exceeded(now))
        return f"over the bound that may be lost: {behind}"
    return ""


def _why(peer: Peer) -> str:
    if peer.asked is False:
        return f"its removal from the record is not confirmed{peer.refusal and ' ' + peer.refusal}"
    return peer.phase.value


def _members(primary: Primary, hosts: dict[str, str]) -> dict[str, MemberState]:
    return {
        name: _member(primary, peer, hosts.get(name, ""))
        for name, peer in primary.members.peers.items()
    }


def _comparison(progress: Progress, sent: int = 0) -> Comparison:
    return Comparison(done=progress.done, total=progress.total, sent=sent, eta=progress.eta)


def _member(primary: Primary, peer: Peer, host: str) -> MemberState:
    resync, verify, lag = peer.resync, peer.verify, peer.lag
    chunk = primary.disk.geometry.chunk
    # In step, its map is of no account.
    behind = 0 if peer.phase is Phase.STREAMING else peer.dirty.total() * chunk
    if resync is not None:
        behind = max(0, resync.progress.total - resync.progress.done)
    return MemberState(
        connected=peer.link is not None,
        counts=peer.counts,
        asynchronous=lag is not None,
        instance=peer.instance,
        phase=peer.phase.value,
        behind=behind,
        silent=primary.now() - peer.heard_at if peer.silent else 0.0,
        lag_bytes=lag.bytes if lag is not None else 0,
        lag_seconds=lag.seconds(primary.now()) if lag is not None else 0.0,
        resync=None if resync is None else _comparison(resync.progress, resync.sent),
        verify=None if verify is None else _comparison(verify.progress),
        refusal=peer.refusal,
        host=host,
        asked="" if peer.asked is None else "take_in" if peer.asked else "take_out",
    )
