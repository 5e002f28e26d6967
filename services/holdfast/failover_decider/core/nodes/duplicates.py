"""The alarm that two machines run under one node's name, and its entry in `status`.

The cause is a copy, backup or snapshot of a host that was booted beside the original. `boots.py`
keeps the newcomer out, and `core/alarms.py` raises the alarm.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.state import Cause, Newcomer, NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import SignalSummary


def over(step: Step, newcomer: Newcomer, node: str) -> None:
    """Take the alarm back, if there was one: one of the two is heard no more."""
    if newcomer.alarm is not None and step.state.leading:
        reason = "one machine is heard under this name"
        signal_duplicate(step, node, newcomer, Health.OK, reason, newcomer.alarm)


def status_signals(view: NodeView) -> list[SignalSummary]:
    """It as a signal, for `status`."""
    newcomer = view.newcomer
    if newcomer is None or newcomer.alarm is None:
        return []
    return [
        SignalSummary(
            entity=node_entity(view.node),
            node=view.node,
            layer=Layer.HARDWARE,
            probe=ProbeName.BOOTS,
            state=Health.FAILED,
            reason=(first_is_silent if view.suspicion else both_running)(view, newcomer),
            event=newcomer.alarm.cause,
            incident=newcomer.alarm.incident,
            since=newcomer.since,
        )
    ]


def forget_alarms(state: State) -> State:
    """Whoever leads next says it anew."""
    nodes = {
        name: replace(view, newcomer=replace(view.newcomer, alarm=None, command=""))
        if view.newcomer
        else view
        for name, view in state.nodes.items()
    }
    return replace(state, nodes=nodes)


def both_running(view: NodeView, newcomer: Newcomer) -> str:
    first, second = _named(view.boot or "", view.machine), _named(newcomer.boot, newcomer.machine)
    return (
        f"two machines are running as {view.node}: {first}, which carries on, and {second}, which "
        "gets no lease and no orders. Was a copy of this host booted? Shut that one down, or stop "
        "Holdfast there and give it a name of its own"
    )


def first_is_silent(view: NodeView, newcomer: Newcomer) -> str:
    """The one that is left may be the copy, with old data: only an operator can tell."""
    first, second = _named(view.boot or "", view.machine), _named(newcomer.boot, newcomer.machine)
    return (
        f"two machines were running as {view.node}: {first} is silent now, and {second} gets no "
        "orders. If the first is off for good and the second is the real host: `holdfast fence "
        f"confirm {view.node}`"
    )


def _named(boot: str, machine: str) -> str:
    return f"boot {boot} ({machine})" if machine else f"boot {boot}"


def signal_duplicate(
    step: Step,
    node: str,
    newcomer: Newcomer,
    health: Health,
    reason: str,
    after: Cause | None,
    command: str = "",
) -> Cause:
    failed = health is Health.FAILED
    return step.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=node,
            observer=step.state.place,
            probe=ProbeName.BOOTS,
            state=health,
            previous=Health.OK if failed else Health.FAILED,
            reason=reason,
            instance=newcomer.boot,
            command=command,
        ),
        node_entity(node),
        after,
    )
