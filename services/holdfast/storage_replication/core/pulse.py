"""A replicated volume's entry in the pulse, made from the record and the data path's state."""

from pathlib import Path
from typing import Literal, Protocol

from holdfast.storage_replication.control import Comparison, MemberState, State
from holdfast.storage_replication.core.generations import distrust_stale, is_stale
from holdfast.storage_replication.core.transitions import half_restored, holding
from holdfast.timing import Clocks, wall_seconds
from holdfast.volumes import VolumeRecord
from holdfast.wire.volumes import BlankCopy, Comparing, MemberPulse, RestorePulse, VolumePulse

CopyStatus = Literal["in_sync", "following", "accepted", "behind", "none"]


class Copy(Protocol):
    """What a pulse needs of this node's copy."""

    volume: str
    node: str

    @property
    def socket(self) -> Path:
        """For NBD clients on this node."""
        ...


def pulse(
    copy: Copy,
    record: VolumeRecord | None,
    state: State | None,
    problem: str,
    now: Clocks,
    blank: BlankCopy | None = None,
) -> VolumePulse:
    """`problem`: why there is no data path, if there is none. `blank`: if there
    is no record, and the copy here holds nothing."""
    volume, node = copy.volume, copy.node
    served = state is not None and state.role == "primary"
    stale = False
    if record is not None and state is not None:
        stale, record = is_stale(record, state), distrust_stale(record, state)
    mark = record.restoring if record else None
    known = record.members.get(node) if record else None
    return VolumePulse(
        volume=volume,
        standing=copy_status(record, node, now),
        blank=blank if record is None else None,
        problem=(_unusable(record, node, state) if state else problem),
        intact=state.intact if state else True,
        stale=stale,
        role=state.role if state else "off",
        epoch=state.epoch if state else 0,
        record=record.epoch if record else 0,
        size=record.size if record else 0,
        frozen=state.frozen if state else "",
        in_sync=record.trusted_by(node) if record else [],
        following=record.following if record else [],
        members=[
            _member(name, one, _behind_since(record, name), now.time)
            for name, one in (state.members.items() if state else ())
            if record is None or name in record.members
        ],
        clients=state.clients if state else 0,
        socket=str(copy.socket) if served else "",
        export=volume if served else "",
        keeps_mark=True,
        restore=RestorePulse(node=mark.node, command=mark.command) if mark else None,
        unrestored=known is not None and known.unrestored,
    )


def copy_status(record: VolumeRecord | None, node: str, now: Clocks) -> CopyStatus:
    """Return what the record says of a member now."""
    if record is None or node not in record.members:
        return "none"
    if node in record.in_sync:
        return "in_sync"
    if holding(record, node, now):
        return "accepted"
    return "following" if node in record.following else "behind"


def lacking(record: VolumeRecord, name: str, state: MemberState | None) -> str:
    """What its primary has to say against a member; empty: nothing."""
    if record.members[name].stale:
        return "it went back in time, as after the restore of a snapshot"
    if not record.counts(name):
        why = state.refusal if state is not None and state.phase == "resyncing" else ""
        return f"it does not have all writes{why and f': {why}'}"
    if state is not None and state.asynchronous and state.phase == "away":
        return f"not connected: it lacks {state.lag_bytes} bytes of {state.lag_seconds:.1f} s"
    if state is not None and state.phase == "away" and state.asked:
        return "not connected: the record still counts on it"
    return f"silent for {state.silent:.1f} s" if state is not None and state.silent else ""


def _unusable(record: VolumeRecord | None, node: str, state: State) -> str:
    if state.failed:
        return f"its disk failed (errno {state.failed})"
    if state.going_back is not None:
        done = 100 * state.going_back.done // max(1, state.going_back.total)
        return f"going back to its last consistent state: {done} %"
    unmarked = record is not None and record.restoring is None
    if state.resyncing and record is not None and unmarked and node not in record.in_sync:
        return "its resync is not complete"
    return half_restored(record, node) if record is not None else ""


def _behind_since(record: VolumeRecord | None, name: str) -> str:
    known = record.members.get(name) if record is not None else None
    return known.in_step if known is not None else ""


def _member(name: str, state: MemberState, since: str, now: str) -> MemberPulse:
    return MemberPulse(
        node=name,
        connected=state.connected,
        phase=state.phase,
        behind=state.behind,
        behind_seconds=wall_seconds(since, now),
        silent=state.silent,
        lag_bytes=state.lag_bytes,
        lag_seconds=state.lag_seconds,
        resync=_comparing(state.resync),
        verify=_comparing(state.verify),
        problem=state.refusal,
    )


def _comparing(comparison: Comparison | None) -> Comparing | None:
    if comparison is None:
        return None
    return Comparing(done=comparison.done, total=comparison.total, eta=comparison.eta)
