"""Requests to restore a group's volumes from an image, on `ha.admin.storage-<node>`.

The asked node does the work, and each request has a `RestoreReply` at once. The node reads a kept
snapshot itself. Any other image is sent to it through a Unix socket. Sizes in bytes.
"""

import struct
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.events.fields import Epoch, EventId, GroupName, Name, Reason, VolumeName
from holdfast.wire.message import Change, Message
from holdfast.wire.volumes import Count, Text

PIECE = struct.Struct(">HQI")
"""Index of the volume, offset and length. A length of 0: the image has ended, and was sound."""


class RestoredVolume(msgspec.Struct, frozen=True, kw_only=True):
    """One volume of the image, and the volume that gets its content."""

    volume: VolumeName
    size: Count
    """In the image."""
    epoch: Epoch = 0
    """Of the volume's record when its group was seen to be stopped."""


class RestoreVolumes(Change, frozen=True, kw_only=True, tag="restore_volumes"):
    """Replace the content of a stopped group's volumes. This ends an earlier restore of them."""

    id: EventId
    """Chosen by the caller, and not used again."""
    group: GroupName
    volumes: Annotated[list[RestoredVolume], Meta(min_length=1, max_length=64)]
    """In the image's order."""
    cut_at: Text
    """Of the image (RFC 3339)."""
    snapshot: Name | None = None
    """None: the caller sends the image."""
    command: Annotated[str, Meta(max_length=300)] = ""
    """The command that repeats this restore."""
    check: bool = False
    """Change nothing: only see whether it is possible, and verify the snapshot."""


class RestoreQuestion(Message, frozen=True, kw_only=True, tag="restore_state"):
    """How far the restore or the check of this id is."""

    id: EventId


RestoreRequest = RestoreVolumes | RestoreQuestion


class RestoreReply(Message, frozen=True, kw_only=True, tag="restore_reply"):
    """The state of a restore or a check."""

    state: Literal["working", "done", "failed", "unknown"]
    """`unknown`: the service has restarted since, or another request has replaced it."""
    done: Count = 0
    total: Count = 0
    changed: Count = 0
    """What differed from the image, and was written or zeroed."""
    marked: bool = False
    """A mark may be stored. Before that, a failure has changed nothing."""
    problem: Reason = ""
    cure: Reason = ""
    socket: Annotated[str, Meta(max_length=4096)] = ""
    """Where the node takes the image: for each piece a PIECE, then its data."""
