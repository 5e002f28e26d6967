"""The health of one nats-server, read from its monitoring port.

Its answers count as heartbeats, because it sends none. A server that met a full disk is restarted
once there is room: a stream that could not write, or JetStream as a whole, stays out of service
until then (seen with nats-server 2.15.1, which says so only in /healthz).
"""

import asyncio
import shutil
from collections.abc import Callable
from pathlib import Path

import orjson

from holdfast.clock import monotonic
from holdfast.config.examination import monitor_host
from holdfast.config.model import Node, Witness
from holdfast.http_client import Address, Answer, NoAnswer, exchange
from holdfast.local import ticks

TIMEOUT = 2.0
ASK_EVERY = 2.0
POLL_INTERVAL = 5.0
AT_MOST_EVERY = 60.0
DISABLED = "JetStream not enabled"
ROOM = 64 * 1024 * 1024
"""Bytes that must be free: less would be used up before the others have been caught up with."""


async def healthy(place: Node | Witness) -> bool:
    """Whether it answers /healthz with 200: in the cluster, its JetStream up to date."""
    return await complaint(place) == ""


async def complaint(place: Node | Witness) -> str:
    """What /healthz says is wrong; "" if nothing is. No answer is a complaint, too."""
    try:
        answer = await _get(place, "/healthz")
    except (OSError, NoAnswer) as error:
        return f"no answer: {str(error) or type(error).__name__}"
    if answer.status == 200:
        return ""
    try:
        return str(orjson.loads(answer.body)["error"])
    except ValueError, TypeError, KeyError:
        return f"HTTP status {answer.status}"


async def answers(place: Node | Witness) -> bool:
    """Whether it says anything at all, whatever its JetStream waits for."""
    try:
        await _get(place, "/")
    except OSError, NoAnswer:
        return False
    return True


async def _get(place: Node | Witness, path: str) -> Answer:
    """Raises NoAnswer and OSError, also TimeoutError."""
    host, port = monitor_host(place.address), place.bus.monitor_port
    to = Address(host.strip("[]"), port, tls=False, named=f"{host}:{port}", target=path)
    async with asyncio.timeout(TIMEOUT):
        return await exchange(to, "GET", {}, until=None)


def needs_restart(complaint: str, *, was_well: bool, free: int, since_last: float) -> bool:
    """Whether a restart helps and has not just been tried. `free` bytes, `since_last` seconds.

    `was_well`: since it was started; before, JetStream is not enabled because it is still reading.
    """
    spoiled = "write error" in complaint or (was_well and DISABLED in complaint)
    return spoiled and free >= ROOM and since_last >= AT_MOST_EVERY


async def report_heartbeats(place: Node | Witness, heard: Callable[[], None]) -> None:
    """Say each time that one server answers, until cancelled."""
    while True:
        if await answers(place):
            heard()
        await asyncio.sleep(ticks.until(ASK_EVERY))


async def restart_after_full_disk(
    place: Node | Witness, store: Path, pid: Callable[[], int], restart: Callable[[str], None]
) -> None:
    """Look after one server until cancelled; `restart` is given the reason."""
    last, well = -AT_MOST_EVERY, 0
    while True:
        await asyncio.sleep(ticks.until(POLL_INTERVAL))
        asked = pid()
        problem = await complaint(place)
        if not problem:
            well = asked
            continue
        try:
            free = shutil.disk_usage(store).free
        except OSError:
            continue  # not there: its start makes it, or says why it cannot
        was_well = asked == well
        if needs_restart(problem, was_well=was_well, free=free, since_last=monotonic() - last):
            last = monotonic()
            restart(problem)
