"""Finds the cluster and a key for it, and sends the requests that only read.

The operator's key is used if it is here. On a place without it, root has the key of that place's
decider, which may send these requests too.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import msgspec

from holdfast.applied.cluster_file import recall
from holdfast.applied.signed import unpack
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import connection
from holdfast.client.connection import CONNECT_TIMEOUT, Target, Which, state_folder
from holdfast.client.leader import LEADER_WITHIN
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.config.load import load, understood
from holdfast.errors import HoldfastError
from holdfast.keys.confirmation import OPERATOR
from holdfast.wire import Refused
from holdfast.wire.configurations import ConfigurationReply, ConfigurationRequest
from holdfast.wire.inspections import Inspection

DECIDER = "failover_decider"
ASK_WITHIN, PAUSE = 4.0, 0.3
"""Seconds. A leader is waited for longer than an election takes."""


@dataclass(frozen=True, kw_only=True)
class Access:
    """A cluster as this machine knows it."""

    cluster: ClusterFile
    secrets: Path
    user: str = OPERATOR
    place: str = ""
    """The place that this machine is, if any."""
    states: dict[str, Path]
    """The state folders of the places that are on this machine."""

    def last_known(self) -> ClusterFile:
        """What a decider here used last, which may be newer than the file."""
        kept = (recall(state / DECIDER) for state in self.states.values())
        return next(filter(None, kept), self.cluster)


def find(which: Which) -> Access:
    """Raises HoldfastError."""
    here = connection.this_place()
    named = which.state or which.secrets or which.config or os.environ.get("HOLDFAST_HOME")
    try:
        target = which.find()
    except HoldfastError:  # no folder of `holdfast init`, or a mistake in the place's own file
        if named or not here:
            raise
    else:
        if named or not here or os.access(target.secrets / OPERATOR, os.R_OK):
            return _as_operator(target, state_folder(which.state), here)
    place, state = here["PLACE"], Path(here["STATE"])
    if not os.access(Path(here["SECRETS"], f"{DECIDER}.nk"), os.R_OK):
        cure = "run this as root, or give the folder of `holdfast init` with --state"
        raise HoldfastError("this user may read no key", place=here["SECRETS"], cure=cure)
    return Access(
        cluster=recall(state / DECIDER) or load(here["CONFIG"]),
        secrets=Path(here["SECRETS"]),
        user=f"{DECIDER}@{place}",
        place=place,
        states={place: state},
    )


def _as_operator(target: Target, home: Path, here: dict[str, str]) -> Access:
    def is_of_cluster(state: Path) -> bool:
        kept = recall(state / DECIDER)
        return kept is not None and kept.cluster.name == target.cluster.cluster.name

    of_up = {name: home / "places" / name for name in target.cluster.places()}
    states = {name: state for name, state in of_up.items() if is_of_cluster(state)}
    place = here["PLACE"] if here and not states and is_of_cluster(Path(here["STATE"])) else ""
    states |= {place: Path(here["STATE"])} if place else {}
    return Access(cluster=target.cluster, secrets=target.secrets, place=place, states=states)


@dataclass(frozen=True)
class Asker:
    """A connection to the bus."""

    bus: Bus

    async def ask[T: msgspec.Struct](
        self, request: Inspection, reply: type[T], timeout: float
    ) -> T | Refused | None:
        """None: no answer within `timeout` seconds."""
        subject = subjects.admin("inspect")
        try:
            found: T | Refused = await self.bus.request(
                subject, request, reply | Refused, timeout=timeout
            )
        except BusError:
            return None
        return found

    async def insist[T: msgspec.Struct](
        self, request: Inspection, reply: type[T], within: float
    ) -> T | None:
        """Asks again for up to `within` seconds."""
        deadline = monotonic() + within
        while not isinstance(found := await self.ask(request, reply, ASK_WITHIN), reply):
            if monotonic() >= deadline:
                return None
            await asyncio.sleep(PAUSE)
        return found

    async def configurations(self, *, earlier: bool = False) -> list[ClusterFile]:
        """The one in use, then the earlier ones; none if no leader answers."""
        now = await self.insist(ConfigurationRequest(), ConfigurationReply, LEADER_WITHIN)
        if now is None:
            return []
        numbers = [one.number for one in now.history if earlier and one.number != now.number]
        asked = [ConfigurationRequest(number=one) for one in numbers]
        older = await asyncio.gather(*(self.insist(one, ConfigurationReply, 0) for one in asked))
        found = [understood(unpack(now.packed), "the configuration in use").cluster]
        for reply in filter(None, older):
            with contextlib.suppress(HoldfastError):
                found.append(understood(unpack(reply.packed), "").cluster)
        return found


@contextlib.asynccontextmanager
async def connected(access: Access) -> AsyncIterator[Asker | HoldfastError]:
    """The bus, or why it cannot be reached: that is a finding, and no reason to stop."""
    keys = access.secrets if access.user != OPERATOR else None
    try:
        bus = await connection.connect(
            access.cluster, access.secrets, access.user, timeout=CONNECT_TIMEOUT, keys=keys
        )
    except connection.Unreachable as error:
        yield error
        return
    try:
        yield Asker(bus)
    finally:
        await bus.close()
