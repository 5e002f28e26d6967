"""Predicts and carries out the page's actions, with the functions that the commands use."""

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import decider_programs, draining
from holdfast.client.groups import request_and_wait
from holdfast.client.leader import store_override
from holdfast.client.notifier import acknowledge
from holdfast.client.terminal import Console
from holdfast.config.model import ClusterFile
from holdfast.events.policies import Scope
from holdfast.web.core import actions
from holdfast.web.core.actions import Action, Preview
from holdfast.wire import GroupRequest, MaintenanceRequest

PREDICTED_WITHIN = MOVED_WITHIN = 120.0
"""Seconds, as the commands wait by default."""


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """How an action ended."""

    done: bool
    lines: list[str]
    incident: str | None = None


async def predict(bus: Bus, cluster: ClusterFile, action: Action) -> Preview:
    """Raises HoldfastError."""
    question = actions.question(action)
    if question is None:
        return actions.preview(action, None)
    if any(one.migrates_live() for one in cluster.groups.values()):
        await decider_programs.run_preflights(bus, question.split())
    snapshots = await decider_programs.read_snapshots(bus, cluster, Console(stderr=True))
    given = msgspec.json.encode(snapshots)
    _, answer = await decider_programs.run(
        "whatif", question, given=given, timeout=PREDICTED_WITHIN
    )
    return actions.preview(action, answer)


async def carry_out(bus: Bus, cluster: ClusterFile, action: Action, operator: str) -> Result:
    """`action` has been checked. Raises HoldfastError."""
    match action:
        case Action(kind="switchover", group=str(group)):
            request = GroupRequest(
                action="switchover",
                group=group,
                target=action.node,
                operator=operator,
                reason=action.why,
                seen=action.seen or msgspec.UNSET,
            )
            end = await request_and_wait(bus, request, MOVED_WITHIN, quiet=True, itself=False)
            runs = f"{group} runs on {end.owner}" if end.phase == "active" else ""
            return Result(
                done=end.done, lines=list(filter(None, [runs, end.reason])), incident=end.incident
            )
        case Action(kind="drain", node=str(node)):
            return await _drain(bus, node, action, operator)
        case Action(kind="acknowledge", incident=str(incident)):
            await acknowledge(
                bus, incident, seconds=action.seconds, operator=operator, reason=action.why
            )
            return Result(done=True, lines=["The reminders are paused."])
    return await _maintenance(bus, cluster, action, operator)


async def _drain(bus: Bus, node: str, action: Action, operator: str) -> Result:
    drained = await draining.empty(
        bus,
        node,
        action.seconds,
        action.why,
        operator=operator,
        timeout=MOVED_WITHIN,
        quiet=True,
        seen=action.seen_groups,
    )
    lines = [
        drained.problem,
        *map(drained.line, drained.moved),
        *(f"{group}: {why}" for group, why in drained.left.items()),
        *drained.killed,
        f"{node} is empty" if drained.empty else "",
    ]
    return Result(done=drained.empty, lines=list(filter(None, lines)), incident=drained.incident)


async def _maintenance(bus: Bus, cluster: ClusterFile, action: Action, operator: str) -> Result:
    begins = action.kind == "maintenance_on"
    request = MaintenanceRequest(
        action="on" if begins else "off",
        scope=Scope.GROUP if action.group else Scope.NODE if action.node else Scope.CLUSTER,
        name=action.group or action.node or cluster.cluster.name,
        seconds=action.seconds if begins else None,
        reason=action.why if begins else "",
        operator=operator,
    )
    stored = await store_override(bus, request)
    line = stored["reason"] or f"The maintenance {'is in force' if begins else 'is over'}."
    return Result(done=stored["done"], lines=[line], incident=stored["incident"])
