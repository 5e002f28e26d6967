"""`holdfast node drain`, `node ready`: a host is emptied in order, and kept empty for a time."""

import getpass
from collections.abc import Mapping

import msgspec
from rich.console import Console
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client.arguments import Reason, Timeout, duration
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which
from holdfast.client.findings import kills
from holdfast.client.groups import request_and_wait, waiting
from holdfast.client.leader import status_where, store_override
from holdfast.console.commands.maintenance import LONGEST, For
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.wire import GroupRequest, GroupStatus, MaintenanceRequest, StatusReply

LEADER_WITHIN = 15.0
"""Seconds; longer than an election takes."""
MOST_STEPS = 200
"""A group is tried again when another one has left, for it may have been in its way."""


class Drained(msgspec.Struct, frozen=True, kw_only=True):
    """What became of the groups of a node: where each went, and why each other one did not."""

    node: str
    empty: bool
    incident: str | None
    moved: dict[str, str] = {}
    left: dict[str, str] = {}
    problem: str = ""
    """Why nothing was done."""
    killed: list[str] = []
    """A sentence for each group whose stop had to kill."""


async def drain(
    node: str,
    /,
    *,
    lasts: For = "2h",
    reason: Reason = "",
    timeout: Timeout = 120.0,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Switch a host's groups over to other nodes, and keep it empty.

    Its groups are moved one after the other, as by `switchover`: both nodes are asked before
    anything is stopped. A group that cannot move is listed, keeps running and stays protected.
    `holdfast node ready` ends the drain. If the command is interrupted, run it again.

    Exit code 0: the host is empty; 1: a group is left there, or is now down.

    Parameters
    ----------
    node
        The host to empty.
    lasts
        How long to keep groups off it: 90s, 30m, 2h, 1d or "1 h 30 min", at most 31 days.
    reason
        Why; shown by `holdfast status` and on the record.
    timeout
        How long to wait for each group: seconds, or a duration such as 2m.
    json
        Print the outcome as JSON: node, empty, incident, moved (by group, where to), left (by
        group, why), killed (stops that had to kill) and problem (why nothing was done).
    """
    seconds, why = duration(lasts, "--for", LONGEST), reason or "it is drained"
    bus = await which.connect()
    console = Console(highlight=False, soft_wrap=True)
    try:
        _known(await _status(bus), node)
        request = MaintenanceRequest(
            action="on",
            scope=Scope.NODE,
            name=node,
            seconds=seconds,
            drain=True,
            reason=why,
            operator=getpass.getuser(),
        )
        kept = await store_override(bus, request)
        if kept["done"]:
            drained = await _emptied(bus, node, why, timeout, kept["incident"], quiet=json)
        else:
            drained = Drained(node=node, empty=False, incident=None, problem=kept["reason"])
    finally:
        await bus.close()
    if json:
        console.out(msgspec.json.encode(drained).decode())
    else:
        _show(drained, lasts, console)
    return 0 if drained.empty else 1


async def ready(node: str, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Let groups run on a host again, after `node drain` or a maintenance of it.

    They return by their failback policy, or by `holdfast switchover`.
    Exit code 0: it is ready; 1: refused, or not stored in time.

    Parameters
    ----------
    node
        The host.
    json
        Print the outcome as JSON: done, incident and reason.
    """
    bus = await which.connect()
    try:
        status = await _status(bus)
        _known(status, node)
        marks = {one.kind for one in status.marks if (one.scope, one.name) == (Scope.NODE, node)}
        outcome = {"done": True, "incident": None, "reason": ""}
        if "maintenance" in marks:
            who = getpass.getuser()
            request = MaintenanceRequest(action="off", scope=Scope.NODE, name=node, operator=who)
            outcome = await store_override(bus, request)
    finally:
        await bus.close()
    console = Console(highlight=False, soft_wrap=True)
    if json:
        console.out(msgspec.json.encode(outcome).decode())
    elif not outcome["done"]:
        console.print(Text(f"not done: {outcome['reason']}", "bold red"))
    else:
        console.print(Text(f"groups may run on {node} again", "green"))
        if "quarantine" in marks:
            console.print(f"it is still in quarantine: `holdfast node clear {node}` ends that")
    return 0 if outcome["done"] else 1


async def _emptied(
    bus: Bus, node: str, reason: str, timeout: float, incident: str, *, quiet: bool
) -> Drained:
    """Move what runs there, one group after the other."""
    tried: dict[str, frozenset[str]] = {}
    why: dict[str, str] = {}
    """What was said of each that was asked to leave."""

    def at_rest(status: StatusReply) -> bool:
        return not any(waiting(one) for one in groups_on(status, node))

    for _ in range(MOST_STEPS):
        status = await status_where(bus, at_rest, timeout)
        group = next_group(status, node, tried) if status is not None else None
        if status is None or group is None:
            break
        present = frozenset(one.group for one in groups_on(status, node))
        tried[group.group] = present
        why = dict.fromkeys(present, "") | why
        if group.phase != "active":
            why[group.group] = group.reason or f"it is {group.phase}"
            continue
        if not quiet:
            Console(highlight=False).print(Text(f"{group.group} is to leave {node}"))
        who = getpass.getuser()
        wanted = GroupRequest(action="switchover", group=group.group, operator=who, reason=reason)
        try:
            outcome = await request_and_wait(bus, wanted, timeout, quiet=quiet, itself=False)
        except Unreachable:
            del tried[group.group]  # an election: look at it again, and ask again
            continue
        why[group.group] = outcome.reason

    def arrived(status: StatusReply) -> bool:
        return not any(waiting(one) for one in status.groups if one.group in why)

    # One that follows another group leaves by itself, and may be on its way still.
    last = await status_where(bus, arrived, timeout)
    return outcome_of(last or await _status(bus), node, incident, why)


def groups_on(status: StatusReply, node: str) -> list[GroupStatus]:
    """The groups that run on a node, or may."""
    return [one for one in status.groups if one.owner == node]


def next_group(
    status: StatusReply, node: str, tried: Mapping[str, frozenset[str]]
) -> GroupStatus | None:
    """The next group to be moved; None: there is none that could be. Pure.

    `tried`: who was there when a group was asked to leave. If one of them has left since, it may
    have been in the way, and the group is asked again.
    """
    present = groups_on(status, node)
    names = frozenset(one.group for one in present)
    fresh = [one for one in present if one.group not in tried]
    again = [one for one in present if one.group in tried and tried[one.group] - names]
    return next(iter([*fresh, *again]), None)


def outcome_of(status: StatusReply, node: str, incident: str, why: Mapping[str, str]) -> Drained:
    """What became of everything that was there. `why`: what was said of each that was asked."""
    left = {
        one.group: why.get(one.group) or one.reason or f"it is {one.phase} still"
        for one in groups_on(status, node)
    }
    moved = {}
    for one in status.groups:
        if one.group not in why or one.group in left:
            continue
        if one.phase == "active" and one.owner is not None:
            moved[one.group] = one.owner
        else:
            left[one.group] = f"it has left, and runs nowhere now: {one.reason or one.phase}"
    killed = [text for one in status.groups if one.group in moved for text in kills(one, node=node)]
    return Drained(
        node=node, empty=not left, incident=incident, moved=moved, left=left, killed=killed
    )


def _show(drained: Drained, lasts: str, console: Console) -> None:
    node = drained.node
    if drained.problem:
        console.print(Text(f"not done: {drained.problem}", "bold red"))
        return
    for group, owner in drained.moved.items():
        console.print(Text(f"{group} runs on {owner}", "green"))
    for group, why in drained.left.items():
        console.print(Text(f"{group}: {why}", "bold red"))
    for text in drained.killed:
        console.print(Text(text, "yellow"))
    if drained.empty:
        console.print(Text(f"{node} is empty", "bold green"))
    console.print(f"nothing is placed there for {lasts}: `holdfast node ready {node}` ends that")


async def _status(bus: Bus) -> StatusReply:
    """Raises Unreachable."""
    status = await status_where(bus, lambda _: True, LEADER_WITHIN)
    if status is None:
        raise Unreachable(
            "no decider answered",
            place="ha.admin.decider",
            cure="check `holdfast status` for a leader",
        )
    return status


def _known(status: StatusReply, node: str) -> None:
    """Raises HoldfastError."""
    names = [one.node for one in status.nodes]
    if node not in names:
        raise HoldfastError(
            "there is no such host", place=node, cure=f"name one: {', '.join(names)}"
        )
