"""What a volume's record remembers of each copy's generation, and what follows from it. Pure."""

from holdfast.storage_replication.control import State
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord


def is_below(record: VolumeRecord, state: State) -> bool:
    """Whether the copy has a lower generation than it once reported."""
    known = record.members.get(state.member)
    return known is not None and state.generation < known.generation


def is_stale(record: VolumeRecord, state: State) -> bool:
    """Whether the copy has gone back in time, by its own evidence or by the record's."""
    return state.stale or is_below(record, state)


def distrust_stale(record: VolumeRecord, state: State) -> VolumeRecord:
    """The record as it holds for this copy. A stale copy does not count, what it knew as the
    primary is void, and only an accepted loss promotes it."""
    if not is_stale(record, state):
        return record
    node = state.member
    return replace(
        record,
        primary=None if record.primary == node else record.primary,
        in_sync=[name for name in record.in_sync if name != node],
        following=[name for name in record.following if name != node],
    )


def remember(record: VolumeRecord, state: State, instance: str) -> VolumeRecord:
    """The record with what the copy `instance` reports. A generation never falls."""
    known = record.members.get(state.member)
    if known is None or known.instance != instance:
        return record
    # Only the copy knows that it has dropped its undo log: the record takes it in before that.
    if 0 < known.restore_epoch < state.epoch and (state.settled or state.leads):
        members = {**record.members, state.member: replace(known, restore_epoch=0)}
        record = replace(record, members=members)
    generation = max(known.generation, state.generation)
    return _noted(record, state.member, generation, is_stale(record, state))


def accept(record: VolumeRecord, state: State) -> VolumeRecord:
    """The record of a promoted copy. If the copy was stale, its content is the volume's now."""
    stale = is_stale(record, state)
    return _noted(record, state.member, state.generation, False) if stale else record


def _noted(record: VolumeRecord, node: str, generation: int, stale: bool) -> VolumeRecord:
    known = replace(record.members[node], generation=generation, stale=stale, keeps_mark=True)
    return replace(record, members={**record.members, node: known})
