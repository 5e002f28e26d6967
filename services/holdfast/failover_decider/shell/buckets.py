"""Creates the buckets and streams, keeps them on the voters, and notices a lost bucket.

An empty bucket looks like that of a new cluster. If it replaced a lost one, every running group
would be started a second time. So each decider stores when each bucket was created, and the leader
never recreates one that is remembered. A place without that memory asks the others.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from holdfast.bus import readers, replicas
from holdfast.bus.bus import Bus, BusError, BusUnavailable
from holdfast.bus.members import leave_to_voters
from holdfast.bus.streams import BucketsLost, bucket_times, ensure_streams
from holdfast.failover_decider.shell import voter_store
from holdfast.failover_decider.shell.voter_store import VoterStoreError
from holdfast.lease import majority
from holdfast.rescue.mark import never_joined
from holdfast.service import Runtime
from holdfast.wire import Terms

FILE = "buckets.json"
POLL_AGAIN = 2.0
_decoder = msgspec.json.Decoder(dict[str, str])
_log = logging.getLogger("holdfast.decider")
AskOthers = Callable[[], Awaitable[list[Terms]]]
POLL_INTERVAL = 10.0


class BucketMemory:
    """When each bucket was made. An operator who deletes the file says that they may be made anew;
    so it is read each time."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / FILE

    @property
    def known(self) -> dict[str, str]:
        """By bucket; empty: nothing is remembered."""
        try:
            return _decoder.decode(self._path.read_bytes())
        except FileNotFoundError:
            return {}
        except (OSError, msgspec.DecodeError) as error:
            _log.error("%s is unreadable, asking the other deciders: %s", self._path, error)
            return {}

    def store(self, known: dict[str, str]) -> None:
        """Durable when it returns. Raises VoterStoreError."""
        if known and known != self.known:
            voter_store.write(self._path, known)


class Buckets:
    """The buckets of a cluster with that many `voters`.

    `others` asks the other deciders what they remember. `joined` counts the voters that can keep a
    replica, if those are not all.
    """

    def __init__(
        self,
        bus: Bus,
        memory: BucketMemory,
        others: AskOthers,
        voters: int,
        joined: Callable[[], int] | None = None,
    ) -> None:
        self._joined = joined or (lambda: voters)
        self._bus, self._memory, self._others, self._voters = bus, memory, others, voters

    async def ensure(self) -> None:
        """Make what is not there yet, as whoever leads. Raises BucketsLost, BusError,
        VoterStoreError."""
        known = await self._known()
        made = await ensure_streams(self._bus, self._joined(), known=known)
        self._memory.store(made)

    async def remember(self) -> None:
        """As whoever does not lead: returns once this place remembers them."""
        while not self._memory.known:
            await self._bus.ready.wait()
            try:
                known = await self._known()
                self._memory.store(known or await bucket_times(self._bus))
            except (BusError, voter_store.VoterStoreError) as error:
                _log.info("the buckets are not known yet: %s", error.problem)
            await asyncio.sleep(POLL_AGAIN)

    async def _known(self) -> dict[str, str]:
        known = self._memory.known
        if known:
            return known
        replies = await self._others()
        if len(replies) + 1 < majority(self._voters):
            raise BusUnavailable(
                "this place remembers no bucket, and too few other deciders have answered",
                place="the deciders",
                cure="bring them back: a majority must be heard",
            )
        for one in replies:
            known = {**one.buckets, **known}
        self._memory.store(known)
        return known


def joined_voters(runtime: Runtime) -> int:
    """How many voters can keep a replica. After a rebuild, some may still lack a machine."""
    return len({*runtime.cluster.cluster.voters} - {*never_joined(runtime.secrets)})


async def keep_to_voters(runtime: Runtime, buckets: Buckets, leads: Callable[[], bool]) -> None:
    """Move the streams while this place leads, until all voters keep them and nobody else does."""
    bus, voters = runtime.bus, len(runtime.cluster.cluster.voters)
    logged, settled, pause = "", False, POLL_INTERVAL
    while True:
        await asyncio.sleep(pause)
        if not leads():
            continue
        if joined_voters(runtime) < voters:
            pause = POLL_AGAIN  # `holdfast replace` waits for the new voter's replicas
            continue
        try:
            if await leave_to_voters(runtime.cluster, bus.servers, runtime.secrets):
                await buckets.ensure()
                await readers.ensure(bus, voters)
                if settled and await replicas.are_complete(bus, voters):
                    return
                settled = True  # once more: streams that are on their way keep their old settings
        except (BusError, BucketsLost, VoterStoreError) as error:
            if error.problem != logged:
                _log.warning("places without a vote may keep streams: %s", error)
            logged = error.problem
