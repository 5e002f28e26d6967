"""Brings a service back to its own place's nats-server after it has fallen back to another.

Otherwise the loss of that other place would cut the service off until its pings time out, just
when it is needed for the failover. The own server must first pass a message to the other one: a
server that runs without its routes would cut the service off for good.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable

import nats.errors

from holdfast.bus.connection import Connection
from holdfast.errors import HoldfastError

PROBE = "probe"
"""The subject in a service's inbox to which the service itself may publish."""
FIRST_PAUSE, LONGEST_PAUSE = 2.0, 30.0
PROBE_WITHIN = 2.0
_log = logging.getLogger("holdfast.bus")


async def prefer(bus: Connection, dial: Callable[[], Connection]) -> None:
    """Keep `bus` on its first server, until cancelled. `dial` makes another one like it."""
    connected = asyncio.Event()
    bus.on_connected.append(connected.set)
    while True:
        await connected.wait()
        connected.clear()
        pause = FIRST_PAUSE
        while _elsewhere(bus):
            await asyncio.sleep(pause)
            if await _reaches(dial, bus) and _elsewhere(bus):
                _log.info("returning to the nats-server of this place")
                await bus.client.move_to(bus.servers[0])
                break
            pause = min(2 * pause, LONGEST_PAUSE)


def _elsewhere(bus: Connection) -> bool:
    url = bus.client.connected_url
    return url is not None and url.geturl() != bus.servers[0]


async def _reaches(dial: Callable[[], Connection], bus: Connection) -> bool:
    """Whether a message that enters at the first server arrives over `bus`."""
    subject = f"{bus.inbox}.{PROBE}"
    try:
        async with contextlib.AsyncExitStack() as stack:
            probe = dial()
            probe.servers, probe.on_fault = bus.servers[:1], lambda _: None
            stack.push_async_callback(probe.close)
            heard = await bus.client.subscribe(subject, pending_msgs_limit=100)
            stack.push_async_callback(heard.unsubscribe)
            async with asyncio.timeout(PROBE_WITHIN):
                await probe.connect()
                while not heard.pending_msgs:  # the subscription takes a moment to get there
                    await probe.client.publish(subject)
                    await asyncio.sleep(PROBE_WITHIN / 10)
    except (OSError, nats.errors.Error, HoldfastError):
        return False
    return True
