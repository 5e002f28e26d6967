"""The probe `bus-store`: whether this voter's nats-server keeps its replicas of the streams.

Services go on through another server when their own is gone, and the place keeps voting. But the
next loss would leave the streams without a majority, and no failover could be recorded.
"""

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from typing import Any

from holdfast import clock
from holdfast.bus import jetstream
from holdfast.bus.bus import BusError
from holdfast.bus.streams import CALL_TIMEOUT, OWNERSHIP_STREAM, VOLUMES_STREAM
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.events.health import HealthSignal
from holdfast.outbox.spool import SpoolError
from holdfast.probes import ProbeName
from holdfast.service import Runtime

EVERY, WHILE_LACKING = 10.0, 1.0
LASTS = 15.0
"""Seconds that a server has for a restart."""
REPEATED_EVERY = 90.0
"""After an election the notifier ends each finding of a decider that is not repeated."""
MOST_LAG = 1000
_HEARD_WITHIN = 5_000_000_000
"""Nanoseconds, as JetStream reports them."""


def lacks(cluster: Mapping[str, Any], place: str, voters: Collection[str]) -> bool:
    """Whether a stream's leader misses the replica of that voter. Pure.

    False if the servers are not those of the voters. A busy stream's replica is seldom `current`.
    """
    others, leader = cluster.get("replicas") or [], cluster.get("leader")
    if leader == place or leader not in voters or len(others) + 1 < len(voters):
        return False
    own = next((one for one in others if one["name"] == place), None)
    if own is None or own.get("offline"):
        return True
    follows = 0 < own.get("active", 0) < _HEARD_WITHIN and own.get("lag", 0) < MOST_LAG
    return not (own.get("current") or follows)


class BusStore:
    """`problem` is empty while all is well."""

    def __init__(self, runtime: Runtime) -> None:
        self._rt, self.problem = runtime, ""

    async def run(self) -> None:
        """Until cancelled. While the bus does not answer, the last result stands."""
        since = reported = 0.0
        while True:
            await asyncio.sleep(WHILE_LACKING if since else EVERY)
            with contextlib.suppress(BusError, SpoolError):
                lacking, now = await self._lacking(), clock.monotonic()
                since = (since or now) if lacking else 0.0
                failed = lacking and now - since >= LASTS
                if failed != bool(self.problem) or (failed and now - reported >= REPEATED_EVERY):
                    reported = now
                    self._report(failed=failed)

    async def _lacking(self) -> bool:
        rt, voters = self._rt, self._rt.cluster.cluster.voters
        for name in (OWNERSHIP_STREAM, VOLUMES_STREAM, EVENT_STREAM) if rt.place in voters else ():
            info = await jetstream.api(rt.bus, f"STREAM.INFO.{name}", {}, timeout=CALL_TIMEOUT)
            if lacks(info.get("cluster", {}), rt.place, voters):
                return True
        return False

    def _report(self, *, failed: bool) -> None:
        place = self._rt.place
        problem = (
            f"the nats-server of {place} does not keep the cluster's records, so the cluster can "
            "survive fewer further losses: see that server's log, and start it again"
        )
        previous = Health.FAILED if self.problem else Health.OK
        self.problem = problem if failed else ""
        signal = HealthSignal(
            layer=Layer.STORAGE,
            node=place,
            observer=place,
            probe=ProbeName.BUS_STORE,
            state=Health.FAILED if failed else Health.OK,
            previous=previous,
            reason=self.problem or "its nats-server keeps the records again",
        )
        self._rt.emit(signal, entity=service_entity(place, self._rt.service))
