"""N+1: could the loss of any one node be borne? The placement itself is asked, on a copy.

The answer moves nothing. It is a signal when it changes, and shown in `status`; and where the file
says `admission = "enforce"`, a group that never ran is not started when it would make it worse.
"""

from holdfast.events.fields import REDUNDANCY_PROBE, Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.placement.placement import Choice, choose, only_failed_standbys
from holdfast.failover_decider.rules import cures
from holdfast.failover_decider.rules.verdicts import Refusal
from holdfast.failover_decider.state import GroupView, NodeView, State, Trail
from holdfast.failover_decider.turn import Turn
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace

REVIEW_EVERY = 5.0
SAID_AFTER = 10.0
"""Seconds for which an answer must have stood before it is told: moves and reboots pass."""


def losses(state: State, now: float) -> dict[str, str]:
    """The nodes whose loss could not be borne, and which of their groups would have no place."""
    found = {}
    for node in state.nodes:
        without = homeless(state, node, now)
        for view in state.groups.values():
            if view.record.owner == node and (why := only_failed_standbys(state, view, now)):
                without.setdefault(view.group, f"{view.group} may start nowhere else ({why})")
        if without:
            found[node] = "; ".join(without.values())[:1000]
    return found


def not_admitted(state: State, group: str, target: str, now: float, after: Trail) -> Refusal | None:
    """A group that never ran must leave every loss as bearable as it was."""
    if state.cluster.cluster.admission != "enforce":
        return None
    # What is being stored counts: two new groups of one moment must fit together.
    before = {
        name: replace(view, record=view.writing or view.record, writing=None)
        for name, view in state.groups.items()
    }
    there = {**before, group: _at_home(before[group], target)}
    for node in state.nodes:
        known = homeless(replace(state, groups=before), node, now)
        without = homeless(replace(state, groups=there), node, now)
        told = "; ".join(
            why
            for name, why in without.items()
            if name not in known and state.cluster.groups[name].redundant
        )
        if told:
            reason = f"N+1: with it the cluster could not survive the loss of {node}: {told}"
            return Refusal("not_admitted", reason[:1000], after, [after.cause])
    return None


def on_tick(turn: Turn) -> None:
    """Review it now and then. Leaders only."""
    state, known = turn.state, turn.state.redundancy
    if not state.records_loaded or turn.now < known.review_at:
        return
    found = losses(state, turn.now)
    since = known.since if found.keys() == known.losses.keys() else turn.now
    known = replace(known, review_at=turn.now + REVIEW_EVERY, losses=found, since=since)
    turn.state = replace(state, redundancy=known)
    if turn.now - max(since, state.leading_since) >= SAID_AFTER:
        _say(turn)


def homeless(state: State, node: str, now: float) -> dict[str, str]:
    """The groups of a node that would have no place without it, and why."""
    theirs = [view for view in state.groups.values() if view.record.owner == node]
    groups = dict(state.groups)
    for view in theirs:
        groups[view.group] = GroupView(view.group, OwnershipRecord(group=view.group))
    without = replace(state, nodes={**state.nodes, node: NodeView(node)}, groups=groups)
    found = {}
    for view in theirs:
        choice = choose(without, view.group, now, [])
        if choice.target is None:
            found[view.group] = f"{view.group} would have no place ({_elsewhere(choice, node)})"
        placed = _at_home(without.groups[view.group], choice.target)
        without = replace(without, groups={**without.groups, view.group: placed})
    return found


def _elsewhere(choice: Choice, lost: str) -> str:
    """Why not on the nodes that would be left."""
    others = [one for one in choice.alternatives if one.choice != lost]
    return Choice(None, others).reasons() or "it may run on no other node"


def _at_home(view: GroupView, node: str | None) -> GroupView:
    record = OwnershipRecord(group=view.group, owner=node, phase=Phase.ACTIVE, epoch=1)
    return replace(view, record=record)


def _say(turn: Turn) -> None:
    known = turn.state.redundancy
    said = dict(known.said)
    commands = {n: cures.command(cures.of_loss(turn.state, n, turn.now)) for n in known.losses}
    for node, reason in known.losses.items():
        if node not in said or commands[node] not in ("", known.commands.get(node)):
            told = f"the cluster could not survive its loss: {reason}"
            said[node] = _signal(turn, node, Health.DEGRADED, told[:1000], said.get(node))
    for node in [node for node in said if node not in known.losses]:
        _signal(turn, node, Health.OK, "the cluster could survive its loss", said.pop(node))
    turn.state = replace(turn.state, redundancy=replace(known, said=said, commands=commands))


def _signal(turn: Turn, node: str, state: Health, reason: str, after: Trail | None) -> Trail:
    degraded = state is Health.DEGRADED
    cure = cures.of_loss(turn.state, node, turn.now) if degraded else None
    return turn.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=node,
            observer=turn.state.place,
            probe=REDUNDANCY_PROBE,
            state=state,
            previous=Health.OK if degraded else Health.DEGRADED,
            reason=cures.explained(reason, cure),
            command=cures.command(cure),
        ),
        node_entity(node),
        after,
    )
