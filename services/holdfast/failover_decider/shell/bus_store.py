"""The probe `bus-store`: whether this voter's nats-server keeps its replicas of the streams.

Services go on through another server when their own is gone, and the place keeps voting. But the
next loss would leave the streams without a majority, and no failover could be recorded.
"""

import asyncio
import logging
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from holdfast import clock
from holdfast.bus import damaged_store, jetstream
from holdfast.bus.streams import CALL_TIMEOUT, OWNERSHIP_STREAM, VOLUMES_STREAM
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.local.writable import unwritable
from holdfast.service import Runtime

TRIED_AFTER, TRIED_EVERY = 10.0, 300.0
"""Seconds without the server until its store is tried, and between two tries."""
MOST_LAG = 1000
_HEARD_WITHIN = 5_000_000_000
"""Nanoseconds, as JetStream reports them."""
_log = logging.getLogger("holdfast.decider")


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


def kept_by_others(cluster: Mapping[str, Any], place: str, voters: Collection[str]) -> bool:
    """Whether a majority follows the stream while that voter's server is not heard at all. Pure."""
    own = {one["name"]: one for one in cluster.get("replicas") or []}.get(place, {})
    heard = not own.get("offline") and 0 < own.get("active", 0) < _HEARD_WITHIN
    missing = [name for name in voters if lacks(cluster, name, voters)]
    return place in missing and not heard and 2 * len(missing) < len(voters)


class BusStore:
    """Of the voter at this place."""

    def __init__(self, runtime: Runtime) -> None:
        self._rt = runtime
        self._store: Path | None = None
        self._try_at = 0.0

    async def problem(self) -> str:
        """With its cure; empty while all is well. Raises BusError."""
        rt, voters = self._rt, self._rt.cluster.cluster.voters
        if unusable := await asyncio.to_thread(self._unusable):
            return f"the nats-server of {rt.place} cannot use its store: {unusable}"
        streams = []
        for name in (OWNERSHIP_STREAM, VOLUMES_STREAM, EVENT_STREAM):
            info = await jetstream.api(rt.bus, f"STREAM.INFO.{name}", {}, timeout=CALL_TIMEOUT)
            streams.append(info.get("cluster", {}))
        if all(kept_by_others(one, rt.place, voters) for one in streams):
            await self._replace_if_damaged()
        else:
            self._try_at = 0.0
        if not any(lacks(one, rt.place, voters) for one in streams):
            return ""
        return (
            f"the nats-server of {rt.place} does not keep the cluster's records, so the cluster "
            "can survive fewer further losses: see that server's log, and start it again"
        )

    def _unusable(self) -> str:
        """A running server notices neither of these before its next election."""
        for folder in (self._rt.secrets.parent / "bus", self._rt.home.state / "nats"):
            self._store = self._store or damaged_store.located(folder / "nats.conf")
        if self._store is None:
            return ""
        if not os.path.exists(members := self._store / damaged_store.MEMBERS):
            return f"{self._store} was emptied: `systemctl restart holdfast-bus` refills it"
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
