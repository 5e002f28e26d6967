"""Rules for a group that `follows` a service of every node.

The group leaves a failed instance as soon as another node may run it, and else stays: clients are
then served again the moment that this instance is back. Such a move is a switchover, so it counts
neither against `max_moves` nor against the node. A quarantine could only keep the address from an
instance that works.
"""

from holdfast.diagnosis import Cause as Named
from holdfast.events.fields import Health, Layer, group_entity
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import alive, choose
from holdfast.failover_decider.core.rules.verdicts import (
    Refusal,
    Verdict,
    chosen,
    current_report,
    only_reported,
)
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import Phase
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import SignalSummary


def instance_failed(state: State, view: GroupView, now: float) -> Verdict:
    """The owner's instance has failed: switch the group over, if another node may run it."""
    report = current_report(state, view, now)
    if report is None or not report.unserved or constraints.missing(state, view.group):
        return None
    if not (report.instance and report.instance.event and report.instance.incident):
        return None  # the next pulse has the signal's event
    after = Cause(report.instance.incident, report.instance.event)
    failure = f"{view.record.owner}: {report.unserved}"
    if refusal := only_reported(state, Named.APPLICATION, failure, after):
        return refusal
    choice = choose(state, view.group, now, [])
    if choice.target is None:
        text = f"it stays, because no instance can take over: {choice.reasons()}"
        return Refusal(Rule.NO_HEALTHY_INSTANCE, text, after, [after.cause])
    move = chosen(Rule.INSTANCE_FAILED, MoveKind.SWITCHOVER, Phase.STOPPING, choice, after)
    return replace(move, unplanned=True, failure=failure)


def refusal_is_over(state: State, view: GroupView, now: float) -> bool:
    """Return whether the group's last refusal is about an instance that works again."""
    if not state.cluster.groups[view.group].follows and view.refused[0] != Rule.NO_HEALTHY_INSTANCE:
        return False
    report = current_report(state, view, now)
    serves = report is not None and report.state == "active" and not report.unserved
    return serves and view.refused[0] in (Rule.NO_HEALTHY_INSTANCE, Rule.REPORT_ONLY)


def status_signals(state: State, node: NodeView, now: float) -> list[SignalSummary]:
    """Return a signal for each degraded instance of a node, for `status`."""
    return [
        SignalSummary(
            entity=group_entity(report.group),
            node=node.node,
            layer=Layer.APPLICATION,
            probe=ProbeName.INSTANCE,
            state=instance.state,
            reason=f"on {node.node}, {instance.problem}",
            event=instance.event,
            incident=instance.incident,
            since=instance.since,
        )
        for report in (node.reports.values() if alive(state, node, now) else ())
        if (instance := report.instance) and instance.state is Health.DEGRADED
        if instance.event and instance.incident
    ]
