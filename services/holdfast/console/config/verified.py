"""Verifies the configurations that deciders send, before the console signs or installs one.

Any place can answer a request. So a text counts only if an operator has signed it, or if this
operator has had it in a file; and it counts as the one in use only if no newer one is known.
"""

import asyncio
import contextlib
from pathlib import Path

import msgspec

from holdfast.applied.signed import NotApplicable, authentic, without_text
from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.configurations import Revision
from holdfast.client.connection import Target, Which, connected
from holdfast.config.comparison import same
from holdfast.console.config import copies
from holdfast.console.provision.credentials import seed_file
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.events import MalformedEvent, decode_envelope
from holdfast.events.registry import EventData, decode_data
from holdfast.events.system import ConfigurationApplied
from holdfast.history.feed import replay
from holdfast.keys import operators, signed_list
from holdfast.keys.confirmation import OPERATOR
from holdfast.keys.operators import SHARED, Operator, Operators
from holdfast.structs import replace
from holdfast.wire.configurations import Applied, Configuration

MEMORY = "verified.json"
NEWEST_WITHIN = 5.0
"""Seconds for reading the record. A cluster whose record is unavailable must remain usable."""
CURE = (
    "compare `holdfast config show --unverified` with your own file, then apply the one that you "
    "want: `holdfast config apply FILE`. If nobody made that change, find out which place answered"
)


class Unverified(HoldfastError):
    """A decider sent a cluster file that no operator is known to have written."""


class Memory(msgspec.Struct, frozen=True, kw_only=True):
    """What this console has verified: the newest configuration, and a list of operators."""

    number: int = 0
    digest: str = ""
    operators: Operators = Operators()


def recall(secrets: Path) -> Memory:
    """The memory of a folder; empty if it has none."""
    try:
        return msgspec.json.decode((secrets / MEMORY).read_bytes(), type=Memory)
    except OSError, msgspec.DecodeError:
        return Memory()


def _keep(secrets: Path, memory: Memory) -> None:
    with contextlib.suppress(HoldfastError):  # a read-only folder has only the record to go by
        write(secrets / MEMORY, msgspec.json.encode(memory))


def note_applied(secrets: Path, configuration: Configuration) -> None:
    """Remember a configuration of the cluster, so that no older one passes for the current one."""
    if configuration.number > (memory := recall(secrets)).number:
        _keep(secrets, replace(memory, number=configuration.number, digest=configuration.digest))


def known_operators(secrets: Path) -> Operators:
    """The newest list that this console has, else its own key alone. Raises HoldfastError."""
    learned = recall(secrets).operators
    if any((secrets / name).exists() for name in (operators.FILE, operators.REGISTER)):
        listed = operators.read(secrets)
    else:
        own = signed_list.public_key(seed_file(secrets, OPERATOR))
        listed = Operators(operators=[Operator(name=SHARED, key=own)])
    return learned if learned.serial > listed.serial else listed


async def current_operators(bus: Bus, secrets: Path) -> Operators:
    """The same, after asking a decider for a newer one. Raises HoldfastError."""
    known, offered = known_operators(secrets), await configurations.fetch_operators(bus)
    own = signed_list.public_key(seed_file(secrets, OPERATOR))
    if offered is None or not signed_list.supersedes(offered, known, own):
        return known
    _keep(secrets, replace(recall(secrets), operators=offered))
    return offered


def trusted(found: Revision) -> Revision:
    """The revision, if there is no doubt about it. Raises Unverified."""
    if found.doubt:
        raise Unverified(found.doubt, place=f"{found.name}, as a decider sent it", cure=CURE)
    return found


async def fetch(bus: Bus, where: Target, number: int = 0) -> Revision:
    """The configuration in use, or the one of that number, verified. Raises HoldfastError."""
    return trusted(await Verifier(bus, where).examine(number))


class Verifier:
    """For one command. Every method raises HoldfastError."""

    def __init__(self, bus: Bus, where: Target) -> None:
        self._bus, self._where, self._secrets = bus, where, where.secrets
        self.operators = known_operators(where.secrets)
        self.newest = 0
        """The number of the last configuration known, once the one in use has been examined."""

    async def examine(self, number: int = 0) -> Revision:
        """The configuration in use, or the one of that number, with `doubt` set or empty."""
        if number:
            found = await self._authenticated(await configurations.fetch(self._bus, number))
            if found.number != number:
                return replace(found, doubt=f"is not configuration {number}, which was asked for")
            return found
        # In this order, a configuration that is applied meanwhile raises no doubt.
        newest, digest = await self._newest()
        self.newest = newest
        found = await self._authenticated(await configurations.fetch(self._bus))
        if found.signed is not None and not found.doubt:
            note_applied(self._secrets, found.signed)
        if not found.doubt and found.digest != digest:
            found = replace(found, doubt=await self._outdated(found, newest))
        return replace(found, latest=max(found.latest, newest))

    async def remembered(self, now: Revision) -> list[Revision]:
        """Each configuration in the history of `now`, examined, the newest first."""
        return [await self.examine(one.number) for one in now.history if one.number]

    def entry(self, found: Revision, stated: Applied) -> Applied:
        """Its line in the history: what was signed, if that is known, not what was `stated`."""
        if found.signed is None or found.doubt:
            return stated
        name = self.operators.name_for(found.signed.key, found.signed.operator)
        return replace(without_text(found.signed), operator=name)

    async def _authenticated(self, found: Revision) -> Revision:
        if found.operators > self.operators.serial:
            self.operators = await current_operators(self._bus, self._secrets)
        if found.signed is not None:
            return replace(found, doubt=self._objection(found, found.signed))
        doubt = "has no operator's signature, and differs from your own cluster file"
        return replace(found, doubt="" if self._is_own(found) else doubt)

    def _objection(self, found: Revision, signed: Configuration) -> str:
        if (signed.cluster, signed.number) != (self._where.cluster.cluster.name, found.number):
            return f"was signed as configuration {signed.number} of {signed.cluster}"
        try:
            authentic(signed, self.operators)
        except NotApplicable as error:
            return error.problem
        return ""

    def _is_own(self, found: Revision) -> bool:
        if found.digest in (copies.seen(self._secrets) or ()):
            return True
        try:
            return same(found.cluster(), self._where.cluster)
        except HoldfastError:
            return False

    async def _outdated(self, found: Revision, newest: int) -> str:
        """Why a text that is not that of the `newest` known configuration cannot be in use."""
        if not newest or (found.signed is not None and found.number > newest):
            return ""
        if not found.number:  # places' own files give the layout, but never groups or channels
            with contextlib.suppress(HoldfastError):
                if _live(trusted(await self.examine(newest))) == _live(found):
                    return ""
        return f"is said to be in use, but configuration {newest} was applied, and has another text"

    async def _newest(self) -> tuple[int, str]:
        """Number and digest of the last configuration that this console or the record knows."""
        memory = recall(self._secrets)
        recorded = await self._recorded("configuration_applied", NEWEST_WITHIN)
        found = [(e.number, e.digest) for e in recorded if isinstance(e, ConfigurationApplied)]
        return max([(memory.number, memory.digest), *found], key=lambda one: one[0])

    async def _recorded(self, name: str, within: float) -> list[EventData | None]:
        """The events of one type, as far as they can be read in time."""
        found = []
        with contextlib.suppress(TimeoutError, HoldfastError):
            async with asyncio.timeout(within):
                async for raw in replay(self._bus, subject=subjects.event(name)):
                    with contextlib.suppress(MalformedEvent):
                        found.append(decode_data(decode_envelope(raw, place=name)))
        return found


def _live(found: Revision) -> object:
    cluster = found.cluster()
    return {name: one.resources for name, one in cluster.groups.items()}, cluster.notifications


async def fetch_revision(
    which: Which, number: int, *, unverified: bool = False
) -> configurations.Revision:
    """The verified configuration of that number; 0: the one in use. Raises HoldfastError."""
    where = which.find()
    async with connected(where) as bus:
        found = await Verifier(bus, where).examine(number)
    return found if unverified else trusted(found)
