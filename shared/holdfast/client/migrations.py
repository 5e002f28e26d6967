"""Live migrations as the leader's status shows them. Pure."""

from collections.abc import Iterable

from holdfast.client.volume_view import size
from holdfast.events.sentences.words import seconds
from holdfast.ownership import MigrationEnd
from holdfast.wire import GroupStatus
from holdfast.wire.replies import MigrationStatus


def describe(migration: MigrationStatus) -> str:
    """Where the guest goes, and how far it is."""
    way, transfer = f"migrates live to {migration.target}", migration.transfer
    if migration.step == "preparing":
        return f"{way}: that node is being prepared"
    if migration.step == "arrived":
        return f"{way}: it has arrived, and is being resumed and checked"
    if transfer is None or not transfer.total:
        return f"{way}: its memory is being copied"
    done = max(0, 100 * (transfer.total - transfer.remaining) // transfer.total)
    return f"{way}: {done} % of {size(transfer.total)} is there, {size(transfer.sent)} sent"


def advance(groups: Iterable[GroupStatus]) -> object:
    """A value that changes whenever a migration of one of these groups advances."""
    return [(one.group, one.migration) for one in groups if one.migration] or None


def ending(group: GroupStatus, incident: str) -> MigrationEnd | None:
    """How the migration of this incident ended; None if the incident had none."""
    end = group.last_migration
    return end if end is not None and end.incident == incident else None


def outcome(group: str, end: MigrationEnd) -> str:
    """What the end of a migration meant for the guest."""
    if end.pause is not None:
        return f"it migrated live, with a pause of {seconds(end.pause)}"
    if end.called_off:
        return (
            f"{end.called_off}. The guest runs on where it is; "
            f"`holdfast switchover {group} --offline` moves it with a shutdown and a boot"
        )
    return f"the guest had to boot, because {end.booted}"
