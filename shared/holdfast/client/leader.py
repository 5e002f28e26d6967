"""Requests to the leading decider, and waiting until its status shows their effect."""

import asyncio
import getpass
from collections.abc import Callable
from typing import Any

from nats.errors import NoRespondersError

from holdfast.bus import subjects
from holdfast.bus.bus import BadReply, Bus, BusError, BusTimeout, RequestFailed
from holdfast.client import presence
from holdfast.client.connection import Unreachable
from holdfast.client.findings import why_not_in_force
from holdfast.client.shared_status import shared_status
from holdfast.clock import monotonic
from holdfast.errors import HoldfastError
from holdfast.wire import (
    Begun,
    ClearRequest,
    FenceRequest,
    GroupRequest,
    LeadRequest,
    MaintenanceRequest,
    OverrideRequest,
    Refused,
    ScheduleRequest,
    StatusReply,
    StatusRequest,
)
from holdfast.wire.inspections import ClockReply, ClockRequest

ASK_TIMEOUT = 3.0
CHANGE_TIMEOUT = 10.0
"""Longer than a question's, because a change is not sent again."""
POLL = 0.3
FIRST_POLL = 0.02
ELECTED_WITHIN = 10.0
"""The slowest profile's leadership lease, an election, and a bus connection made anew."""
LEADER_WITHIN = 15.0
"""Seconds; longer than an election takes."""
TAKE_OVER_TIMEOUT = 15.0
STORED_WITHIN = 30.0


async def ask(
    bus: Bus, request: GroupRequest | ScheduleRequest | OverrideRequest | FenceRequest
) -> Begun | Refused:
    """What the leader says to a change. Raises Unreachable.

    A change is sent once, because a lost reply may hide its effect. So a leader is awaited first.
    """
    await await_leader(bus)
    try:
        reply: Begun | Refused = await bus.request(
            subjects.admin("decider"), request, Begun | Refused, timeout=CHANGE_TIMEOUT
        )
    except BusError as error:
        raise Unreachable(
            f"no decider answered: {error.problem}",
            place=error.place,
            cure="check `holdfast status` for a leader, and whether the request took effect, "
            "before you retry",
        ) from error
    return reply


async def await_leader(bus: Bus) -> None:
    """Return when a decider leads and has read the records. Raises Unreachable if none leads.

    A leader that does not get to read them is left to say so in its refusal.
    """
    if (await read_status(bus, brief=True)).loading:
        await status_where(bus, lambda status: not status.loading, TAKE_OVER_TIMEOUT, brief=True)


async def wall_time_of(bus: Bus, place: str, timeout: float) -> list[float]:
    """Ask a place's decider for its wall time. The list is empty if it does not answer."""
    request, subject = ClockRequest(place=place), subjects.admin("inspect")
    try:
        return [(await bus.request(subject, request, ClockReply, timeout=timeout)).now]
    except BusError:
        return []


async def ask_with_retries(
    bus: Bus, request: GroupRequest | ScheduleRequest | OverrideRequest, timeout: float
) -> Begun | Refused:
    """As `ask`, but a transient refusal is waited out for up to `timeout` s."""
    deadline = monotonic() + timeout
    while True:
        reply = await ask(bus, request)
        if not (isinstance(reply, Refused) and reply.transient and monotonic() < deadline):
            return reply
        await asyncio.sleep(POLL)


async def status_where(
    bus: Bus,
    wanted: Callable[[StatusReply], bool],
    timeout: float,
    advance: Callable[[StatusReply], object] = lambda _: None,
    *,
    brief: bool = False,
    certain: bool = False,
) -> StatusReply | None:
    """The leader's status as soon as it is as wanted; None if that takes more than `timeout` s.

    That time begins anew whenever the value of `advance` changes. `brief`: see `StatusRequest`.
    A caller that takes places for alive passes `certain`, and waits for `presence.certain` too.
    """
    began = monotonic()
    deadline, reached = began + timeout, None
    with shared_status(bus, brief=brief) as status:
        while monotonic() < deadline:
            asked = monotonic()
            try:
                reply = await status.read(ASK_TIMEOUT)
            except BusError:
                pass  # an election is under way
            else:
                known = not certain or presence.certain(bus, reply, asked, monotonic())
                if wanted(reply) and known:
                    return reply
                if (now := advance(reply)) != reached:
                    deadline, reached = monotonic() + timeout, now
            # The pause grows with the wait, so it adds little to a short one.
            await asyncio.sleep(min(POLL, FIRST_POLL + (monotonic() - began) / 4))
    return None


async def read_status(
    bus: Bus, wait: float = ELECTED_WITHIN, *, brief: bool = False
) -> StatusReply:
    """What the leading decider sees. Raises Unreachable.

    A change of leader is waited out: the last question is asked `wait` seconds from now at most.
    It also waits, for `wait` seconds at most, until the status is `presence.certain`.
    """
    began = asked = monotonic()
    status = await _any_status(bus, wait, brief=brief)
    deadline = monotonic() + wait
    while monotonic() < deadline and not presence.certain(bus, status, asked, monotonic()):
        await asyncio.sleep(min(POLL, FIRST_POLL + (monotonic() - began) / 8))
        asked = monotonic()
        status = await _any_status(bus, wait, brief=brief)
    return status


async def _any_status(bus: Bus, wait: float, *, brief: bool) -> StatusReply:
    deadline = monotonic() + wait
    while True:
        try:
            with shared_status(bus, brief=brief) as status:
                return await status.read(ASK_TIMEOUT)
        except BusError as error:
            if isinstance(error, RequestFailed):
                raise Unreachable(error.problem, place=error.place, cure=error.cure) from error
            # Every decider listens, so without a listener no election is under way.
            final = isinstance(error, BadReply) or isinstance(error.__cause__, NoRespondersError)
            if final or monotonic() + POLL >= deadline:
                raise Unreachable(
                    f"no decider answered: {_silence(error)}",
                    place=", ".join(bus.servers),
                    cure="without a leader nothing is decided: are most voters running and "
                    "connected? On a host, see `systemctl status holdfast@failover_decider`",
                ) from error
        await asyncio.sleep(POLL)


def _silence(error: BusError) -> str:
    if isinstance(error.__cause__, NoRespondersError):
        return "none is connected to the bus"
    return "none leads, or the bus is silent" if isinstance(error, BusTimeout) else error.problem


async def hand_over(bus: Bus, place: str, timeout: float = TAKE_OVER_TIMEOUT) -> bool:
    """Make that place lead. False if it has led before. Raises HoldfastError."""
    deadline, asked = monotonic() + timeout, False
    request = LeadRequest(place=place, operator=getpass.getuser())
    while monotonic() < deadline:
        leader = await _leader(bus)
        if leader == place:
            return asked
        if leader is not None:
            asked = True
            await _request_lead(bus, request)
    raise HoldfastError(
        f"it did not take the leadership within {timeout:.0f} s",
        place=place,
        cure="does its failover_decider run, and does it hear a majority of the voters?",
    )


async def _leader(bus: Bus) -> str | None:
    try:
        reply = await bus.request(
            subjects.admin("decider"), StatusRequest(), StatusReply, timeout=1.0
        )
    except BusError:
        return None  # an election is under way
    return reply.leader


async def _request_lead(bus: Bus, request: LeadRequest) -> None:
    try:
        reply = await bus.request(
            subjects.admin("decider"), request, StatusReply | Refused, timeout=ASK_TIMEOUT
        )
    except BusError as error:
        raise Unreachable(error.problem, place=error.place, cure=error.cure) from error
    if isinstance(reply, Refused) and not reply.transient:
        cure = "name a voter of the cluster, and use an operator's key"
        raise HoldfastError(reply.reason, place=request.place, cure=cure)


async def store_override(
    bus: Bus, request: MaintenanceRequest | ClearRequest, timeout: float = STORED_WITHIN
) -> dict[str, Any]:
    """Ask, and wait until it is stored, for only then it counts."""
    before = await read_status(bus, brief=True)
    reply = await ask_with_retries(bus, request, timeout)
    if isinstance(reply, Refused):
        known = has(before, request.scope, request.name)
        done = known and reply.needless
        reason = reply.reason if known else f"there is no {request.scope} {request.name}"
        return {"done": done, "changed": False, "incident": None, "reason": reason}
    begins = isinstance(request, MaintenanceRequest) and request.action == "on"
    network = isinstance(request, MaintenanceRequest) and request.network
    late = f"not stored within {timeout:.0f} s; check `holdfast maintenance list`"

    def shown(status: StatusReply) -> bool:
        nonlocal late
        if network:
            why = why_not_in_force(status, reply.incident)
            late = f"do not touch the network: {why}"
            return not why
        kind = "maintenance" if isinstance(request, MaintenanceRequest) else "quarantine"
        about = (kind, request.scope, request.name)
        found = [m.incident for m in status.marks if (m.kind, m.scope, m.name) == about]
        return reply.incident in found if begins else not found

    status = await status_where(bus, shown, timeout)
    return {
        "done": status is not None,
        "changed": not _only_renews(before, request) if status else None,
        "incident": reply.incident,
        "reason": "" if status else late,
    }


def has(status: StatusReply, scope: str, name: str) -> bool:
    """Whether that is the name of the cluster, or of one of its nodes or groups."""
    names = {"node": [n.node for n in status.nodes], "group": [g.group for g in status.groups]}
    return name in names.get(scope, [status.cluster])


def _only_renews(before: StatusReply, request: MaintenanceRequest | ClearRequest) -> bool:
    if not (isinstance(request, MaintenanceRequest) and request.action == "on"):
        return False
    marks = (one for one in before.marks if one.kind == "maintenance")
    wanted = (request.scope, request.name, request.reason, request.drain)
    return wanted in [(one.scope, one.name, one.reason, one.drained) for one in marks]
