"""`holdfast switchover --at` and `--cancel`: the cluster keeps the time, not this command."""

from datetime import datetime, timedelta

from holdfast.bus.bus import Bus
from holdfast.console import times
from holdfast.console.ask import ask_patiently, status_where
from holdfast.errors import HoldfastError
from holdfast.parsing.times import coming
from holdfast.wire import Refused, ScheduledStatus, ScheduleRequest, StatusReply

FURTHEST = timedelta(days=31)


def when(text: str, now: datetime) -> float:
    """The Unix time that `--at` means. Raises HoldfastError."""
    found = coming(text, now)
    if found is not None and now < found <= now + FURTHEST:
        return found.timestamp()
    raise HoldfastError(
        "not a time" if found is None else f"not within the next {FURTHEST.days} days",
        place=f"--at {text}",
        cure='write 02:00, "sunday 02:00", "2026-01-31 02:00 UTC" or "in 2h"',
    )


def described(one: ScheduledStatus) -> str:
    """For people, in local time."""
    who = ": ".join(filter(None, [one.operator, one.reason]))
    but = f"; it could not move now: {one.obstacle}" if one.obstacle else ""
    where = one.target or "another node"
    return f"group {one.group} moves to {where} at {times.told(one.at)} ({who}){but}"


async def store(bus: Bus, request: ScheduleRequest, timeout: float) -> tuple[str | None, str]:
    """Ask, and wait until it is stored: its incident (None if it is not), and a sentence."""
    reply = await ask_patiently(bus, request, timeout)
    if isinstance(reply, Refused):
        return None, f"refused: {reply.reason}"
    wanted = [] if request.at is None else [reply.incident]

    def of_group(status: StatusReply) -> list[ScheduledStatus]:
        return [one for one in status.scheduled if one.group == request.group]

    def stored(status: StatusReply) -> bool:
        return [one.incident for one in of_group(status)] == wanted

    status = await status_where(bus, stored, timeout)
    if status is None:
        return None, f"not seen to be stored within {timeout:.0f} s: see `holdfast status`"
    if request.at is None:
        return reply.incident, f"the switchover of {request.group} is cancelled"
    return reply.incident, described(of_group(status)[0])
