"""The notifier's messages to people, and a person's acknowledgement."""

from typing import Annotated, Literal

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import EventId, Name, Reason, WallTime
from holdfast.events.registry import EventData, event
from holdfast.events.signatures import RequestProof

Key = Annotated[
    EventId, Meta(description="the same for one trouble; `holdfast ack` and `holdfast why` take it")
]

MAX_COVERED = 128


@event("notice_issued")
class NoticeIssued(EventData, frozen=True, kw_only=True):
    """A notifier has written a message for the channels that people read."""

    notice: Annotated[
        str, Meta(max_length=36, description="the message's id; a second event with it is not sent")
    ]
    key: Key
    stage: Annotated[
        Literal["opened", "waiting", "ended", "single"],
        Meta(description="`waiting`: a person is needed; `single`: nothing follows"),
    ]
    severity: Literal["info", "warning", "critical"]
    title: Reason
    lines: Annotated[list[Reason], Meta(max_length=32)] = []
    advice: Annotated[str, Meta(max_length=300, description="the command to type next")] = ""
    link: Annotated[str, Meta(max_length=1000, description="the address of the trace")] = ""
    covers: Annotated[
        list[Annotated[str, Meta(max_length=300)]],
        Meta(
            max_length=MAX_COVERED, description="names of the faults and commands that it tells of"
        ),
    ] = []
    not_to: Annotated[
        list[Name], Meta(max_length=16, description="the failing channels that it is about")
    ] = []
    direct: Annotated[
        bool, Meta(description="sent without the record, which this notifier could not read")
    ] = False


@event("notification_partly_sent")
class NotificationPartlySent(EventData, frozen=True, kw_only=True):
    """A message has reached some recipients of a channel, but not all.

    `notification_sent` or `notification_failed` follows when none waits for it any more.
    """

    channel: Name
    about: EventId
    recipients: Annotated[
        list[Annotated[str, Meta(max_length=254)]],
        Meta(max_length=50, description="those that this attempt reached"),
    ]


@event("incident_acknowledged")
class IncidentAcknowledged(EventData, frozen=True, kw_only=True):
    """A person works on a trouble, so nobody is reminded of it for a while."""

    key: Key
    operator: Annotated[str, Meta(max_length=100)]
    reason: Reason
    until: Annotated[WallTime, Meta(description="when the reminders resume")]
    proof: RequestProof | UnsetType = UNSET
