"""Which copy may wait for a guest that arrives by live migration. Pure."""

from holdfast.storage_replication.control import State
from holdfast.storage_replication.core.generations import is_stale
from holdfast.storage_replication.core.transitions import ChangeRefused, require_restored
from holdfast.volumes import VolumeRecord

OFFLINE = "move the group with `holdfast switchover --offline`, which reboots the guest"


def require_fit(
    record: VolumeRecord | None, state: State, epoch: int, *, asynchronous: bool
) -> None:
    """Raises ChangeRefused unless the copy is a standby in sync with the primary of `epoch`."""
    node, place = state.member, f"volume {state.volume}"
    if asynchronous:
        raise ChangeRefused(
            "its copies are asynchronous", place=place, cure=f'set `mode = "sync"`, or {OFFLINE}'
        )
    if record is not None:
        require_restored(record, node)
    if record is None or node not in record.in_sync or is_stale(record, state):
        raise ChangeRefused(
            f"the copy on {node} is not in sync",
            place=place,
            cure="wait until `holdfast volume status` shows it in sync",
        )
    if record.epoch != epoch or record.primary == node:
        raise ChangeRefused(
            f"{node} is no standby at epoch {epoch}: "
            f"{record.primary or 'nobody'} is the primary at epoch {record.epoch}",
            place=place,
            cure="see where the group runs with `holdfast status`, and move it again",
        )


def outdated(record: VolumeRecord, state: State) -> bool:
    """Whether the record has left the waiting copy out, or has promoted another one."""
    overtaken = record.epoch > state.epoch and record.primary != state.member
    return overtaken or state.member not in record.in_sync
