"""Moved to `holdfast.channels.base`."""

from holdfast.channels.base import Channel, NoticeChannel, SendFailed

__all__ = ["Channel", "NoticeChannel", "SendFailed"]
