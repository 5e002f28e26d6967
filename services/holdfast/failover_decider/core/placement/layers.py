"""What the layers of a host say, as `holdfast.diagnosis` reads it."""

from holdfast.config.model import VolumeResource
from holdfast.diagnosis import Diagnosis, Response, concerning, diagnose
from holdfast.events.fields import Health
from holdfast.failover_decider.core.state import NodeView, State
from holdfast.probes import WORKED_ON
from holdfast.wire import SignalSummary


def own_signals(node: NodeView) -> list[SignalSummary]:
    """All that the node last said of itself and of what runs on it."""
    return [one for signals in node.signals.values() for one in signals if one.node == node.node]


def any_failed(node: NodeView) -> bool:
    """Whether the node reports a failure. Only then is it worth diagnosing in every step."""
    return any(one.state is Health.FAILED for signals in node.signals.values() for one in signals)


def sound(state: State, node: NodeView, now: float) -> bool:
    """Whether the node's monitor is heard, and shows no failing layer of the host."""
    if not node.monitor_heard or now - node.monitor_heard >= state.timing.suspect_after:
        return False
    return not (any_failed(node) and failing(concerning(own_signals(node), node.node)))


def signals_for(state: State, node: NodeView, group: str) -> list[SignalSummary]:
    """The signals about the node, and about the group and its volumes there."""
    signals = own_signals(node)
    if not signals:
        return []
    resources = state.cluster.groups[group].resources.values()
    volumes = [one.volume for one in resources if isinstance(one, VolumeResource)]
    return concerning(signals, node.node, group, volumes)


def worked_on(state: State, node: NodeView, group: str) -> bool:
    """Return whether a person or a package has stopped a part of the group, or restarts it."""
    return any(signal.probe in WORKED_ON for signal in signals_for(state, node, group))


def failing(signals: list[SignalSummary]) -> Diagnosis | None:
    """The diagnosis, if the signals show a failing layer below the applications."""
    found = diagnose(signals) if signals else None
    return found if found is not None and found.response is Response.SWITCH_OVER else None
