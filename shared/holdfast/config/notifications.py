"""`[notifications]` of the cluster file."""

from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import Name
from holdfast.kinds.section import KindSection
from holdfast.sections import Positive, Section


class LogChannel(KindSection, frozen=True, kw_only=True, tag="log"):
    """Appends one JSON line per notification to a file; `-` is standard output."""

    path: str = "-"


class WebhookChannel(KindSection, frozen=True, kw_only=True, tag="webhook"):
    """POSTs the CloudEvent to a URL."""

    url: Annotated[str, Meta(pattern=r"^https?://", max_length=400)]
    deadline: Positive = 5.0
    attempts: Annotated[int, Meta(ge=1, le=20)] | None = None


Channel = LogChannel | WebhookChannel


class Notifications(Section, frozen=True, kw_only=True):
    """`[notifications]`: which events go where. Without `events`, the notable ones are sent."""

    channels: Annotated[dict[Name, Channel], Meta(max_length=16)] = {}
    events: Annotated[list[Name], Meta(max_length=64)] = []


MEANINGS: dict[str, dict[str, str]] = {
    "Notifications": {
        "channels": "by name; each event goes to all of them",
        "events": "names of [events](events.md)",
    },
    "LogChannel": {"path": "a file, or `-`"},
    "WebhookChannel": {
        "url": "never written to a log or an event, because it may hold a secret; a user and "
        "password in it are sent as `Authorization`",
        "deadline": "time limit for one attempt",
        "attempts": "attempts before it is dropped (`notification_failed`); without it the "
        "notification is retried for a day",
    },
}
