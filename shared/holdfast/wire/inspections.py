"""The requests of `holdfast doctor` and `holdfast report`, on `ha.admin.inspect`.

None of them changes anything, so a place may send them with the key of its decider.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.events.fields import Name
from holdfast.local.facts import Facts
from holdfast.local.knocks import Attempt
from holdfast.wire.configurations import ConfigurationRequest
from holdfast.wire.message import Message
from holdfast.wire.requests import StatusRequest, TryRequest

PIECE_BYTES = 45 * 1024
"""Base64 makes a piece a third longer."""
MOST_EXCERPT_BYTES = 24 << 20
MOST_ATTEMPTS, MOST_CURE = 100, 700


class PortsQuestion(msgspec.Struct, frozen=True):
    """A step in the search for closed ports.

    The place is to `knock` as the attempts' source, to `watch` while it has their sources knock, or
    to tell the `cure` for their ports in its firewall.
    """

    step: Literal["knock", "watch", "cure"]
    attempts: Annotated[list[Attempt], Meta(max_length=MOST_ATTEMPTS)]


class PortsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The attempts that were made, or the cure."""

    attempts: Annotated[list[Attempt], Meta(max_length=MOST_ATTEMPTS)] = []
    cure: Annotated[str, Meta(max_length=MOST_CURE)] = ""


class ClockRequest(Message, frozen=True, kw_only=True, tag="clock"):
    """The wall time of a place; its decider replies at once, unless it is asked about ports."""

    place: Name
    ports: PortsQuestion | None = None
    """Asks about ports instead."""


class ClockReply(Message, frozen=True, kw_only=True, tag="clock_reply"):
    """Seconds since 1970."""

    now: float
    ports: PortsAnswer | None = None


class FactsRequest(Message, frozen=True, kw_only=True, tag="facts"):
    """The facts about the machine of a place."""

    place: Name


class DeviceProblem(msgspec.Struct, frozen=True, kw_only=True):
    """What `config check` on a place would say of a fence device."""

    key: str
    problem: str
    cure: str


class FactsReply(Message, frozen=True, kw_only=True, tag="facts_reply"):
    """What the place found."""

    facts: Facts
    devices: list[DeviceProblem] = []


class ExcerptRequest(Message, frozen=True, kw_only=True, tag="excerpt"):
    """A piece of the archive with a place's logs and inputs, without secrets."""

    place: Name
    report: Annotated[str, Meta(max_length=36)]
    """An id. The first request with a new one has the archive made."""
    size: Annotated[int, Meta(ge=1 << 20, le=MOST_EXCERPT_BYTES)]
    """The most bytes of the archive."""
    offset: Annotated[int, Meta(ge=0)] = 0


class ExcerptReply(Message, frozen=True, kw_only=True, tag="excerpt_reply"):
    """`total`: the size of the archive."""

    piece: Annotated[bytes, Meta(max_length=PIECE_BYTES)]
    total: int


PlaceInspection = ClockRequest | FactsRequest | ExcerptRequest
Inspection = PlaceInspection | StatusRequest | TryRequest | ConfigurationRequest
