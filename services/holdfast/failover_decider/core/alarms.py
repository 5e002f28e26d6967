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
from holdfast.failover_decider.core.state import Cause, Newcomer, NodeView
from holdfast.failover_decider.core.step import Step
from holdfast.probes import ProbeName
from holdfast.structs import replace

GONE_AFTER = 30.0
"""Seconds of silence after which a newcomer is taken to be gone."""
REVIEW_EVERY = 5.0
REPORT_AFTER = 10.0
"""Seconds for which an answer must have stood before it is told: moves and reboots pass."""


def report_duplicates(step: Step) -> None:
    """Forget newcomers that are gone; the leader says who lives beside whom, once."""
    for view in step.state.nodes.values():
        newcomer = view.newcomer
        if newcomer is None:
            continue
        if step.now - newcomer.heard >= GONE_AFTER:
            over(step, newcomer, view.node)
            step.set_node(replace(view, newcomer=None, sighting=None))
        elif newcomer.beside and newcomer.alarm is None and step.state.leading:
            alarm = signal_duplicate(
                step, view.node, newcomer, Health.FAILED, both_running(view, newcomer), None
            )
            step.set_node(replace(view, newcomer=replace(newcomer, alarm=alarm)))
        elif step.state.leading and newcomer.alarm is not None and not newcomer.command:
            _report_first_silent(step, view, newcomer)


def _report_first_silent(step: Step, view: NodeView, newcomer: Newcomer) -> None:
    """Once the first is silent for good, only an operator lets the second one in."""
    cure = cures.of_node(step.state, view, step.now)
    if cure is not None and view.suspicion is not None:
        reason = cures.explained(first_is_silent(view, newcomer), cure)
        signal_duplicate(
            step, view.node, newcomer, Health.FAILED, reason, newcomer.alarm, cure.command
        )
        step.set_node(replace(view, newcomer=replace(newcomer, command=cure.command)))


def review_redundancy(step: Step) -> None:
    """Review it now and then. Leaders only."""
    state, known = step.state, step.state.redundancy
    if not state.records_loaded or step.now < known.review_at:
        return
    found = losses(state, step.now)
    since = known.since if found.keys() == known.losses.keys() else step.now
    known = replace(known, review_at=step.now + REVIEW_EVERY, losses=found, since=since)
    step.state = replace(state, redundancy=known)
    if step.now - max(since, state.leading_since) >= REPORT_AFTER:
        _report_redundancy(step)


def _report_redundancy(step: Step) -> None:
    known = step.state.redundancy
    alarms = dict(known.alarms)
    commands = {n: cures.command(cures.of_loss(step.state, n, step.now)) for n in known.losses}
    for node, reason in known.losses.items():
        if node not in alarms or commands[node] not in ("", known.commands.get(node)):
            text = f"the cluster could not survive its loss: {reason}"
            alarms[node] = _redundancy_signal(step, node, Health.DEGRADED, text, alarms.get(node))
    for node in [node for node in alarms if node not in known.losses]:
        _redundancy_signal(
            step, node, Health.OK, "the cluster could survive its loss", alarms.pop(node)
        )
    step.state = replace(step.state, redundancy=replace(known, alarms=alarms, commands=commands))


def _redundancy_signal(
    step: Step, node: str, state: Health, reason: str, after: Cause | None
) -> Cause:
    degraded = state is Health.DEGRADED
    cure = cures.of_loss(step.state, node, step.now) if degraded else None
    return step.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=node,
            observer=step.state.place,
            probe=ProbeName.REDUNDANCY,
            state=state,
            previous=Health.OK if degraded else Health.DEGRADED,
            reason=cures.explained(reason, cure),
            command=cures.command(cure),
        ),
        node_entity(node),
        after,
    )
