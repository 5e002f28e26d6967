"""What is asked of deciders: `ha.admin.decider`."""

from typing import Annotated, Literal

from msgspec import UNSET, Meta, Struct, UnsetType

from holdfast.events.fields import BootId, Epoch, GroupName, Name, NodeName, Reason
from holdfast.events.policies import Scope
from holdfast.overrides import UnixTime
from holdfast.wire.configurations import ApplyRequest, ConfigurationRequest, PlaceRequest
from holdfast.wire.message import Change, Message
from holdfast.wire.surveys import SurveyRequest


class StatusRequest(Message, frozen=True, kw_only=True, tag="status"):
    """What the leading decider sees now; any decider that does not lead stays silent."""

    observations_of: NodeName | None = None
    """Asks for that node's `ObservationsReply` instead."""
    standbys: bool = False
    """Asks for the `StandbysReply` instead."""
    brief: bool = False
    """Leaves out `unbearable` and `rehearsals`, which cost most to compute, and
    `voters_silent_for`, so that a command about groups does not wait for a dead voter."""


class LeadRequest(Change, frozen=True, kw_only=True, tag="lead"):
    """Hand the leadership over to the decider of this place."""

    place: Name


class Seen(Struct, frozen=True, kw_only=True):
    """Where a person saw a group. Every start raises the epoch, so a move there and back shows."""

    owner: NodeName | None
    epoch: Epoch

    def describe_change(self, group: str, owner: str | None, epoch: int) -> str:
        """Say how the group's present owner and epoch differ from these; "" if they do not."""
        if (owner, epoch) == (self.owner, self.epoch):
            return ""
        before, now = (f"on {node}" if node else "nowhere" for node in (self.owner, owner))
        change = f"is {now} now" if owner != self.owner else "has moved or started anew since"
        return f"you saw {group} {before}, but it {change}: check its state, and ask again"


class GroupRequest(Change, frozen=True, kw_only=True, tag="group"):
    """An operator's word about one group: move it, stop it and keep it stopped, start it again."""

    action: Literal["switchover", "stop", "start"]
    group: GroupName
    target: NodeName | None = None
    reason: Annotated[str, Meta(max_length=200)] = ""
    force: bool = False
    """Of a stop: also if a file system of the group is held, so that the stop may fail."""
    offline: bool | UnsetType = UNSET
    """Of a switchover: a guest that could migrate live is shut down and booted instead."""
    anyway: bool | UnsetType = UNSET
    """A switchover or a start goes ahead in spite of findings, such as data that stays behind."""
    seen: Seen | UnsetType = UNSET
    """The request is refused if the group is no longer there."""


class ScheduleRequest(Change, frozen=True, kw_only=True, tag="schedule"):
    """Move a group at a set time; without one, call that off."""

    group: GroupName
    at: UnixTime | None
    target: NodeName | None = None
    reason: Annotated[str, Meta(max_length=200)] = ""
    offline: bool | UnsetType = UNSET
    anyway: bool | UnsetType = UNSET
    """Both as in GroupRequest."""


class TryRequest(Message, frozen=True, kw_only=True, tag="try"):
    """Could each node of a group run it? They look; nothing is started."""

    group: GroupName


class MaintenanceRequest(Change, frozen=True, kw_only=True, tag="maintenance"):
    """Take cluster, node or group into maintenance for `seconds` (on), or end it (off).

    `drain`: nothing is placed on the node, and what runs there is seen to until it has left.
    """

    action: Literal["on", "off"]
    scope: Scope
    name: Name
    seconds: Annotated[float, Meta(gt=0, le=31 * 86_400)] | None = None
    drain: bool = False
    reason: Reason = ""
    network: bool = False
    """Work on the network, which all of it may be without: of the cluster alone."""
    main_site: bool | UnsetType = UNSET
    """With `network`: the main site is switched off, and only distant hosts keep their leases."""
    offline: bool | UnsetType = UNSET
    anyway: bool | UnsetType = UNSET
    """With `drain`: both as in the switchovers that follow."""
    seen: dict[GroupName, Epoch] | UnsetType = UNSET
    """With `drain`: the request is refused unless the node still has these groups and epochs."""


class ClearRequest(Change, frozen=True, kw_only=True, tag="clear"):
    """Forget what failed on a node or in a group: its quarantine ends, the decider tries again."""

    scope: Literal["node", "group"]
    name: Name


OverrideRequest = MaintenanceRequest | ClearRequest


class SnapshotRequest(Message, frozen=True, kw_only=True, tag="snapshot"):
    """All that the decider of one place and its voter know; leading or not, it answers."""

    place: Name


class FenceRequest(Message, frozen=True, kw_only=True, tag="fence"):
    """An operator's signed word about one boot of a node; see `holdfast.keys.confirmation`.

    `confirm`: it is off, I saw to it. `allow`: switch it off, although many are off already.
    """

    action: Literal["confirm", "allow"]
    node: NodeName
    boot: BootId
    operator: Annotated[str, Meta(max_length=100)]
    key: Annotated[str, Meta(max_length=100, description="the operator's public nkey")]
    signature: Annotated[str, Meta(max_length=200, description="base64")]
    signed_at: Annotated[
        str,
        Meta(max_length=40, description="wall time; it counts for some minutes"),
    ] = ""


AdminRequest = (
    StatusRequest
    | LeadRequest
    | GroupRequest
    | ScheduleRequest
    | TryRequest
    | SurveyRequest
    | OverrideRequest
    | SnapshotRequest
    | FenceRequest
    | ApplyRequest
    | ConfigurationRequest
    | PlaceRequest
)
