"""What happens to snapshots and exports of a group's volumes."""

from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import FlushProblem, GroupName, Name, NodeName, Reason
from holdfast.events.registry import EventData, event
from holdfast.events.storage import Bytes

CutAt = Annotated[str, Meta(max_length=200, description="when its content was cut, RFC 3339")]


class _Image(EventData, frozen=True, kw_only=True):
    group: GroupName
    node: NodeName


@event("snapshot_created")
class SnapshotCreated(_Image, frozen=True, kw_only=True):
    """A node keeps a new, complete snapshot of a group's volumes."""

    name: Name
    cut_at: CutAt
    stored: Bytes
    flush_problem: FlushProblem = ""


@event("snapshot_failed")
class SnapshotFailed(_Image, frozen=True, kw_only=True):
    """A snapshot was not completed. Nothing of it is kept."""

    name: Name
    reason: Reason


@event("snapshot_deleted")
class SnapshotDeleted(_Image, frozen=True, kw_only=True):
    """An operator deleted a snapshot, or cancelled one that was being made."""

    name: Name


@event("export_finished")
class ExportFinished(_Image, frozen=True, kw_only=True):
    """`volume export` wrote a complete image of a group's volumes."""

    written: Bytes
    flush_problem: FlushProblem = ""


@event("export_failed")
class ExportFailed(_Image, frozen=True, kw_only=True):
    """`volume export` was refused, failed, or ended without reporting a result."""

    reason: Reason
