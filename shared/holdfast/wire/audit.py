"""What `holdfast audit` asks of one place's notifier, on `ha.admin.audit-<place>`."""

from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import Name, Reason, WallTime
from holdfast.events.signatures import Key, Signature
from holdfast.wire.message import Change, Message

MOST_LOSSES = 16
"""Losses or ends in one request, so that the record can keep its signed body."""
Nonce = Annotated[str, Meta(max_length=64)]


class Head(msgspec.Struct, frozen=True, kw_only=True):
    """The last event of a chain at some time. Its hash stands for every event before it."""

    source: str
    sequence: int
    hash: str
    event: str
    time: str


class HeadsRequest(Message, frozen=True, kw_only=True, tag="heads"):
    """Asks for the heads that the place remembers. The nonce keeps an old reply from counting."""

    nonce: Nonce


class Heads(Message, frozen=True, kw_only=True, tag="heads_reply"):
    """What one place remembers of the record, signed by its notifier."""

    source: Annotated[str, Meta(max_length=200)]
    time: WallTime
    nonce: Nonce
    whole: bool
    """False: the stream had dropped its oldest events."""
    heads: list[Head]
    key: Key = ""
    signature: Signature = ""


class LossRequest(Change, frozen=True, kw_only=True, tag="acknowledge_loss"):
    """Acknowledges findings of the audit. Recording this request is all that happens."""

    places: Annotated[list[Name], Meta(max_length=64)]
    reason: Reason
    losses: Annotated[list[str], Meta(max_length=MOST_LOSSES)] = []
    """The `loss` of each finding."""
    ends: Annotated[list[Head], Meta(max_length=MOST_LOSSES)] = []
    """Of what is left of the chains. The audit demands them from now on, so no loss can grow."""


class CommandRequest(Change, frozen=True, kw_only=True, tag="command"):
    """A notifier records a command that worked beside the bus, or its reason, and does no more.

    Recovery takes this request for a step of `holdfast.wire.file_sync`.
    """

    command: Annotated[str, Meta(max_length=100, pattern="^(replace$|rescue$|rebuild$|holdfast )")]
    arguments: Annotated[dict[Name, Reason], Meta(max_length=8)]


class LossRecorded(Message, frozen=True, kw_only=True, tag="loss_recorded"):
    """The acknowledgement is in the record."""
