"""What happens to volumes."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import Epoch, NodeName, Reason, Seconds, VolumeName
from holdfast.events.registry import EventData, event
from holdfast.prose import prose


@event("volume_activated")
class VolumeActivated(EventData, frozen=True, kw_only=True):
    """A volume is usable on this node at this epoch; older epochs are refused from now on."""

    volume: VolumeName
    node: NodeName
    epoch: Epoch
    driver: Annotated[str, Meta(max_length=40)]
    took: Seconds


@event("volume_released")
class VolumeReleased(EventData, frozen=True, kw_only=True):
    """A volume is no longer used on this node."""

    volume: VolumeName
    node: NodeName
    epoch: Epoch


@event("volume_refused")
class VolumeRefused(EventData, frozen=True, kw_only=True):
    """A volume was not activated: stale epoch, unreachable or failing storage."""

    volume: VolumeName
    node: NodeName
    epoch: Epoch
    reason: Reason


Text = Annotated[str, Meta(max_length=200)]
Bytes = Annotated[int, Meta(ge=0, description="bytes")]
Nodes = Annotated[list[NodeName], Meta(max_length=15)]


class _Replicated(EventData, frozen=True, kw_only=True):
    volume: VolumeName
    node: NodeName
    """Whose storage service says so; of what concerns another member, the primary's."""
    epoch: Epoch


@event("volume_created")
class VolumeCreated(_Replicated, frozen=True, kw_only=True):
    """A replicated volume was created, with the content of this node's copy."""

    size: Bytes
    members: Nodes


@event("volume_set_changed")
class VolumeSetChanged(_Replicated, frozen=True, kw_only=True):
    """A volume's record changed: its primary, members, in-sync set or size."""

    change: Literal["promoted", "taken_out", "taken_in", "added", "removed", "resized"]
    member: NodeName
    in_sync: Nodes
    following: Nodes = []
    size: Bytes


@event("volume_loss_accepted")
class VolumeLossAccepted(_Replicated, frozen=True, kw_only=True):
    """A copy that lacks acknowledged writes was promoted, as a setting or an operator allowed."""

    loss: Annotated[str, Meta(max_length=1200)]


@event("volume_member_lost")
class VolumeMemberLost(_Replicated, frozen=True, kw_only=True):
    """The primary cannot reach a member, and continues without it once that is recorded."""

    member: NodeName
    reason: Reason


@event("volume_member_joined")
class VolumeMemberJoined(_Replicated, frozen=True, kw_only=True):
    """A member has caught up: it is in sync, or within its allowed lag."""

    member: NodeName


@event("volume_frozen")
class VolumeFrozen(_Replicated, frozen=True, kw_only=True):
    """Writes are blocked: a member is missing, and its loss is not recorded yet.

    Every promotion begins like this. If it lasts, `volume_state` says `blocked`.
    """

    members: Nodes


@event("volume_thawed")
class VolumeThawed(_Replicated, frozen=True, kw_only=True):
    """Writes have resumed."""


@event("volume_resync_started")
class VolumeResyncStarted(_Replicated, frozen=True, kw_only=True):
    """A member is compared with the primary, and brought up to date where it differs."""

    member: NodeName
    bytes: Bytes
    in_place: bool


@event("volume_resync_finished")
class VolumeResyncFinished(_Replicated, frozen=True, kw_only=True):
    """A member is up to date; `bytes` had to be sent."""

    member: NodeName
    bytes: Bytes


@event("volume_deposed")
class VolumeDeposed(_Replicated, frozen=True, kw_only=True):
    """A primary found a newer one, and no longer acknowledges writes."""

    successor: Epoch


@event("volume_disk_failed")
class VolumeDiskFailed(_Replicated, frozen=True, kw_only=True):
    """The disk under a copy failed. It is not used until its data path restarts."""

    reason: Reason


@event("volume_fallback_lost")
class VolumeFallbackLost(_Replicated, frozen=True, kw_only=True):
    """The undo log of a resync is lost, so the resync can no longer be rolled back."""


@event("volume_fell_back")
class VolumeFellBack(_Replicated, frozen=True, kw_only=True):
    """An unfinished resync was rolled back to the copy's last consistent state."""


@event("volume_verified")
class VolumeVerified(_Replicated, frozen=True, kw_only=True):
    """A member was compared with the primary, block by block."""

    member: NodeName
    differences: Annotated[int, Meta(ge=0, description="ranges that differ")]
    ranges: Annotated[list[str], Meta(max_length=16)] = []
    """The first of them, `offset+length` in bytes."""
    unreadable: Annotated[list[str], Meta(max_length=16)] = []
    """The first places that the primary cannot read on its own disk, and so did not compare."""
    complete: bool = True
    """False: there are more than were counted, and `--repair` left them; compare again."""
    files: Annotated[list[Text], Meta(max_length=16)] = []
    """The first files that lie in those ranges."""
    files_note: Text = ""
    """Why there may be other files, or why there are none."""
    outvoted: Nodes = []
    """With the last of two or more members: the copies that differ from the majority."""


@event("volume_verify_cut")
class VolumeVerifyCut(_Replicated, frozen=True, kw_only=True):
    """A comparison was interrupted because the member was lost. The rest is unchecked."""

    member: NodeName
    reason: Reason


@event("volume_repaired")
class VolumeRepaired(_Replicated, frozen=True, kw_only=True):
    """The result of a repair of the differences between copies, or of its undo."""

    member: NodeName
    ranges: Annotated[int, Meta(ge=0, description="ranges that differed")]
    problem: Annotated[str, prose()] = ""
    """Why not; empty: it was."""
    source: Text = ""
    """The copy whose content was taken. Empty: the majority's; in some stored events, `node`'s."""
    changed: Nodes = []
    """The copies that were written to."""
    saved: Text = ""
    """The file in the volume's state folder on `node` that lists what the copies held before."""
    undo: bool = False
    """This is the undo of that repair."""
    skipped: Annotated[int, Meta(ge=0, description="blocks left alone: they had changed")] = 0
    unfinished: bool = False
    """A repair on `node` was interrupted, and must be undone before the next."""


@event("volume_range_recovered")
class VolumeRangeRecovered(_Replicated, frozen=True, kw_only=True):
    """The primary could not read a range of its disk, took it from a member and wrote it again."""

    member: NodeName
    offset: Bytes
    length: Bytes
    ranges: Annotated[int, Meta(ge=1)] = 1
    """Since the last such event, of which there is at most one an hour. This range is the last."""


@event("volume_restore_started")
class VolumeRestoreStarted(_Replicated, frozen=True, kw_only=True):
    """A volume is marked for a restore. Nothing starts on it until `volume_restored`."""

    cut_at: Text
    """The time of the image."""
    snapshot: Text = ""
    """The name of the snapshot; empty for an exported image."""


@event("volume_restored")
class VolumeRestored(_Replicated, frozen=True, kw_only=True):
    """A volume has the content of an image, and its mark is removed."""

    changed: Bytes
    """What differed from the image."""
    took: Seconds
    unrestored: Nodes = []
    """The copies that missed the end. Nothing starts on them before their resync."""


@event("volume_restore_failed")
class VolumeRestoreFailed(_Replicated, frozen=True, kw_only=True):
    """A restore ended early. The volume keeps its mark until the restore is repeated."""

    reason: Reason


@event("volume_data_path_ended")
class VolumeDataPathEnded(_Replicated, frozen=True, kw_only=True):
    """A volume's data path process exited, or was killed because it hung. It is restarted."""

    reason: Reason
