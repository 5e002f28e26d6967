"""What happens to Holdfast itself, to its messages, and what operators ask of it."""

from typing import Annotated

from msgspec import UNSET, Meta, UnsetType

from holdfast.codes import SentCode
from holdfast.events.fields import EventId, Name, Reason, ServiceName
from holdfast.events.registry import EventData, event
from holdfast.events.signatures import RequestProof


@event("service_started")
class ServiceStarted(EventData, frozen=True, kw_only=True):
    """A Holdfast service has started."""

    service: ServiceName
    place: Name
    version: Annotated[str, Meta(max_length=40)]
    pid: Annotated[int, Meta(ge=1)]
    config_problem: Annotated[
        Reason,
        Meta(description="why it runs with an earlier cluster file; empty: it does not"),
    ] = ""


@event("service_stopped")
class ServiceStopped(EventData, frozen=True, kw_only=True):
    """A Holdfast service is stopping cleanly. The workloads keep running."""

    service: ServiceName
    place: Name
    reason: Reason
    code: SentCode = UNSET


@event("message_rejected")
class MessageRejected(EventData, frozen=True, kw_only=True):
    """An invalid message was ignored. Reported once per subject and kind, then only counted."""

    message_subject: Annotated[str, Meta(max_length=200)]
    kind: Annotated[
        str,
        Meta(
            max_length=40,
            description="what is wrong with it",
            extra_json_schema={
                "enum": [
                    "malformed",
                    "oversized",
                    "stale",
                    "unknown_version",
                    "forged",
                    "unhandled",
                ]
            },
        ),
    ]
    reason: Reason
    count: Annotated[int, Meta(ge=1, description="how many so far, this one included")]


@event("spool_set_aside")
class SpoolSetAside(EventData, frozen=True, kw_only=True):
    """A spool file did not verify and was renamed; what was readable before the damage is kept."""

    service: ServiceName
    place: Name
    file: Annotated[str, Meta(max_length=400)]
    reason: Reason
    events_kept: Annotated[int, Meta(ge=0)]
    deleted: Annotated[
        list[Annotated[str, Meta(max_length=400)]],
        Meta(max_length=16, description="files set aside earlier, now deleted to save space"),
    ] = []


@event("operator_request")
class OperatorRequest(EventData, frozen=True, kw_only=True):
    """An operator asked for something; like a health signal, the root of what follows."""

    operator: Annotated[str, Meta(max_length=100)]
    request: Annotated[str, Meta(max_length=100)]
    arguments: Annotated[dict[str, str], Meta(max_length=16)] = {}
    signed: Annotated[
        str, Meta(max_length=1000, description="the signed text, if a signature is required")
    ] = ""
    signature: Annotated[
        str, Meta(max_length=200, description="base64, by the nkey in the arguments")
    ] = ""
    proof: RequestProof | UnsetType = UNSET


Names = Annotated[list[Name], Meta(max_length=64)]


@event("configuration_applied")
class ConfigurationApplied(EventData, frozen=True, kw_only=True):
    """The cluster has a new configuration. Every place loads it while groups keep running."""

    number: Annotated[int, Meta(ge=1, description="rises with each configuration")]
    digest: Annotated[str, Meta(max_length=64, description="SHA-256 of its text")]
    operator: Annotated[str, Meta(max_length=100)]
    reason: Reason = ""
    added: Annotated[Names, Meta(description="groups")] = []
    changed: Annotated[Names, Meta(description="groups")] = []
    removed: Annotated[Names, Meta(description="groups")] = []


@event("configuration_refused")
class ConfigurationRefused(EventData, frozen=True, kw_only=True):
    """An operator's configuration was not applied; nothing changed."""

    operator: Annotated[str, Meta(max_length=100)]
    digest: Annotated[str, Meta(max_length=64, description="SHA-256 of its text")]
    reason: Reason


@event("notification_sent")
class NotificationSent(EventData, frozen=True, kw_only=True):
    """A notification was delivered to a channel."""

    channel: Name
    about: EventId
    attempts: Annotated[int, Meta(ge=1)]


@event("notification_failed")
class NotificationFailed(EventData, frozen=True, kw_only=True):
    """A notification was dropped: the channel refused it, or was unavailable for too long."""

    channel: Name
    about: EventId
    attempts: Annotated[int, Meta(ge=1)]
    reason: Reason


@event("channel_state")
class ChannelState(EventData, frozen=True, kw_only=True):
    """Whether a channel accepts notifications. Sent on each change and when a notifier starts.

    Undelivered notifications are queued, unless the channel refused them.
    """

    channel: Name
    works: bool
    reason: Reason = ""
    waiting: Annotated[int, Meta(ge=0, description="queued notifications")] = 0
