"""Of which copies the record allows a view. Pure."""

from holdfast.storage_replication.control import State
from holdfast.storage_replication.core.generations import distrust_stale
from holdfast.volumes import VolumeRecord


def refusal(record: VolumeRecord, state: State, *, alone: bool) -> str:
    """Why the copy's content may be no state of its volume, or of its group; empty: it is one.

    `alone`: no other volume is cut with it.
    """
    record, node = distrust_stale(record, state), state.member
    if record.uuid != state.uuid or not record.counts(node):
        return "the copy is not in sync"
    if node in record.in_sync:
        return ""
    if not state.intact:
        return "the asynchronous copy has lost power, and was not resynced yet"
    return "" if alone else "asynchronous copies of several volumes lag by different times"
