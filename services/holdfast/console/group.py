"""`holdfast switchover`, `stop`, `start`: an operator's word about a group, to its end."""

import getpass
from datetime import UTC, datetime
from typing import Literal

import msgspec
from rich.console import Console
from rich.markup import escape

from holdfast.bus.bus import Bus
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.console import scheduling
from holdfast.console.accepting import accepted
from holdfast.console.ask import ask, status_where
from holdfast.console.configuring.asking import newest
from holdfast.console.course import Course, waiting
from holdfast.console.times import Patience
from holdfast.console.verdict import kills
from holdfast.console.whereabouts import HERE, Which
from holdfast.console.why_asked import Why
from holdfast.errors import HoldfastError
from holdfast.wire import Begun, GroupRequest, GroupStatus, Refused, ScheduleRequest, StatusReply

UNDER_WAY_WITHIN = 5.0


async def switchover(
    group: str,
    /,
    *,
    to: str | None = None,
    at: str | None = None,
    cancel: bool = False,
    reason: Why = "",
    timeout: Patience = 120.0,
    json: bool = False,
    which: Which = HERE,
) -> int:
    """Stop a group cleanly and start it on another node. If that fails, it moves back.

    Before anything is stopped, both nodes are asked whether it can succeed.

    Exit code 0: it runs on the new node; 1: refused, rolled back, not finished in time, or a host
    was switched off because it did not stop there. With --at or --cancel, 0 means that the request
    is stored.

    Parameters
    ----------
    group
        The group to move.
    to
        The node to move it to: default the best other one.
    at
        Schedule it for this local time: 02:00, "sunday 02:00", "in 2h".
    cancel
        Cancel the switchover that --at has scheduled.
    reason
        Why, for the record: `status`, `why` and `events --group` show it.
    timeout
        How long to wait for the result: seconds, or a duration such as 2m.
    json
        Print the outcome as JSON: done, incident, phase, owner and reason.
    """
    if at is None and not cancel:
        request = _request("switchover", group, to, reason)
        return await _carry_out(await which.connect(), request, timeout, json=json)
    if cancel and (at is not None or to is not None):
        cure = "give it alone; a new --at replaces the earlier one by itself"
        raise HoldfastError("it takes no time and no node", place="--cancel", cure=cure)
    due = None if at is None else scheduling.when(at, datetime.now(UTC))
    later = ScheduleRequest(
        group=group, at=due, target=to, operator=getpass.getuser(), reason=reason
    )
    return await _schedule(await which.connect(), later, timeout, json=json)


async def _schedule(bus: Bus, request: ScheduleRequest, timeout: float, *, json: bool) -> int:
    try:
        incident, said = await scheduling.store(bus, request, timeout)
    finally:
        await bus.close()
    outcome = Outcome(done=incident is not None, incident=incident, reason=said)
    Console(highlight=False).out(msgspec.json.encode(outcome).decode() if json else said)
    return 0 if outcome.done else 1


async def stop(
    group: str,
    /,
    *,
    reason: Why = "",
    timeout: Patience = 120.0,
    json: bool = False,
    which: Which = HERE,
) -> int:
    """Stop a group and keep it stopped, whatever happens, until `holdfast start`.

    A group that is held stays down from then on. A stop that has failed is tried once more.

    Exit code 0: it is stopped; 1: refused, failed or not finished in time, so it may still be
    running.

    Parameters
    ----------
    group
        The group to stop.
    reason
        Why, for the record: `status`, `why` and `events --group` show it.
    timeout
        How long to wait for the result: seconds, or a duration such as 2m.
    json
        Print the outcome as JSON: done, incident, phase, owner and reason.
    """
    request = _request("stop", group, None, reason)
    return await _carry_out(await which.connect(), request, timeout, json=json)


async def start(
    group: str,
    /,
    *,
    on: str | None = None,
    accept_loss: bool = False,
    reason: Why = "",
    timeout: Patience = 120.0,
    json: bool = False,
    which: Which = HERE,
) -> int:
    """Start a group that is held, has failed, or was stopped by an operator.

    Exit code 0: it runs; 1: refused or not finished in time.

    Parameters
    ----------
    group
        The group to start.
    on
        The node to start it on: default the best one.
    accept_loss
        With `--on`: start it even if that node's copies lack acknowledged writes. The loss is shown
        and recorded.
    reason
        Why, for the record: `status`, `why` and `events --group` show it.
    timeout
        How long to wait for the result: seconds, or a duration such as 2m.
    json
        Print the outcome as JSON: done, incident, phase, owner and reason.
    """
    request = _request("start", group, on, reason)
    bus = await which.connect()
    if accept_loss and not await accepted(bus, await _cluster(bus, which), group, on):
        await bus.close()
        return 1
    return await _carry_out(bus, request, timeout, json=json, itself=accept_loss)


async def _cluster(bus: Bus, which: Which) -> ClusterFile:
    """The cluster file in use, which may have groups that the one here lacks."""
    status = await status_where(bus, lambda _: True, UNDER_WAY_WITHIN)
    return await newest(bus, which.find().cluster, status.configuration if status else 0)


def _request(
    action: Literal["switchover", "stop", "start"], group: str, target: str | None, reason: str
) -> GroupRequest:
    who = getpass.getuser()
    return GroupRequest(action=action, group=group, target=target, operator=who, reason=reason)


async def _carry_out(
    bus: Bus, request: GroupRequest, timeout: float, *, json: bool, itself: bool = False
) -> int:
    """Ask, and follow the group until it is where the request wants it, or settles elsewhere."""
    try:
        outcome = await see_through(bus, request, timeout, quiet=json, itself=itself)
    finally:
        await bus.close()
    console = Console(highlight=False)
    if json:
        console.out(msgspec.json.encode(outcome).decode())
    elif not outcome.phase:
        console.print(f"[bold red]{escape(outcome.reason)}[/]")
    else:
        where = f"on {outcome.owner}" if outcome.owner else ""
        colour = "green" if outcome.done else "bold red"
        said = f"[{colour}]{request.group} is {outcome.phase} {where}[/]"
        console.print(f"{said} {escape(outcome.reason)}")
    return 0 if outcome.done else 1


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """How a request ended. Without a phase: it was refused, or its end was not seen."""

    done: bool
    incident: str | None = None
    phase: str = ""
    owner: str | None = None
    reason: str = ""


async def see_through(
    bus: Bus, request: GroupRequest, timeout: float, *, quiet: bool, itself: bool
) -> Outcome:
    """Ask, and follow the group to its end.

    `itself`: a refusal is none if the group is on its way already, as a held one may be.
    """
    reply = await ask(bus, request)
    if isinstance(reply, Refused):
        if not (itself and await _under_way(bus, request)):
            return Outcome(done=False, reason=f"refused: {reply.reason}")
        reply = Begun(incident="", target=request.target)
    elif not quiet:
        Console(highlight=False).print(f"[dim]incident {reply.incident}[/]")

    def of(status: StatusReply) -> GroupStatus | None:
        return next((found for found in status.groups if found.group == request.group), None)

    course = Course(request.group)
    waits = ""

    def settled(status: StatusReply) -> bool:
        nonlocal waits
        said = course.see(status, monotonic())
        if said and not quiet:
            Console(highlight=False).print(f"[dim]{escape(said)}[/]")
        waits = said or waits
        found = of(status)
        return found is not None and not waiting(found)

    status = await status_where(bus, settled, timeout)
    end = of(status) if status else None
    if status is None or end is None:
        late = f"not finished within {timeout:.0f} s and still under way; see `holdfast status`"
        reason = "; ".join(filter(None, [late, waits]))
        return Outcome(done=False, incident=reply.incident, reason=reason)
    outcome = ended(request, reply, end)
    if lost := course.switched_off(status):
        told = "; ".join(filter(None, [lost, outcome.reason]))
        return msgspec.structs.replace(outcome, done=False, reason=told)
    return outcome


def ended(request: GroupRequest, reply: Begun, end: GroupStatus) -> Outcome:
    """What became of a request, when its group has come to rest."""
    # Held with an owner: it could not be stopped there, and may run still.
    wanted = ("held", None) if request.action == "stop" else ("active", reply.target)
    kept = (end.phase, end.owner) == wanted
    reasons = [end.reason if kept else _undone(reply, end), *kills(end, incident=reply.incident)]
    return Outcome(
        done=kept,
        incident=reply.incident,
        phase=end.phase,
        owner=end.owner,
        reason="; ".join(filter(None, reasons)),
    )


def _undone(reply: Begun, end: GroupStatus) -> str:
    """Of a group that is not as it was asked for: why, or where that is told; and what to do."""
    if end.phase == "held" and end.owner is not None and "fence confirm" not in end.reason:
        cure = f"it may run: switch {end.owner} off, then `holdfast fence confirm {end.owner}`"
        return "; ".join(filter(None, [end.reason, cure]))
    if end.reason or end.phase != "active":
        return end.reason
    undone = f"it did not start on {reply.target}" if reply.target else "it was cancelled"
    return f"{undone}; see `holdfast why {reply.incident}`"


async def _under_way(bus: Bus, request: GroupRequest) -> bool:
    """Whether the group starts, or runs, where it is wanted."""

    def there(status: StatusReply) -> bool:
        return any(
            (one.group, one.owner) == (request.group, request.target)
            and one.phase in ("starting", "active")
            for one in status.groups
        )

    return await status_where(bus, there, UNDER_WAY_WITHIN) is not None
