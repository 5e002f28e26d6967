"""Requests about configurations: the leader's current and earlier ones, and what places loaded."""

import asyncio
from collections.abc import Iterable

import msgspec

from holdfast.applied.signed import NotApplicable, digest, unpack
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import Unreachable, asking_subject
from holdfast.client.leader import read_status
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.config.load import understood
from holdfast.errors import HoldfastError
from holdfast.keys.operators import Operators
from holdfast.keys.service_keys import KeyList
from holdfast.wire import Refused
from holdfast.wire.configurations import (
    Applied,
    AppliedReply,
    ApplyRequest,
    Configuration,
    ConfigurationReply,
    ConfigurationRequest,
    PlaceReply,
    PlaceRequest,
)

APPLY_TIMEOUT = 10.0
"""Seconds; storing one may have to wait for an election of the store."""
FETCH_TIMEOUT = 4.0
ANSWERED_WITHIN = 20.0
"""Seconds; longer than an election of the deciders takes, in which nobody answers."""
PAUSE = 0.5
ASKED_FOR = "the cluster's configuration"
PLACE_TIMEOUT = 3.0
LOADED_WITHIN = 15.0
CHECK_TIMEOUT = 15.0
"""Seconds; a check runs each fence agent once."""


class Revision(msgspec.Struct, frozen=True, kw_only=True):
    """One configuration. `number` 0: nobody applied it, it is the file of the leader's place."""

    number: int
    digest: str
    text: bytes
    latest: int
    history: list[Applied]
    stopped: list[str] = []
    signed: Configuration | None = None
    operators: int = 0
    """The serial number of the decider's list of operators."""
    doubt: str = "has not been verified"
    """Why the text may be neither signed nor installed; see `holdfast.console.config.verified`."""

    @property
    def name(self) -> str:
        """For people."""
        return f"configuration {self.number}" if self.number else "the places' own cluster file"

    @property
    def previous(self) -> int | None:
        """The number of the last configuration before this one that has another text.

        The removal of an operator signs the same text anew, which is no change to show or undo.
        """
        below = self.number or self.latest + 1
        earlier = (one for one in self.history if one.number < below)
        return next((one.number for one in earlier if one.digest != self.digest), None)

    def cluster(self) -> ClusterFile:
        """What it says. Raises ConfigError."""
        return understood(self.text, self.name).cluster


async def fetch(bus: Bus, number: int = 0) -> Revision:
    """The one in use, or the one of that number, on the word of whichever decider answers first.

    As good as a status, and no better. Raises HoldfastError.
    """
    reply = await _request(bus, ConfigurationRequest(number=number))
    if isinstance(reply, Refused):
        cure = "see `holdfast config history`"
        raise HoldfastError(reply.reason, place=ASKED_FOR, cure=cure)
    text = unpack(reply.packed)
    return Revision(
        number=reply.number,
        digest=digest(text),
        text=text,
        latest=reply.latest,
        history=reply.history,
        stopped=reply.stopped,
        signed=reply.signed and msgspec.structs.replace(reply.signed, packed=reply.packed),
        operators=reply.operators,
    )


async def fetch_operators(bus: Bus) -> Operators | None:
    """A decider's list of operators, not verified; None: it sent none. Raises Unreachable."""
    return await _fetch_list(bus, ConfigurationRequest(operators=True), Operators)


async def fetch_service_keys(bus: Bus) -> KeyList | None:
    """Return a decider's unverified list of the services' keys, if any. Raises Unreachable."""
    return await _fetch_list(bus, ConfigurationRequest(service_keys=True), KeyList)


async def _fetch_list[T](bus: Bus, request: ConfigurationRequest, kind: type[T]) -> T | None:
    reply = await _request(bus, request)
    if isinstance(reply, Refused):
        return None
    try:
        return msgspec.json.decode(unpack(reply.packed), type=kind)
    except NotApplicable, msgspec.DecodeError:
        return None


async def _request(bus: Bus, request: ConfigurationRequest) -> ConfigurationReply | Refused:
    """Asked again while nobody can answer yet: it changes nothing. Raises Unreachable."""
    deadline, subject = monotonic() + ANSWERED_WITHIN, asking_subject(bus)
    while True:
        try:
            reply: ConfigurationReply | Refused = await bus.request(
                subject, request, ConfigurationReply | Refused, timeout=FETCH_TIMEOUT
            )
        except BusError as error:
            if monotonic() >= deadline:
                raise _unanswered(error) from error
        else:
            if not (isinstance(reply, Refused) and reply.transient and monotonic() < deadline):
                return reply
        await asyncio.sleep(PAUSE)


async def newest(bus: Bus, own: ClusterFile, applied: int) -> ClusterFile:
    """The cluster file in use. `own` is the one of this machine, which may be older; `applied` the
    number of the configuration that the leader uses. Raises HoldfastError."""
    return (await fetch(bus)).cluster() if applied else own


async def apply(bus: Bus, request: ApplyRequest) -> AppliedReply | Refused:
    """What the leader says to a new one. Raises Unreachable."""
    deadline = monotonic() + ANSWERED_WITHIN
    while True:
        await read_status(bus)  # waits for a leader: the request is not repeated after silence
        try:
            reply: AppliedReply | Refused = await bus.request(
                subjects.admin("decider"), request, AppliedReply | Refused, timeout=APPLY_TIMEOUT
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


async def ask_place(bus: Bus, request: PlaceRequest) -> PlaceReply | None:
    """None: the place is down, or its version does not know the request."""
    timeout = CHECK_TIMEOUT if request.check or request.install else PLACE_TIMEOUT
    try:
        return await bus.request(subjects.admin("decider"), request, PlaceReply, timeout=timeout)
    except BusError:
        return None


async def ask_places(
    bus: Bus, places: Iterable[str], check: Configuration | None = None
) -> dict[str, PlaceReply]:
    """The replies of the places that answer."""
    names = list(places)
    replies = await asyncio.gather(
        *(ask_place(bus, PlaceRequest(place=n, check=check)) for n in names)
    )
    return {name: reply for name, reply in zip(names, replies, strict=True) if reply is not None}


async def wait_loaded(bus: Bus, places: Iterable[str], service: str, number: int) -> None:
    """Wait, for a limited time, until a service has read a configuration wherever it answers."""
    deadline = monotonic() + LOADED_WITHIN
    while monotonic() < deadline:
        replies = await ask_places(bus, places)
        loaded = {name: reply.services.get(service) for name, reply in replies.items()}
        places = [name for name, one in loaded.items() if one and one.number < number]
        if not places:
            return
        await asyncio.sleep(PAUSE)
