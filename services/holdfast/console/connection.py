"""The console's own connection to the bus, with a deadline."""

import asyncio
import os
from datetime import UTC, datetime
from pathlib import Path

from holdfast.bus.bus import Bus
from holdfast.bus.certificates import CURE, ending, expired
from holdfast.bus.credentials import bus_of
from holdfast.config.model import ClusterFile
from holdfast.console.here import CLUSTER_FILE
from holdfast.errors import HoldfastError


class Unreachable(HoldfastError):
    """No nats-server of the cluster let us in."""


async def connect(cluster: ClusterFile, secrets: Path, user: str, *, timeout: float) -> Bus:
    """Connected as `operator`, `reader` or `<service>@<place>`; `secrets` is init's folder.

    `timeout` in seconds. Raises Unreachable.
    """
    service, _, place = user.partition("@")
    folder = place or service
    bus = bus_of(cluster, folder, service, secrets / folder)
    try:
        async with asyncio.timeout(timeout):
            await bus.connect()
    except TimeoutError as error:
        await bus.close()
        _say_if_expired(bus, secrets / folder, error)
        raise Unreachable(
            f"no nats-server accepted `{user}` within {timeout:.0f} s",
            place=", ".join(bus.servers),
            cure=_cure(secrets),
        ) from error
    return bus


def _cure(secrets: Path) -> str:
    """`holdfast up` runs a cluster on one machine, and leaves a note beside the keys it made."""
    if os.access(secrets.parent / CLUSTER_FILE, os.F_OK):
        return "is the cluster running (`holdfast up`), and do these keys belong to it?"
    return (
        "are these hosts up and reachable from here, and do these keys belong to the cluster? "
        "On a host, see `systemctl status holdfast-bus`, or `docker compose ps`"
    )


def _say_if_expired(bus: Bus, keys: Path, error: TimeoutError) -> None:
    """Certificates that have run out keep everybody off the bus. Raises Unreachable."""
    now = datetime.now(UTC)
    ended = ending(keys, now, within=0)
    if ended:
        raise Unreachable(ended[0].words(now), place=str(keys), cure=CURE) from error
    if expired(bus.last_error):
        raise Unreachable(
            "the certificate of its nats-server has expired",
            place=", ".join(bus.servers),
            cure=CURE,
        ) from error
