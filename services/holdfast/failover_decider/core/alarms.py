"""Alarms about nodes that may need an operator: a duplicate machine, and lost redundancy (N+1).

An alarm moves nothing. The leader signals it when it changes, with the command from `cures.py`.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core import cures
from holdfast.failover_decider.core.nodes.duplicates import (
    both_running,
    first_is_silent,
    over,
    signal_duplicate,
)
from holdfast.failover_decider.core.placement.redundancy import losses
from holdfast.failover_decider.core.state import Newcomer, NodeView, Trail
from holdfast.failover_decider.core.step import Turn
from holdfast.probes import ProbeName
from holdfast.structs import replace

GONE_AFTER = 30.0
"""Seconds of silence after which a newcomer is taken to be gone."""
REVIEW_EVERY = 5.0
SAID_AFTER = 10.0
"""Seconds for which an answer must have stood before it is told: moves and reboots pass."""


def report_duplicates(turn: Turn) -> None:
    """Forget newcomers that are gone; the leader says who lives beside whom, once."""
    for view in turn.state.nodes.values():
        newcomer = view.newcomer
        if newcomer is None:
            continue
        if turn.now - newcomer.heard >= GONE_AFTER:
            over(turn, newcomer, view.node)
            turn.set_node(replace(view, newcomer=None, sighting=None))
        elif newcomer.beside and newcomer.said is None and turn.state.leading:
            said = signal_duplicate(
                turn, view.node, newcomer, Health.FAILED, both_running(view, newcomer), None
            )
            turn.set_node(replace(view, newcomer=replace(newcomer, said=said)))
        elif turn.state.leading and newcomer.said is not None and not newcomer.command:
            _say_left_alone(turn, view, newcomer)


def _say_left_alone(turn: Turn, view: NodeView, newcomer: Newcomer) -> None:
    """Once the first is silent for good, only an operator lets the second one in."""
    cure = cures.of_node(turn.state, view, turn.now)
    if cure is not None and view.suspicion is not None:
        reason = cures.explained(first_is_silent(view, newcomer), cure)
        signal_duplicate(
            turn, view.node, newcomer, Health.FAILED, reason, newcomer.said, cure.command
        )
        turn.set_node(replace(view, newcomer=replace(newcomer, command=cure.command)))


def review_redundancy(turn: Turn) -> None:
    """Review it now and then. Leaders only."""
    state, known = turn.state, turn.state.redundancy
    if not state.records_loaded or turn.now < known.review_at:
        return
    found = losses(state, turn.now)
    since = known.since if found.keys() == known.losses.keys() else turn.now
    known = replace(known, review_at=turn.now + REVIEW_EVERY, losses=found, since=since)
    turn.state = replace(state, redundancy=known)
    if turn.now - max(since, state.leading_since) >= SAID_AFTER:
        _report_redundancy(turn)


def _report_redundancy(turn: Turn) -> None:
    known = turn.state.redundancy
    said = dict(known.said)
    commands = {n: cures.command(cures.of_loss(turn.state, n, turn.now)) for n in known.losses}
    for node, reason in known.losses.items():
        if node not in said or commands[node] not in ("", known.commands.get(node)):
            told = f"the cluster could not survive its loss: {reason}"
            said[node] = _redundancy_signal(
                turn, node, Health.DEGRADED, told[:1000], said.get(node)
            )
    for node in [node for node in said if node not in known.losses]:
        _redundancy_signal(
            turn, node, Health.OK, "the cluster could survive its loss", said.pop(node)
        )
    turn.state = replace(turn.state, redundancy=replace(known, said=said, commands=commands))


def _redundancy_signal(
    turn: Turn, node: str, state: Health, reason: str, after: Trail | None
) -> Trail:
    degraded = state is Health.DEGRADED
    cure = cures.of_loss(turn.state, node, turn.now) if degraded else None
    return turn.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=node,
            observer=turn.state.place,
            probe=ProbeName.REDUNDANCY,
            state=state,
            previous=Health.OK if degraded else Health.DEGRADED,
            reason=cures.explained(reason, cure),
            command=cures.command(cure),
        ),
        node_entity(node),
        after,
    )
