"""The probe `bus-store`: whether this voter's nats-server keeps its replicas of the streams.

Services go on through another server when their own is gone, and the place keeps voting. But the
next loss would leave the streams without a majority, and no failover could be recorded.
"""

import asyncio
import contextlib
import logging
import os
from pathlib import Path

from holdfast import checks, clock
from holdfast.bus import damaged_store, replicas
from holdfast.bus.errors import BusError
from holdfast.bus.replicas import kept_by_others, lacks
from holdfast.bus.subjects import OWNERSHIP_BUCKET, VOLUMES_BUCKET
from holdfast.bus.watch import replica_is_damaged
from holdfast.codes import Code, Coded
from holdfast.config.light_witness import LightWitness
from holdfast.kinds.section import TcpCheck
from holdfast.local.writable import unwritable
from holdfast.service import Runtime

TRIED_AFTER, TRIED_EVERY = 10.0, 300.0
"""Seconds without the server until its store is tried, and between two tries."""
READ_EVERY, READ_IN_DOUBT = 300.0, 15.0
"""Seconds between two readings of the records. A reading costs each voter some synced writes."""
_BUCKETS = (OWNERSHIP_BUCKET, VOLUMES_BUCKET)
_log = logging.getLogger("holdfast.decider")


class BusStore:
    """Of the voter at this place."""

    def __init__(self, runtime: Runtime) -> None:
        self._rt = runtime
        self._store: Path | None = None
        self._try_at = 0.0
        self._read_at = clock.monotonic() + READ_IN_DOUBT
        self._damaged: dict[str, bool] = {}

    async def problem(self) -> str:
        """What is wrong with the store, with its cure; empty if nothing is. Raises BusError."""
        rt, voters = self._rt, self._rt.cluster.cluster.voters
        if unusable := await asyncio.to_thread(self._unusable):
            problem = f"the nats-server of {rt.place} cannot use its store: {unusable}"
            return Coded(problem, Code.STORE_FAILS)
        try:
            streams = await replicas.reports(rt.bus)
        except BusError:
            if missing := await self._missing_server():
                return missing
            raise
        leaderless = not all(stream.get("leader") for stream in streams)
        if leaderless and (missing := await self._missing_server()):
            return missing
        if all(kept_by_others(one, rt.place, voters) for one in streams):
            await self._replace_if_damaged()
        else:
            self._try_at = 0.0
        if any(lacks(one, rt.place, voters) for one in streams):
            return Coded(
                f"the nats-server of {rt.place} does not keep the cluster's records, so the "
                "cluster can survive fewer further losses: see that server's log, and start it "
                "again",
                Code.STORE_FAILS,
            )
        if await self._has_damaged_record():
            return Coded(
                f"the nats-server of {rt.place} has a damaged record, so the cluster can survive "
                f"fewer further losses: check that disk, and run `holdfast replace {rt.place}`",
                Code.RECORD_DAMAGED,
            )
        return ""

    async def _missing_server(self) -> str:
        """Say so if this place's server does not listen. Without a leader, no stream tells that."""
        name = self._rt.place
        place = self._rt.cluster.places()[name]
        result = await checks.run(TcpCheck(host=place.address, port=place.bus.client_port))
        if result.ok or result.unknown or result.slow:
            return ""
        problem = f"the nats-server of {name} does not run: see its log, and start it again"
        return Coded(problem, Code.STORE_FAILS)

    async def _has_damaged_record(self) -> bool:
        """Whether the last reading has found one. The server itself never looks for such damage."""
        if clock.monotonic() >= self._read_at:
            sound = 0
            for bucket in _BUCKETS:
                with contextlib.suppress(BusError):
                    found = await replica_is_damaged(self._rt.bus, bucket, self._rt.place)
                    if found is not None:
                        self._damaged[bucket] = found
                        sound += not found
            pause = READ_EVERY if sound == len(_BUCKETS) else READ_IN_DOUBT
            self._read_at = clock.monotonic() + pause
        return any(self._damaged.values())

    def _unusable(self) -> str:
        """A running server notices neither of these before its next election."""
        for folder in (self._rt.secrets.parent / "bus", self._rt.home.state / "nats"):
            self._store = self._store or damaged_store.located(folder / "nats.conf")
        if self._store is None:
            return ""
        if not os.path.exists(members := self._store / damaged_store.MEMBERS):
            light = LightWitness.of(self._rt.cluster, self._rt.place)
            restart = light.restart_command if light else "systemctl restart holdfast-bus"
            return f"{self._store} was emptied: `{restart}` refills it"
        return (why := unwritable(members)) and f"{why}, and restart that server"

    async def _replace_if_damaged(self) -> None:
        now, store = clock.monotonic(), self._store
        self._try_at = self._try_at or now + TRIED_AFTER
        if store is None or now < self._try_at:
            return
        self._try_at = now + TRIED_EVERY
        try:
            damaged = await asyncio.to_thread(damaged_store.is_damaged, store)
            if damaged and (aside := await asyncio.to_thread(damaged_store.set_aside, store)):
                _log.error("the bus's store was damaged, and is now %s: check that disk", aside)
        except OSError as error:
            _log.warning("it is not known whether the bus's store is damaged: %s", error)
