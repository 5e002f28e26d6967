"""What is asked of notifiers, and their answers: `ha.admin.notifier`."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import Command, EventId, GroupName, Name, Reason, WallTime
from holdfast.prose import Bounded, expendable
from holdfast.wire.message import Change, Message

LONGEST_ACKNOWLEDGEMENT = 31 * 86_400
Operator = Annotated[str, Meta(max_length=100)]


class TroublesRequest(Message, frozen=True, kw_only=True, tag="troubles"):
    """Asks for the open troubles. Every notifier that can read the record answers."""


class AcknowledgeRequest(Change, frozen=True, kw_only=True, tag="acknowledge"):
    """Pauses the reminders of a trouble. Only the notifier of `place` answers."""

    place: Name
    incident: Annotated[str, Meta(max_length=100)]
    """An incident's id or its beginning, or the name of a group."""
    seconds: Annotated[float, Meta(gt=0, le=LONGEST_ACKNOWLEDGEMENT)]
    reason: Reason


class ChannelTestRequest(Change, frozen=True, kw_only=True, tag="channel_test"):
    """Sends one test message to a channel: `ha.admin.notifier-<place>`."""

    channel: Name


class Acknowledgement(Bounded, frozen=True, kw_only=True):
    """Who works on a trouble, and until when nobody is reminded of it."""

    operator: Operator
    reason: Reason
    until: WallTime


class OpenTrouble(Message, frozen=True, kw_only=True, tag="open_trouble"):
    """A trouble that has not ended."""

    key: EventId
    """What `holdfast ack` and `holdfast why` take."""
    title: Reason
    severity: Literal["warning", "critical"]
    since: WallTime
    groups: list[GroupName] = []
    """The groups that are down."""
    waits: bool = False
    """Whether a person is needed, and is therefore reminded."""
    command: Command = ""
    acknowledged: Acknowledgement | None = None


class TroublesReply(Message, frozen=True, kw_only=True, tag="troubles_reply"):
    """The open troubles as the notifier of one place knows them, those that wait first."""

    place: Name
    troubles: Annotated[list[OpenTrouble], expendable()]


class ChannelTestReply(Message, frozen=True, kw_only=True, tag="channel_test_reply"):
    """What became of a test message."""

    place: Name
    accepted: bool
    answer: Reason = ""
    """What the receiver said, or why it was not reached."""
