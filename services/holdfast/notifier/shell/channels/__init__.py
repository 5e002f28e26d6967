"""Moved to `holdfast.channels`."""

import os
from pathlib import Path

from holdfast.channels.base import Channel, SendFailed
from holdfast.channels.section import ChannelSection

__all__ = ["Channel", "SendFailed", "open_channel"]


def open_channel(settings: ChannelSection) -> Channel:
    """The channel of a `[notifications.channels.<name>]` section."""
    return settings.open(Path(os.environ.get("HOLDFAST_SECRETS", "")))  # type: ignore[return-value]
