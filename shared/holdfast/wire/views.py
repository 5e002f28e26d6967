"""Requests for views: the content of replicated volumes at one moment, served over NBD on one node.

A node's storage service takes them from its recovery on `ha.commands.<node>.storage_replication`,
and from operators on `ha.admin.storage-<node>`. Each has a `ViewsReply`. A service of an earlier
version does not reply. Sizes in bytes, times in seconds.
"""

from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import Epoch, Name, Reason, VolumeName
from holdfast.prose import Bounded
from holdfast.wire.message import Change, Message
from holdfast.wire.volumes import Count, Text

MOST_VOLUMES = 32
REPLY_WITHIN = 15.0
"""The time-out for each of these requests."""


class OpenViews(Change, frozen=True, kw_only=True, tag="open_views"):
    """Open a view of each volume, all at one cut, or none. The cut equals a power cut.

    The node's copies must be in sync, in any role. A repetition returns the views that are open.
    """

    id: Name
    """Chosen by the caller, and not used again."""
    volumes: Annotated[list[VolumeName], Meta(min_length=1, max_length=MOST_VOLUMES)]
    writable: bool = False
    """Clients may write. Only the view has their writes, and they end with it."""
    linger: Annotated[float, Meta(ge=1, le=3600)] = 30.0
    """A view ends once it has had no NBD client for this long. An idle connection keeps it."""


class CloseViews(Change, frozen=True, kw_only=True, tag="close_views"):
    """End the views of this id and disconnect their clients. Succeeds if there are none."""

    id: Name


class ViewsRequest(Message, frozen=True, kw_only=True, tag="views"):
    """The state of the views of this id. Those that have ended are left out."""

    id: Name


ViewRequest = OpenViews | CloseViews | ViewsRequest


class View(Bounded, frozen=True, kw_only=True):
    """One volume's view. `holdfast.local.nbd_client` reads it."""

    volume: VolumeName
    socket: Annotated[str, Meta(max_length=4096)]
    """A Unix socket beside the volume's own, with the same owner and mode."""
    export: Text
    size: Count
    uuid: Text
    """The volume's."""
    epoch: Epoch
    """That the copy had accepted at the cut."""
    cut_at: Text
    """Wall time (RFC 3339) of the node."""
    broken: Reason = ""
    """Why every request gets EIO, and the cure. Whatever was read without an error is right."""
    read: Count = 0
    written: Count = 0
    """By its clients; zeroing counts as writing."""


class ViewsReply(Message, frozen=True, kw_only=True, tag="views_reply"):
    """With a `problem`, the request has changed nothing."""

    views: Annotated[list[View], Meta(max_length=MOST_VOLUMES)] = []
    """Of `OpenViews`: in the order of its volumes."""
    problem: Reason = ""
    cure: Reason = ""
    transient: bool = False
    """The problem may pass by itself, as a resync does."""
    paused: float = 0.0
    """Of `OpenViews`: the longest that the cut held back a volume's writes."""
