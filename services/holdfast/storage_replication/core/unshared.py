"""Counts the writes that a copy has and other members lack, for the choice after a rescue. Pure."""

from collections.abc import Collection, Mapping
from datetime import datetime

from holdfast.rescue.copies import Unshared
from holdfast.storage_replication.control import State
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord


def written_between(before: State | None, after: State) -> int | None:
    """The bytes that clients have written between two states, or None if that is not known."""
    if after.bytes_written is None or before is None:
        return None if after.bytes_written is None else 0
    same_role = (before.pid, before.epoch) == (after.pid, after.epoch)
    return after.bytes_written - (before.bytes_written or 0) * same_role


def advance(
    known: Mapping[str, Unshared],
    others: Collection[str],
    record: VolumeRecord,
    states: tuple[State | None, State],
    times: tuple[datetime, datetime],
) -> dict[str, Unshared]:
    """What each of the `others` lacks after the period between two states of the data path."""
    state = states[1]
    if state.settled:  # a replica with everything that its primary has
        behind = (name for name in others if name != state.primary and not record.counts(name))
        return dict.fromkeys(behind, Unshared())
    streaming = {name for name, member in state.members.items() if member.phase == "streaming"}
    found = {name: known[name] for name in others if name in known and name not in streaming}
    if state.role == "primary":
        for name in set(others) - streaming - set(record.in_sync):
            first = Unshared(since=times[0], until=times[0], size=0)
            found[name] = _grown(found.get(name, first), written_between(*states), times[1])
    return found


def _grown(unshared: Unshared, written: int | None, now: datetime) -> Unshared:
    if written is None:
        return Unshared(since=unshared.since)
    size = None if unshared.size is None else unshared.size + written
    return replace(unshared, until=now, size=size) if written else unshared
