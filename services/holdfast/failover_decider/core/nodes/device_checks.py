"""Routine checks of the fence devices of live nodes, at the start and then periodically.

A device that fails, or reports a live node as off, would also do so in an emergency, so operators
are warned early. A device that reported a live node as off is not trusted alone until it reports
on; the shell keeps that across restarts and shares it. Every voter checks for itself, since each
may have to fence: one place and one node at a time.
A virtual machine is asked about after each of its boots, which may be on another hypervisor.
"""

from holdfast.config import hypervisor_agents
from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.messages import CheckDevices, DevicesChecked, StoreDistrust
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import Cause, DeviceCheck, NodeView, State
from holdfast.failover_decider.core.step import Step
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
_ELSEWHERE = " If it runs on another hypervisor, add a fence device for that one"
_STILL = " (it once said off of the living node, and is not trusted until it says on)"


def on_tick(step: Step) -> None:
    """Ask about the next node that is due; judge what was answered about one."""
    state = step.state
    if not state.recording or state.place not in state.cluster.cluster.all_voters():
        return
    for number, view in enumerate(state.nodes.values()):
        if not state.cluster.nodes[view.node].fence:
            continue
        known = step.state.device_checks.get(view.node) or DeviceCheck(due=_first(state, number))
        if _is_guest(state, view) and view.boot and known.boot != view.boot:
            due = min(known.due, step.now) if known.boot else known.due
            known = replace(known, due=due, boot=view.boot)
            _keep(step, view.node, known)
        if known.answered_at:
            _judge(step, view, known)
        elif step.now >= known.due and not _asking(step) and _lives(step, view, step.now):
            assert view.boot is not None
            devices = state.cluster.nodes[view.node].fence
            lasts = sum(device.timeout for device in devices)
            # Should no answer come, it is asked again after that.
            due = step.now + lasts + AGAIN
            known = replace(known, due=due, asking_until=step.now + lasts)
            _keep(step, view.node, known)
            step.do(CheckDevices(node=view.node, boot=view.boot, not_after=step.now + lasts))


def on_checked(step: Step, checked: DevicesChecked) -> None:
    """The devices answered. What `off` is worth shows when the node is heard after that."""
    known = step.state.device_checks.get(checked.node)
    if known is None or step.node(checked.node).boot != checked.boot:
        return
    answers = [one for one in checked.answers if one.outcome != "on"]
    known = replace(known, asking_until=0.0, answered_at=step.now, answers=tuple(answers))
    said_on = {one.device for one in checked.answers} - {one.device for one in answers}
    on = tuple(one for one in known.lied if one in said_on)
    if on:
        known = replace(known, lied=tuple(one for one in known.lied if one not in on))
        step.do(StoreDistrust(checked.node, on=on))
    _keep(step, checked.node, known)


def on_contradicted(step: Step, proof: FencedOff) -> None:
    """The node was heard after these devices had said off."""
    if proof.devices:
        step.do(StoreDistrust(proof.node, off=tuple(proof.devices)))
        on_distrusted(step, proof.node, tuple(proof.devices))


def on_distrusted(step: Step, node: str, devices: tuple[str, ...]) -> None:
    """Distrust devices outside a check, and ask them soon: an `on` may end that."""
    state = step.state
    if node not in state.nodes or state.place not in state.cluster.cluster.all_voters():
        return
    known = state.device_checks.get(node)
    if known is None:
        first = _first(state, list(state.nodes).index(node))
        _keep(step, node, DeviceCheck(due=first, lied=devices))
    elif not set(devices) <= set(known.lied):
        lied = tuple(dict.fromkeys([*known.lied, *devices]))
        _keep(step, node, replace(known, lied=lied, due=step.now, answered_at=0.0, answers=()))


def on_new_devices(step: Step, node: str) -> None:
    """A node's devices have changed: ask them now, or end the complaint if none is left."""
    known = step.state.device_checks.get(node)
    if known is None:
        return
    if step.state.cluster.nodes[node].fence:
        _keep(step, node, replace(known, due=step.now))
        return
    if known.alarm is not None:
        _signal(step, step.node(node), "", known.alarm)
    _keep(step, node, DeviceCheck(due=step.now, lied=known.lied))


def untrusted(state: State, proof: FencedOff) -> bool:
    """Whether every device behind a proof said off of this node when it lived."""
    known = state.device_checks.get(proof.node)
    return known is not None and bool(proof.devices) and set(proof.devices) <= set(known.lied)


def status_signals(state: State, view: NodeView) -> list[SignalSummary]:
    """What is wrong with a node's devices, as a signal, for `status`."""
    known = state.device_checks.get(view.node)
    if known is None or known.alarm is None:
        return []
    return [
        SignalSummary(
            entity=node_entity(view.node),
            node=view.node,
            layer=Layer.HARDWARE,
            probe=ProbeName.FENCE,
            state=Health.FAILED,
            reason=known.problem,
            event=known.alarm.cause,
            incident=known.alarm.incident,
            since=known.answered_at,
        )
    ]


def _is_guest(state: State, view: NodeView) -> bool:
    """Return whether the node reports a hypervisor, and has a fence device for guests."""
    devices = state.cluster.nodes[view.node].fence
    virtual = view.recovery is not None and bool(view.recovery.virtual)
    return virtual and any(map(hypervisor_agents.worth, devices))


def _first(state: State, number: int) -> float:
    rank = state.cluster.cluster.all_voters().index(state.place)
    return state.started + FIRST + APART * (number + rank * len(state.nodes))


def _asking(step: Step) -> bool:
    """Whether an answer is awaited: one node at a time."""
    return any(step.now < known.asking_until for known in step.state.device_checks.values())


def _lives(step: Step, view: NodeView, now: float) -> bool:
    return alive(step.state, view, now) and view.newcomer is None


def _judge(step: Step, view: NodeView, known: DeviceCheck) -> None:
    """Judge the answers once the node was heard after them; else an `off` may have been right."""
    if step.now - known.answered_at < step.state.timing.suspect_after:
        return
    if not _lives(step, view, step.now):
        _keep(step, view.node, replace(known, answered_at=0.0, answers=(), due=step.now + AGAIN))
        return
    off = tuple(one.device for one in known.answers if one.outcome == "off")
    if off:
        step.do(StoreDistrust(view.node, off=off))
    problem = "; ".join(
        f"{one.device} reports {view.node} as off, but that node is alive: is it this node's plug?"
        f"{_ELSEWHERE if _is_guest(step.state, view) else ''}"
        if one.outcome == "off"
        else f"{one.device} would not fence {view.node} from {step.state.place}: {one.detail}"
        f"{_STILL if one.device in known.lied else ''}"
        for one in known.answers
    )
    alarm = known.alarm
    if bool(problem) != (alarm is not None):
        alarm = _signal(step, view, problem, alarm)
    # If the devices changed after the question, the next one is due already.
    due = known.due if known.due <= step.now else step.now + (AGAIN if problem else EVERY)
    lied = (*(one for one in known.lied if one not in off), *off)
    judged = DeviceCheck(due=due, lied=lied, problem=problem, alarm=alarm if problem else None)
    _keep(step, view.node, replace(judged, boot=known.boot))


def _keep(step: Step, node: str, known: DeviceCheck) -> None:
    step.state = replace(step.state, device_checks={**step.state.device_checks, node: known})


def _signal(step: Step, view: NodeView, problem: str, after: Cause | None) -> Cause:
    return step.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.FENCE,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.UNKNOWN if problem else Health.FAILED,
            reason=problem or "its fence devices answer, and say on",
            instance=view.boot or "",
        ),
        node_entity(view.node),
        after,
    )
