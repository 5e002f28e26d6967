"""Routine checks of the fence devices of live nodes, at the start and then periodically.

A device that fails, or reports a live node as off, would also do so in an emergency, so operators
are warned early. A device that reported a live node as off is not trusted alone until it reports
on. Every voter checks for itself, since each may have to fence: one place and one node at a time.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.messages import CheckDevices, DevicesChecked
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import Checkup, NodeView, State, Trail
from holdfast.failover_decider.core.step import Turn
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import FencedOff, SignalSummary

FIRST = 10.0
"""Seconds after its start at which the first place asks about the first node."""
APART = 5.0
"""Seconds between two nodes; a place waits until those before it have asked about all."""
EVERY = 6 * 3600.0
AGAIN = 600.0
"""Seconds to the next question: when all was well, and when it was not."""


def on_tick(turn: Turn) -> None:
    """Ask about the next node that is due; judge what was answered about one."""
    state = turn.state
    if not state.recording or state.place not in state.cluster.cluster.all_voters():
        return
    for number, view in enumerate(state.nodes.values()):
        if not state.cluster.nodes[view.node].fence:
            continue
        known = turn.state.checkups.get(view.node) or Checkup(due=_first(state, number))
        if known.answered_at:
            _judge(turn, view, known)
        elif turn.now >= known.due and not _asking(turn) and _lives(turn, view, turn.now):
            assert view.boot is not None
            devices = state.cluster.nodes[view.node].fence
            lasts = sum(device.timeout for device in devices)
            # Should no answer come, it is asked again after that.
            due = turn.now + lasts + AGAIN
            known = replace(known, due=due, asking_until=turn.now + lasts)
            _keep(turn, view.node, known)
            turn.do(CheckDevices(node=view.node, boot=view.boot, not_after=turn.now + lasts))


def on_checked(turn: Turn, checked: DevicesChecked) -> None:
    """The devices answered. What `off` is worth shows when the node is heard after that."""
    known = turn.state.checkups.get(checked.node)
    if known is None or turn.node(checked.node).boot != checked.boot:
        return
    answers = [one for one in checked.answers if one.outcome != "on"]
    known = replace(known, asking_until=0.0, answered_at=turn.now, answers=tuple(answers))
    _keep(turn, checked.node, known)


def on_new_devices(turn: Turn, node: str) -> None:
    """A node's devices have changed: ask them now, or end the complaint if none is left."""
    known = turn.state.checkups.get(node)
    if known is None:
        return
    if turn.state.cluster.nodes[node].fence:
        _keep(turn, node, replace(known, due=turn.now))
        return
    if known.said is not None:
        _signal(turn, turn.node(node), "", known.said)
    _keep(turn, node, Checkup(due=turn.now))


def liars(state: State, proof: FencedOff) -> bool:
    """Whether every device behind a proof said off of this node when it lived."""
    known = state.checkups.get(proof.node)
    return known is not None and bool(proof.devices) and set(proof.devices) <= set(known.lied)


def shown(state: State, view: NodeView) -> list[SignalSummary]:
    """What is wrong with a node's devices, as a signal, for `status`."""
    known = state.checkups.get(view.node)
    if known is None or known.said is None:
        return []
    return [
        SignalSummary(
            entity=node_entity(view.node),
            node=view.node,
            layer=Layer.HARDWARE,
            probe=ProbeName.FENCE,
            state=Health.FAILED,
            reason=known.problem,
            event=known.said.cause,
            incident=known.said.incident,
            since=known.answered_at,
        )
    ]


def _first(state: State, number: int) -> float:
    rank = state.cluster.cluster.all_voters().index(state.place)
    return state.started + FIRST + APART * (number + rank * len(state.nodes))


def _asking(turn: Turn) -> bool:
    """Whether an answer is awaited: one node at a time."""
    return any(turn.now < known.asking_until for known in turn.state.checkups.values())


def _lives(turn: Turn, view: NodeView, now: float) -> bool:
    return alive(turn.state, view, now) and view.newcomer is None


def _judge(turn: Turn, view: NodeView, known: Checkup) -> None:
    """Of a node that was heard after the answer; else the answer may have been right."""
    if turn.now - known.answered_at < turn.state.timing.suspect_after:
        return
    if not _lives(turn, view, turn.now):
        _keep(turn, view.node, replace(known, answered_at=0.0, answers=(), due=turn.now + AGAIN))
        return
    lied = tuple(one.device for one in known.answers if one.outcome == "off")
    problem = "; ".join(
        f"{one.device} reports {view.node} as off, but that node is alive: is it this node's plug?"
        if one.outcome == "off"
        else f"{one.device} would not fence {view.node} from {turn.state.place}: {one.detail}"
        for one in known.answers
    )[:1000]
    said = known.said
    if bool(problem) != (said is not None):
        said = _signal(turn, view, problem, said)
    due = turn.now + (AGAIN if problem else EVERY)
    judged = Checkup(due=due, lied=lied, problem=problem, said=said if problem else None)
    _keep(turn, view.node, judged)


def _keep(turn: Turn, node: str, known: Checkup) -> None:
    turn.state = replace(turn.state, checkups={**turn.state.checkups, node: known})


def _signal(turn: Turn, view: NodeView, problem: str, after: Trail | None) -> Trail:
    return turn.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=view.node,
            observer=turn.state.place,
            probe=ProbeName.FENCE,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.UNKNOWN if problem else Health.FAILED,
            reason=problem or "its fence devices answer, and say on",
            instance=view.boot or "",
        ),
        node_entity(view.node),
        after,
    )
