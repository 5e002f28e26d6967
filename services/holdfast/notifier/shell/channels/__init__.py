"""The notification channels, one file each. A new channel is added to `open_channel`."""

from holdfast.config.notifications import LogChannel, WebhookChannel
from holdfast.notifier.shell.channels.base import Channel, SendFailed
from holdfast.notifier.shell.channels.log import Log
from holdfast.notifier.shell.channels.webhook import Webhook

__all__ = ["Channel", "SendFailed", "open_channel"]


def open_channel(settings: LogChannel | WebhookChannel) -> Channel:
    """The channel of a `[notifications.channels.<name>]` section."""
    match settings:
        case LogChannel():
            return Log(settings)
        case WebhookChannel():
            return Webhook(settings)
