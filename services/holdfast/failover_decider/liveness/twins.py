"""Two machines live under one node's name: said at once, and shown in `status` while it lasts.

A copy of a host, a backup or a snapshot of it, was booted beside the original. `boots` keeps the
newcomer out, whoever was there first.
"""

from holdfast.events.fields import TWINS_PROBE, Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.rules import cures
from holdfast.failover_decider.state import Newcomer, NodeView, State, Trail
from holdfast.failover_decider.turn import Turn
from holdfast.structs import replace
from holdfast.wire import SignalSummary

PROBE = TWINS_PROBE
GONE_AFTER = 30.0
"""Seconds of silence after which a newcomer is taken to be gone."""


def on_tick(turn: Turn) -> None:
    """Forget newcomers that are gone; the leader says who lives beside whom, once."""
    for view in turn.state.nodes.values():
        newcomer = view.newcomer
        if newcomer is None:
            continue
        if turn.now - newcomer.heard >= GONE_AFTER:
            over(turn, newcomer, view.node)
            turn.set_node(replace(view, newcomer=None, sighting=None))
        elif newcomer.beside and newcomer.said is None and turn.state.leading:
            said = _signal(turn, view.node, newcomer, Health.FAILED, _reason(view, newcomer), None)
            turn.set_node(replace(view, newcomer=replace(newcomer, said=said)))
        elif turn.state.leading and newcomer.said is not None and not newcomer.command:
            _say_left_alone(turn, view, newcomer)


def _say_left_alone(turn: Turn, view: NodeView, newcomer: Newcomer) -> None:
    """Once the first is silent for good, only an operator lets the second one in."""
    cure = cures.of_node(turn.state, view, turn.now)
    if cure is not None and view.suspicion is not None:
        reason = cures.explained(_left_alone(view, newcomer), cure)
        _signal(turn, view.node, newcomer, Health.FAILED, reason, newcomer.said, cure.command)
        turn.set_node(replace(view, newcomer=replace(newcomer, command=cure.command)))


def over(turn: Turn, newcomer: Newcomer, node: str) -> None:
    """Take the alarm back, if there was one: one of the two is heard no more."""
    if newcomer.said is not None and turn.state.leading:
        reason = "one machine is heard under this name"
        _signal(turn, node, newcomer, Health.OK, reason, newcomer.said)


def shown(view: NodeView) -> list[SignalSummary]:
    """It as a signal, for `status`."""
    newcomer = view.newcomer
    if newcomer is None or newcomer.said is None:
        return []
    return [
        SignalSummary(
            entity=node_entity(view.node),
            node=view.node,
            layer=Layer.HARDWARE,
            probe=PROBE,
            state=Health.FAILED,
            reason=(_left_alone if view.suspicion else _reason)(view, newcomer),
            event=newcomer.said.cause,
            incident=newcomer.said.incident,
            since=newcomer.since,
        )
    ]


def unsaid(state: State) -> State:
    """Whoever leads next says it anew."""
    nodes = {
        name: replace(view, newcomer=replace(view.newcomer, said=None, command=""))
        if view.newcomer
        else view
        for name, view in state.nodes.items()
    }
    return replace(state, nodes=nodes)


def _reason(view: NodeView, newcomer: Newcomer) -> str:
    first, second = _named(view.boot or "", view.machine), _named(newcomer.boot, newcomer.machine)
    return (
        f"two machines are running as {view.node}: {first}, which carries on, and {second}, which "
        "gets no lease and no orders. Was a copy of this host booted? Shut that one down, or stop "
        "Holdfast there and give it a name of its own"
    )[:1000]


def _left_alone(view: NodeView, newcomer: Newcomer) -> str:
    """The one that is left may be the copy, with old data: only an operator can tell."""
    first, second = _named(view.boot or "", view.machine), _named(newcomer.boot, newcomer.machine)
    return (
        f"two machines were running as {view.node}: {first} is silent now, and {second} gets no "
        "orders. If the first is off for good and the second is the real host: `holdfast fence "
        f"confirm {view.node}`"
    )[:1000]


def _named(boot: str, machine: str) -> str:
    return f"boot {boot} ({machine})" if machine else f"boot {boot}"


def _signal(
    turn: Turn,
    node: str,
    newcomer: Newcomer,
    health: Health,
    reason: str,
    after: Trail | None,
    command: str = "",
) -> Trail:
    failed = health is Health.FAILED
    return turn.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=node,
            observer=turn.state.place,
            probe=PROBE,
            state=health,
            previous=Health.OK if failed else Health.FAILED,
            reason=reason,
            instance=newcomer.boot,
            command=command,
        ),
        node_entity(node),
        after,
    )
