"""Tells a cluster that is starting from one that is in trouble, without asking a decider."""

import asyncio
import contextlib
from datetime import datetime

import msgspec
import nats.errors
from nats.aio.msg import Msg

from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.decoding import decode
from holdfast.bus.errors import StoreRefused
from holdfast.config.model import ClusterFile
from holdfast.wire import MonitorPulse, Pulse

STARTING = "the cluster is starting"
STARTS_WITHIN = 90.0
"""Seconds after which a cluster that is not healthy no longer counts as starting."""
LISTEN_FOR = 1.5
"""Three heartbeats of the slowest profile."""
ASK_TIMEOUT = 1.0
_NO_STREAM = 10059
_PULSES = msgspec.json.Decoder(Pulse)


async def is_starting(bus: Bus, cluster: ClusterFile) -> bool:
    """Whether all nodes that are heard have just booted; if none is, whether the bus has."""
    uptimes = await _uptimes(bus, len(cluster.nodes))
    if uptimes and None not in uptimes:
        return all(map(_just_booted, uptimes))
    call = f"STREAM.INFO.{subjects.EVENT_STREAM}"
    try:
        record = await jetstream.api(bus, call, {}, timeout=ASK_TIMEOUT)
    except BusError as error:
        # The first leader creates the record.
        return isinstance(error, StoreRefused) and error.code == _NO_STREAM
    # The loss of a server also gives the record a new leader, but then other nodes are heard.
    since = record.get("cluster", {}).get("leader_since")
    if uptimes or not since:
        return False
    led = datetime.fromisoformat(record["ts"]) - datetime.fromisoformat(since)  # by one clock
    return _just_booted(abs(led.total_seconds()))


def _just_booted(uptime: float | None) -> bool:
    return uptime is not None and uptime < STARTS_WITHIN


async def _uptimes(bus: Bus, nodes: int) -> list[float | None]:
    """Of each node whose monitor is heard; None if the monitor does not say."""
    heard: dict[str, float | None] = {}
    enough = asyncio.Event()

    async def hear(message: Msg) -> None:
        pulse = decode(message.data, _PULSES)
        if isinstance(pulse, MonitorPulse) and pulse.service == "monitor":
            heard[pulse.node] = pulse.uptime
            if len(heard) >= nodes or not _just_booted(pulse.uptime):
                enough.set()

    with contextlib.suppress(nats.errors.Error):
        listening = await bus.client.subscribe(subjects.PULSES, cb=hear)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(enough.wait(), LISTEN_FOR)
        await listening.unsubscribe()
    return list(heard.values())
