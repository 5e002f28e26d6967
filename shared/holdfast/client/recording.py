"""Puts a command into the event log that no request of its own describes."""

import contextlib
import getpass
import os

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import heads
from holdfast.client.connection import Which, connected
from holdfast.client.terminal import warn
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.wire import Refused
from holdfast.wire.audit import CommandRequest, LossRecorded


def login() -> str:
    """Who types, as far as this machine knows."""
    return (os.environ.get("SUDO_USER") or getpass.getuser())[:80]


async def record(bus: Bus, cluster: ClusterFile, command: str, **about: str) -> None:
    """Have a notifier write the command to the event log. Raises HoldfastError."""
    arguments = {name: text[:400] for name, text in about.items()}
    request = CommandRequest(operator=login(), command=command[:100], arguments=arguments)
    for place in reversed(cluster.cluster.voters):
        with contextlib.suppress(BusError):
            reply = await bus.request(
                subjects.audit(place), request, LossRecorded | Refused, timeout=heads.TIMEOUT
            )
            if isinstance(reply, LossRecorded) or reply.transient:
                return
    cure = "see `holdfast status`, correct that, and run this command again"
    raise HoldfastError("is done, but no notifier has recorded it", place=command, cure=cure)


async def record_reason(which: Which, command: str, reason: str) -> None:
    """Record why a command was given. It has had its effect, so a failure is only a warning."""
    try:
        where = which.find()
        async with connected(where) as bus:
            # The prefix keeps the entry from passing for the request of the same name.
            await record(bus, where.cluster, f"holdfast {command}", reason=reason)
    except HoldfastError as error:
        warn(f"warning: the reason is not in the event log: {error.place}: {error.problem}")
