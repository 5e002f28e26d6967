"""Rules for starting a group that runs nowhere.

A group that never ran has three more conditions. Recovery on its nodes knows the configuration.
None of its resources still runs as part of another group, as after a rename. And with
`admission = "enforce"`, the group does not make the loss of any node worse.
"""

from holdfast.config import capacity
from holdfast.config.placement import entangled
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.nodes import proofs
from holdfast.failover_decider.core.placement import constraints, copies
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.core.placement.redundancy import homeless, placed_on
from holdfast.failover_decider.core.rules import blockers, planned, reports, retry
from holdfast.failover_decider.core.rules.verdicts import Refusal, Verdict, chosen, nowhere
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace

TAKEN_WITHIN = 10.0
"""Seconds. A recovery that has not taken the configuration over by then has a problem."""
WAIT_FOR_PREFERRED = 10.0
"""Seconds a new leader gives a group's first node to appear before it looks elsewhere."""


def left_running(state: State, view: GroupView, after: Cause) -> Refusal | None:
    """A group that never ran is not started while its resources may run under another name."""
    mine = state.cluster.groups[view.group].resources
    for node in state.nodes.values():
        if node.recovery is None or proofs.is_off(node.proof):
            continue
        for report in node.recovery.groups:
            names = ", ".join(name for name in report.left if name in mine)
            if names and report.group != view.group:
                reason = (
                    f"{node.node} still runs {names} as part of {report.group}, from an earlier "
                    f"cluster file: stop {report.group} first, with that file if this one lacks "
                    f"it. If it is unrelated, run `holdfast start {view.group}`"
                )
                return Refusal(Rule.LEFT_RUNNING, reason, after, [after.cause])
    return None


def unprepared(state: State, group: str, now: float) -> str:
    """A node of the group whose recovery would refuse to start it for now; empty: none."""
    if now - state.configured_at >= TAKEN_WITHIN:
        return ""
    for name in state.cluster.groups[group].nodes:
        recovery = state.nodes[name].recovery
        if recovery is not None and recovery.configuration < state.configuration:
            return name
    return ""


def not_admitted(state: State, group: str, target: str, now: float, after: Cause) -> Refusal | None:
    """A group that never ran must leave every loss as bearable as it was."""
    if state.cluster.cluster.admission != "enforce":
        return None
    state = _without_copies(state, group)
    # What is being stored counts: two new groups of one moment must fit together.
    before = {
        name: replace(view, record=view.writing or view.record, writing=None)
        for name, view in state.groups.items()
    }
    there = {**before, group: placed_on(before[group], target)}
    for node in state.nodes:
        known = homeless(replace(state, groups=before), node, now)
        without = homeless(replace(state, groups=there), node, now)
        text = "; ".join(
            why
            for name, why in without.items()
            if name not in known and state.cluster.groups[name].redundant
        )
        if text:
            reason = f"N+1: with it the cluster could not survive the loss of {node}: {text}"
            return Refusal(Rule.NOT_ADMITTED, reason, after, [after.cause])
    return None


def _without_copies(state: State, group: str) -> State:
    """Return the state without the group's copied volumes, which get in sync only once it runs."""
    cluster, own = state.cluster, dict(copies.volumes(state, group))
    others = {name: volume for name, volume in cluster.volumes.items() if name not in own}
    return replace(state, cluster=replace(cluster, volumes=others)) if own else state


def start_stopped(state: State, view: GroupView, now: float) -> Verdict:
    """A group that nobody runs is started on its first node, if that one appears in time."""
    record = view.record
    if planned.stays_down(state, view) or (record.epoch == 0 and not state.buckets_checked):
        return None
    if record.epoch == 0 and unprepared(state, view.group, now):
        return None
    tried = record.intent.tried if record.phase == Phase.HELD and record.intent else []
    waited = now - state.leading_since >= WAIT_FOR_PREFERRED
    # The nodes first look for what runs of a new group, and its volumes are being made.
    overdue = waited and (record.epoch > 0 or now - state.configured_at >= WAIT_FOR_PREFERRED)
    missing = constraints.missing(state, view.group)
    if missing:
        return _requires(state, record.phase, missing) if overdue else None
    running = reports.runs_somewhere(state, view, now)
    if running:
        return runs_elsewhere(running, state.election) if overdue and state.election else None
    choice = choose(state, view.group, now, tried, blockers.home_with_data(state, view))
    if choice.target is None:
        if tried:
            return retry.tried_again(state, view, now, view.changed, Phase.STARTING)
        if overdue and record.phase == Phase.STOPPED and state.election is not None:
            return nowhere(Rule.START_STOPPED, choice, state.election)
        return None
    if record.epoch == 0 and not waited and _may_find_better(state, view.group, choice.target):
        return None
    if record.epoch == 0 and not overdue and _copy_to_come(state, view.group, choice.target):
        return None
    if record.epoch == 0 and not overdue and _against_the_file(state, view.group, choice.target):
        return None
    after = _what_it_waited_for(state, view) or state.nodes[choice.target].seen
    if after is None:
        return None
    if record.epoch == 0:
        refusal = left_running(state, view, after)
        if refusal is not None:
            return refusal if waited else None
        refusal = not_admitted(state, view.group, choice.target, now, after)
        if refusal is not None:
            return refusal if waited else None
    refusal = retry.held_back(state, view, now, after)
    return refusal or chosen(Rule.START_STOPPED, MoveKind.START, Phase.STARTING, choice, after)


def _may_find_better(state: State, group: str, target: str) -> bool:
    """Whether a node that has yet to appear, or a group yet to be placed, may change the choice."""
    nodes = state.cluster.groups[group].nodes
    ideal = target == nodes[0] and not constraints.layout(state).misgivings(group, target)
    missing = not all(state.nodes[node].well_since for node in nodes)
    return (missing and not ideal) or bool(constraints.unplaced_companions(state, group))


def _against_the_file(state: State, group: str, target: str) -> bool:
    """Return whether the group would go elsewhere if every node and copy had appeared."""
    if group not in entangled(state.cluster):
        return False
    return capacity.place(state.cluster, constraints.layout(state).heading)[group] != target


def _copy_to_come(state: State, group: str, target: str) -> bool:
    """Whether a node that is preferred to the target has yet to start its copy of a volume."""
    nodes = state.cluster.groups[group].nodes
    found = (
        state.nodes[node].copy(name)
        for node in nodes[: nodes.index(target)]
        for name, _ in copies.volumes(state, group)
    )
    return any(copy is None or copy.role == "off" for copy in found)


def _requires(state: State, phase: Phase, missing: list[str]) -> Verdict:
    """Said of a group that never ran; a held one has said it, in the reason of its record."""
    if phase != Phase.STOPPED or state.election is None:
        return None
    return Refusal(Rule.REQUIRES, constraints.waits_for(missing), state.election)


def runs_elsewhere(where: str, after: Cause) -> Refusal:
    """By the record nobody else runs it, and somebody else's recovery does not say so."""
    return Refusal(Rule.RUNS_SOMEWHERE, f"it is started nowhere: {where}", after, [after.cause])


def _what_it_waited_for(state: State, view: GroupView) -> Cause | None:
    """The start of the last group it requires, if this leader saw it."""
    required = [state.groups[other] for other in state.cluster.groups[view.group].requires]
    latest = max(required, key=lambda other: other.phase_since, default=None)
    return latest.changed if latest else None
