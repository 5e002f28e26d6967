"""Whether the monitor of a node that beats is heard: without it nobody sees what fails there.

A silent one moves nothing, for what runs there may be well. It is a signal of the leader, shown in
`status` as long as it lasts. Of a node that is silent as a whole `liveness` tells.
"""

from holdfast.events.fields import Health, Layer, service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import Cause, NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, SignalSummary

SILENT_FOR = 20.0
"""Seconds: more than one that hangs needs to be ended and started again."""
UNSEEN = "its recovery is heard, but its monitor is not: failures there go undetected"


def heard(view: NodeView, pulse: object, now: float) -> float:
    """When the node's monitor was heard last, given a pulse of this boot."""
    speaks = isinstance(pulse, MonitorPulse) and pulse.service == "monitor"
    return now if speaks else view.monitor_heard


def on_tick(step: Step) -> None:
    """Say, once, whose monitor is not heard, and when it is heard again. Leaders only."""
    for view in step.state.nodes.values():
        alarm = step.state.silent_monitors.get(view.node)
        silent = step.now - _since(step.state, view)
        if alarm is None and silent >= SILENT_FOR and alive(step.state, view, step.now):
            raised = _signal(step, view, Health.FAILED, f"{UNSEEN}, for {silent:.0f} s", None)
            _keep(step, {**step.state.silent_monitors, view.node: raised})
        elif alarm is not None and step.now - view.monitor_heard < step.state.timing.suspect_after:
            _signal(step, view, Health.OK, "its monitor is heard", alarm)
            others = step.state.silent_monitors.items()
            _keep(step, {node: cause for node, cause in others if node != view.node})


def status_signals(state: State, view: NodeView, now: float) -> list[SignalSummary]:
    """It as a signal, for `status`."""
    node, alarm = view.node, state.silent_monitors.get(view.node)
    if alarm is None or not alive(state, view, now):
        return []
    return [
        SignalSummary(
            entity=service_entity(node, "monitor"),
            node=node,
            layer=Layer.HOST_OS,
            probe=ProbeName.MONITOR,
            state=Health.FAILED,
            reason=f"{UNSEEN}; see the log of that monitor, and start it again",
            event=alarm.cause,
            incident=alarm.incident,
            since=view.monitor_heard,
        )
    ]


def _since(state: State, view: NodeView) -> float:
    """Since when it is silent, as far as this leader can tell."""
    return max(view.monitor_heard, view.boot_since, state.leading_since)


def _keep(step: Step, silent: dict[str, Cause]) -> None:
    step.state = replace(step.state, silent_monitors=silent)


def _signal(step: Step, view: NodeView, health: Health, reason: str, after: Cause | None) -> Cause:
    failed = health is Health.FAILED
    return step.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.MONITOR,
            state=health,
            previous=Health.OK if failed else Health.FAILED,
            reason=reason,
            instance=view.boot or "",
        ),
        service_entity(view.node, "monitor"),
        after,
    )
