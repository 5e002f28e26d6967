"""`[notifications]` of the cluster file. Each channel's keys are in `holdfast.channels`."""

from typing import TYPE_CHECKING, Annotated, Self, Union

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.channels import registry
from holdfast.channels.log import LogChannel
from holdfast.channels.section import ChannelSection
from holdfast.channels.webhook import WebhookChannel
from holdfast.events.fields import Name
from holdfast.sections import Positive, Section

__all__ = ["MEANINGS", "Channel", "LogChannel", "Notifications", "WebhookChannel"]

if TYPE_CHECKING:
    Channel = ChannelSection
else:
    Channel = Union[tuple(registry.sections().values())]  # noqa: UP007 (found, not written)


class Notifications(Section, frozen=True, kw_only=True):
    """`[notifications]`: which events go where. Without `events`, the notable ones are sent."""

    channels: Annotated[dict[Name, Channel], Meta(max_length=16)] = {}
    events: Annotated[list[Name], Meta(max_length=64)] = []
    remind_every: Positive | UnsetType = UNSET

    def without_secrets(self) -> Self:
        """The same with a placeholder for each secret."""
        channels = {name: one.without_secrets() for name, one in self.channels.items()}
        return msgspec.structs.replace(self, channels=channels)


MEANINGS: dict[str, dict[str, str]] = {
    "Notifications": {
        "channels": "by name; see [Channels](channels.md)",
        "events": "names of [events](events.md), for `webhook` and `log` channels",
        "remind_every": "how often people are [reminded](notifications.md#reminders) of what waits "
        "for them; default 30 minutes",
    },
    **registry.meanings(),
}
