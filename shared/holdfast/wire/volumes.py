"""Messages about replicated volumes: what pulses say of them, and what operators ask for.

Sizes in bytes, times in seconds.
"""

from collections.abc import Mapping
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.codes import SentCode
from holdfast.events.fields import (
    MAX_MEMBERS,
    BootId,
    Epoch,
    EventId,
    IntentId,
    NodeName,
    Reason,
    VolumeName,
)
from holdfast.prose import Bounded, prose
from holdfast.wire.message import Change, Message

Text = Annotated[str, prose(200)]
Count = Annotated[int, Meta(ge=0)]

# --- in the pulse of storage_replication -----------------------------------------------------


class Comparing(msgspec.Struct, frozen=True, kw_only=True):
    """A resync or a verify under way."""

    done: Count
    total: Count
    eta: float | None = None
    """Seconds left; None: nobody knows yet."""


class MemberPulse(Bounded, frozen=True, kw_only=True):
    """Another member as the primary sees it."""

    node: NodeName
    connected: bool
    phase: Text
    behind: Count = 0
    """Bytes that may differ."""
    behind_seconds: float = 0.0
    """Of one that the record does not count: so long ago it had every write. 0: nobody knows."""
    silent: float = 0.0
    """Seconds without a word, once that is remarkable; it is not lost yet."""
    lag_bytes: Count = 0
    lag_seconds: float = 0.0
    """Async: written here, not applied there."""
    resync: Comparing | None = None
    verify: Comparing | None = None
    problem: Text = ""
    complete_at: Text | msgspec.UnsetType = msgspec.UNSET
    """Of a member at another site: the wall time up to which it has every write."""
    rescue_loses: float | msgspec.UnsetType = msgspec.UNSET
    """The seconds since then."""


class BlankCopy(msgspec.Struct, frozen=True, kw_only=True):
    """There is no record of a volume yet, and the copy here holds nothing. The rest is what this
    node's cluster file says of the volume."""

    size: Count
    members: Annotated[list[NodeName], Meta(max_length=MAX_MEMBERS)]
    """Sorted."""


class RestorePulse(msgspec.Struct, frozen=True, kw_only=True):
    """The mark of a restore in a volume's record."""

    node: NodeName
    """The node that writes."""
    command: Annotated[str, Meta(max_length=300)]
    """The command that repeats the restore."""
    progress: Comparing | None = None
    """Only from that node, and only while it works on the restore."""


class VolumePulse(Bounded, frozen=True, kw_only=True):
    """One volume as a member's storage service sees it. A hint: the record decides at promotion."""

    volume: VolumeName
    driver: Text = "replicated"
    """Of `san` and `nas` there is one copy, and each node tells whether it reaches it."""
    standing: Literal["in_sync", "following", "accepted", "behind", "none"]
    """What the record says of this member. `accepted`: an operator accepted what it lacks;
    `none`: there is no record, or it does not name this member."""
    blank: BlankCopy | None = None
    """Once all members say the same of it, the volume is made by itself."""
    problem: Text = ""
    """Why it cannot be promoted, whatever the record says; empty: it can."""
    intact: bool = True
    """Nothing that it said it had is lost; False after a power loss, until it was compared."""
    stale: bool = False
    """It has gone back in time, as after the restore of a snapshot: `standing` is `behind`."""
    differs: Count = 0
    """Ranges in which a verify found it to differ from the copy on `differs_from`."""
    differs_from: Text = ""
    undoes_repairs: bool = False
    """For 1.1.0: sent as true while the data path runs, or its console refuses a repair."""
    split: bool = False
    """Of `drbd`: both copies were written while they were apart."""
    role: Literal["primary", "replica", "off"]
    """Of the data path; `off`: it does not run."""
    epoch: Epoch
    """That the copy has accepted; 0: its data path does not run."""
    record: Epoch = 0
    """The record's, as it is known here; never less than that of any copy, unless it is lost or of
    the past."""
    size: Count
    frozen: Text = ""
    """Of a primary: why writes wait."""
    in_sync: Annotated[list[NodeName], Meta(max_length=MAX_MEMBERS)] = []
    """According to the record, as far as it is known here."""
    following: Annotated[list[NodeName], Meta(max_length=MAX_MEMBERS)] = []
    members: Annotated[list[MemberPulse], Meta(max_length=MAX_MEMBERS)] = []
    """Of a primary: the others."""
    clients: Count = 0
    """Of a primary: NBD connections."""
    socket: Annotated[str, Meta(max_length=4096)] = ""
    """Of a primary: where NBD clients on its node find the volume; or the disk that it is."""
    export: Annotated[str, Meta(max_length=200)] = ""
    """Its name there; empty: it is a disk."""
    reached_for: float = 0.0
    """Of a disk that all nodes reach: seconds for which each look at it found it."""
    filled: Count | None = None
    """Of a primary: the size of the volume that its mounted file system was last grown to. None:
    Holdfast has mounted none."""
    attached_by: Text = ""
    """Of a primary: `nbd` or `FUSE`, if Holdfast has mounted a file system on the volume."""
    not_grown: Reason = ""
    """Of a primary: why the volume, or its file system, lacks the configured size."""
    never_member: bool = False
    """The configuration names this copy, and the record never has."""
    export_lost: IntentId | msgspec.UnsetType = msgspec.UNSET
    """A live migration whose waiting export was seen here, and is gone without a promotion."""
    keeps_mark: bool = False
    """For 1.1.0: always sent as true, or it refuses restores and exports."""
    restore: RestorePulse | None = None
    """`problem` is set too, so that nothing is started on the copy."""
    unrestored: bool = False
    """It missed the end of a restore; `problem` says so."""


def restore_of(heard: Mapping[str, VolumePulse]) -> RestorePulse | None:
    """A volume's unfinished restore, by the pulses of the nodes that are heard. Without `progress`,
    it was interrupted. The node that writes knows of its beginning and its end first."""
    mark = next((pulse.restore for pulse in heard.values() if pulse.restore), None)
    if mark is not None and mark.node in heard and heard[mark.node].size:  # it has read the record
        return heard[mark.node].restore
    return mark


def split_brain(volume: str) -> str:
    """What `VolumePulse.split` means, and its cure."""
    return (
        "split brain: both copies were written while they were apart; "
        f"`holdfast volume resolve {volume} --discard NODE` gives up one of them"
    )


class VolumeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """What a node's storage service last said of a volume."""

    node: NodeName
    heard: bool
    """Whether that node is alive; if not, this is what it said last."""
    pulse: VolumePulse


# --- ha.commands.<node>.storage_replication, from this node's recovery ------------------------


class NodeLease(Message, frozen=True, kw_only=True, tag="node_lease"):
    """The node's lease lasts until then: a point in time, so a late message says nothing wrong.

    No reply; repeated with each renewal.
    """

    node: str
    boot: BootId
    since: Annotated[float, Meta(ge=0, description="it has lasted since then, without a gap")]
    valid_until: Annotated[float, Meta(ge=0, description="both in this node's monotonic seconds")]


# --- ha.admin.storage-<node> ------------------------------------------------------------------


class _VolumeRequest(Change, frozen=True, kw_only=True):
    volume: VolumeName


class CreateVolume(_VolumeRequest, frozen=True, kw_only=True, tag="create_volume"):
    """Make the record, with the asked node's copy as the content; the others copy it."""

    overwrite: bool = False
    """Also over what their files or devices hold."""


class ChangeMember(_VolumeRequest, frozen=True, kw_only=True, tag="change_member"):
    """Add a member that the cluster file names, or remove one. Asked of the primary's node.

    `renew` is asked of the member itself, and begins a fresh copy if its own is lost.
    """

    action: Literal["add", "remove", "renew"]
    member: NodeName
    overwrite: bool = False
    """As in `CreateVolume`."""


class ResizeVolume(_VolumeRequest, frozen=True, kw_only=True, tag="resize_volume"):
    """Grow to the size in the cluster file. Asked of the primary's node."""


class VerifyVolume(_VolumeRequest, frozen=True, kw_only=True, tag="verify_volume"):
    """Compare a member with the primary, which is asked, in the background."""

    member: NodeName
    """The primary itself: every member that is in sync."""
    repair: bool = False


class RepairVolume(_VolumeRequest, frozen=True, kw_only=True, tag="repair_volume"):
    """Make the copies equal where they differ, or undo that. Asked of the primary's node."""

    source: Text = ""
    """The copy whose content is taken; empty: the majority's."""
    undo: bool = False


class FallBackVolume(_VolumeRequest, frozen=True, kw_only=True, tag="fall_back_volume"):
    """Undo an unfinished resync on the asked node."""


class AcceptLoss(_VolumeRequest, frozen=True, kw_only=True, tag="accept_loss"):
    """The asked node's copy may be promoted although it lacks acknowledged writes."""

    stated: Reason = ""
    """What the operator was told would be lost."""


class ResolveSplit(_VolumeRequest, frozen=True, kw_only=True, tag="resolve_split"):
    """End a split brain. Asked of the node that loses its writes, then of the other one."""

    discard: NodeName


VolumeRequest = (
    CreateVolume
    | ChangeMember
    | ResizeVolume
    | VerifyVolume
    | RepairVolume
    | FallBackVolume
    | AcceptLoss
    | ResolveSplit
)


class VolumeAnswer(Message, frozen=True, kw_only=True, tag="volume_answer"):
    """How it ended; `incident` leads to what was done."""

    ok: bool
    text: Reason = ""
    incident: EventId | None = None
    code: SentCode = msgspec.UNSET
