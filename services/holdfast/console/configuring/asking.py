"""The configuration that the cluster uses, as its leader tells it."""

import asyncio

import msgspec

from holdfast.applied.signed import unpack
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.config.load import understood
from holdfast.console.connection import Unreachable
from holdfast.console.patience import PAUSE
from holdfast.errors import HoldfastError
from holdfast.wire import Refused
from holdfast.wire.configurations import (
    Applied,
    AppliedReply,
    ApplyRequest,
    ConfigurationReply,
    ConfigurationRequest,
)

ASK_TIMEOUT = 10.0
"""Seconds; storing one may have to wait for an election of the store."""
TELL_TIMEOUT = 4.0
KNOWN_WITHIN = 20.0
"""Seconds; longer than an election of the deciders takes, in which nobody answers."""
ASKED_FOR = "the cluster's configuration"


class Known(msgspec.Struct, frozen=True, kw_only=True):
    """One configuration. `number` 0: nobody applied it, it is the file of the leader's place."""

    number: int
    digest: str
    text: bytes
    latest: int
    history: list[Applied]
    stopped: list[str] = []

    @property
    def name(self) -> str:
        """For people."""
        return f"configuration {self.number}" if self.number else "the places' own cluster file"

    def cluster(self) -> ClusterFile:
        """What it says. Raises ConfigError."""
        return understood(self.text, self.name).cluster


async def known(bus: Bus, number: int = 0) -> Known:
    """The one in use, or the one of that number. Raises HoldfastError."""
    reply = await _told(bus, ConfigurationRequest(number=number))
    if isinstance(reply, Refused):
        cure = "see `holdfast config history`"
        raise HoldfastError(reply.reason, place=ASKED_FOR, cure=cure)
    return Known(
        number=reply.number,
        digest=reply.digest,
        text=unpack(reply.packed),
        latest=reply.latest,
        history=reply.history,
        stopped=reply.stopped,
    )


async def _told(bus: Bus, request: ConfigurationRequest) -> ConfigurationReply | Refused:
    """Asked again while nobody answers: it changes nothing. Raises Unreachable."""
    deadline, subject = monotonic() + KNOWN_WITHIN, subjects.admin("decider")
    while True:
        try:
            reply: ConfigurationReply | Refused = await bus.request(
                subject, request, ConfigurationReply | Refused, timeout=TELL_TIMEOUT
            )
        except BusError as error:
            if monotonic() >= deadline:
                raise _unanswered(error) from error
            await asyncio.sleep(PAUSE)
        else:
            return reply


async def newest(bus: Bus, own: ClusterFile, applied: int) -> ClusterFile:
    """The cluster file in use. `own` is the one of this machine, which may be older; `applied` the
    number of the configuration that the leader uses. Raises HoldfastError."""
    return (await known(bus)).cluster() if applied else own


async def apply(bus: Bus, request: ApplyRequest) -> AppliedReply | Refused:
    """What the leader says to a new one. Raises Unreachable."""
    deadline = monotonic() + KNOWN_WITHIN
    while True:
        try:
            reply: AppliedReply | Refused = await bus.request(
                subjects.admin("decider"), request, AppliedReply | Refused, timeout=ASK_TIMEOUT
            )
        except BusError as error:
            raise _unanswered(error) from error
        if not (isinstance(reply, Refused) and reply.transient and monotonic() < deadline):
            return reply
        await asyncio.sleep(PAUSE)


def _unanswered(error: BusError) -> Unreachable:
    return Unreachable(
        f"no decider answered: {error.problem}",
        place=error.place,
        cure="check `holdfast status` for a leader of this version, and `holdfast config history` "
        "before you retry",
    )
