"""Requests for snapshots, on `ha.admin.storage-<node>`, and for exports, on a node's own socket.

Sizes are in bytes.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import FlushProblem, GroupName, Name, NodeName, Reason
from holdfast.local.volume_image.image import Manifest
from holdfast.prose import Bounded
from holdfast.wire.message import Change, Message
from holdfast.wire.views import View
from holdfast.wire.volumes import Count, Text

MOST_SNAPSHOTS = 64
"""On one node. Their list must fit into a message."""
EXPORT_SOCKET = "export.sock"
"""In the storage service's state folder. Whoever may use it can read the node's copies anyway."""
FLUSH_WITHIN = 40.0
"""Seconds after which an image is cut, even if the flush has not ended."""
Folder = Annotated[str, Meta(max_length=4096)]


class SnapshotsRequest(Message, frozen=True, kw_only=True, tag="snapshots"):
    """The node's snapshots, and whether it can make an image of a group."""

    name: Text = ""
    """Of a group, or of one of its volumes. Empty: the snapshots of all groups."""
    snapshot: Text = ""
    """The name of one of that group's snapshots, whose manifest is wanted."""


class Snapshot(Bounded, frozen=True, kw_only=True):
    """A snapshot that is kept, is being made, or has just failed."""

    node: NodeName
    group: GroupName
    name: Name
    cut_at: Text = ""
    """Wall time (RFC 3339)."""
    size: Count = 0
    """Of its volumes together."""
    stored: Count = 0
    """What it takes on the disk; while it is being made, what has been read."""
    to_read: Count | None = None
    """None unless it is being made. 0: not known yet."""
    folder: Folder = ""
    problem: Reason = ""
    """Why it cannot be used."""
    flushed: bool | None = None
    flush_problem: FlushProblem = ""
    """These two are those of its manifest."""


class SnapshotsReply(Message, frozen=True, kw_only=True, tag="snapshots_reply"):
    """The answer to `SnapshotsRequest`."""

    snapshots: Annotated[list[Snapshot], Meta(max_length=MOST_SNAPSHOTS)] = []
    failed: Snapshot | None = None
    """The last one that was begun, if it has failed."""
    manifest: Manifest | None = None
    group: Text = ""
    """The group that was meant. Empty: the node's configuration has none."""
    unfit: Reason = ""
    """Why the node's copies give no image of that group."""
    primary: bool = False
    """The node serves a volume of that group."""
    suspect: Reason = ""
    """Why an image of them may be damaged."""
    state_folder: Folder = ""
    identity: Text = ""
    """Of `state_folder`, by `identity_of`. A command that finds the same runs on this node."""


def ranked(replies: Mapping[str, SnapshotsReply]) -> list[str]:
    """The nodes that can give an image: standbys, then the owner, then suspect ones."""
    fit = {node: one for node, one in replies.items() if not one.unfit}
    return sorted(fit, key=lambda node: (bool(fit[node].suspect), fit[node].primary, node))


def identity_of(folder: str) -> str:
    """What no folder of another machine has. Raises OSError."""
    boot, found = Path("/proc/sys/kernel/random/boot_id").read_text().strip(), os.stat(folder)
    return f"{boot}:{found.st_dev}:{found.st_ino}"


class CreateSnapshot(Change, frozen=True, kw_only=True, tag="create_snapshot"):
    """Cut the group's volumes now, and copy them in the background."""

    group: GroupName
    name: Name


class DeleteSnapshot(Change, frozen=True, kw_only=True, tag="delete_snapshot"):
    """Delete a snapshot, also one that is being made."""

    group: GroupName
    name: Name


SnapshotChange = CreateSnapshot | DeleteSnapshot
ImageRequest = SnapshotsRequest | SnapshotChange


class ImageAnswer(Message, frozen=True, kw_only=True, tag="image_answer"):
    """The answer to a `SnapshotChange`."""

    problem: Reason = ""
    """Why it is refused."""
    cure: Reason = ""


# --- on `ha.commands.<node>.flush`, from any storage service to the node's recovery ------------


class FlushRequest(Message, frozen=True, kw_only=True, tag="flush"):
    """Write all that the node and the group's guests have cached to the group's volumes."""

    group: GroupName


class FlushReply(Message, frozen=True, kw_only=True, tag="flush_reply"):
    """Without a `problem`, the volumes have acknowledged all writes from before the request."""

    problem: FlushProblem = ""
    flushed: bool | None = False
    """False means that the flush has failed, and None that a guest has no agent to do it."""


FLUSHED = FlushReply(flushed=True)


def combine_flushes(parts: Sequence[FlushReply]) -> FlushReply:
    """Return the worst result of several flushes, with all their problems."""
    flushed = min((one.flushed for one in parts), key=[False, None, True].index, default=True)
    problem = "; ".join(one.problem for one in parts if one.problem)
    return FlushReply(problem=problem, flushed=flushed)


# --- on EXPORT_SOCKET: a line of JSON each, in this order --------------------------------------


class BeginExport(Bounded, frozen=True, kw_only=True):
    """Open views of a group's volumes. They are closed with the connection."""

    name: Text
    """Of the group, or of one of its volumes."""
    where: bool = False
    """Open nothing, and name the nodes that suit."""


class ExportBegun(msgspec.Struct, frozen=True, kw_only=True):
    """The answer. Nothing follows one without a manifest."""

    node: NodeName
    problem: str = ""
    cure: str = "see `holdfast status`"
    suspect: str = ""
    suitable: list[NodeName] = []
    """The best first. Only for `where`."""
    manifest: Manifest | None = None
    views: list[View] = []
    keep_free: dict[int, Count] = {}
    """What must stay free on the file systems of the node's state and copies, by device number."""


class ExportEnded(msgspec.Struct, frozen=True, kw_only=True):
    """The command's result. The service answers with the same, but names why a view broke."""

    written: Count = 0
    problem: str = ""
