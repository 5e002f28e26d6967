"""Who is heard, who is silent, and since when.

Silence makes a node suspected and nothing more: fencing.py asks whether it is off, moves/ acts
only on a proof. A node's new boot ends the suspicion of its old one.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal, NodeCleared, NodeSeen, NodeSuspected
from holdfast.failover_decider.core.nodes import boots, monitors, proofs, silence, watchdog
from holdfast.failover_decider.core.nodes.leadership import STAND_APART, rank, votes
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.placement.placement import well
from holdfast.failover_decider.core.state import NodeView, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, RecoveryPulse


def on_pulse(step: Step, pulse: MonitorPulse | RecoveryPulse) -> None:
    """A node beats: note what it says of itself, its groups and its layers."""
    known = step.state.nodes.get(pulse.node)
    view = boots.believed(step, known, pulse) if known is not None else None
    if view is None:
        return
    if known is not None and view.boot == known.boot:
        view = proofs.weighed(step, view, pulse)
        if not _counts_as_alive(view, pulse):
            step.set_node(_beats_on(step, view, pulse))
            return
    suspicion, kept = view.suspicion, None
    if suspicion is not None and _to_be_fenced_although_heard(step.state, view):
        kept = replace(suspicion, since=step.now)
    recovery, recovery_heard, signals = view.recovery, view.recovery_heard, view.signals
    volumes, booted = view.volumes, view.booted
    held = view.held
    match pulse:
        case RecoveryPulse() if recovery is None or pulse.now >= recovery.now:
            recovery, recovery_heard = pulse, step.now
            held = held or pulse.lease_valid
        case RecoveryPulse():
            pass  # overtaken by a later one: what it says of the groups is the past
        case MonitorPulse():
            signals = {**signals, pulse.service: tuple(pulse.signals)}
            if pulse.service == "storage_replication":
                volumes = tuple(pulse.volumes)
            if booted is None and pulse.uptime is not None:
                booted = step.now - pulse.uptime
    view = replace(
        view,
        heard=step.now,
        clock=max(view.clock, pulse.now),
        recovery=recovery,
        recovery_heard=recovery_heard,
        monitor_heard=monitors.heard(view, pulse, step.now),
        outlived=watchdog.outlived(step.state, view, pulse),
        signals=signals,
        volumes=volumes,
        booted=booted,
        held=held,
        machine=pulse.machine or view.machine,
        suspicion=kept,
        revocation=None,
        revoked=None,
    )
    step.set_node(view)
    if suspicion is not None and kept is None:
        silent = step.now - suspicion.since
        step.emit(
            NodeCleared(node=view.node, boot=pulse.boot, silent_for=silent),
            node_entity(view.node),
            suspicion.cause,
        )
        watchdog.on_cleared(step, view, suspicion)


def _to_be_fenced_although_heard(state: State, view: NodeView) -> bool:
    """Whether a stop failed in this boot: no pulse makes up for that, if a device can end it."""
    return bool(state.cluster.nodes[view.node].fence) and any(
        group.record.phase == Phase.FENCING
        and (group.record.owner, group.record.boot) == (view.node, view.boot)
        and group.record.reason
        for group in state.groups.values()
    )


def _counts_as_alive(view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> bool:
    """Whether a pulse of the current boot ends what has been begun against it.

    Not while it is being switched off, nor once it is said to be off: what arrives then is late, or
    it had taken that back (`proofs.py`). Once its lease was taken away, only a newer one
    shows that the node stopped everything and came back.
    """
    suspicion = view.suspicion
    if view.revocation is not None and view.revocation.term > 0:
        return (
            isinstance(pulse, RecoveryPulse)
            and pulse.lease_valid
            and pulse.term > view.revocation.term
        )
    if suspicion is None:
        return True
    if suspicion.recovery_only and not isinstance(pulse, RecoveryPulse):
        return False
    return not ending(suspicion)


def ending(suspicion: Suspicion) -> bool:
    """Whether a device is at work to switch it off, or says that it is off."""
    switching_off = suspicion.fencing is not None and suspicion.fencing.action == "off"
    return switching_off or suspicion.reported_off is not None


def _beats_on(step: Step, view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> NodeView:
    """What should have ended the node has not done so yet: until its next silence it is heard."""
    suspicion = view.suspicion
    if suspicion is None or not (suspicion.recovery_only or ending(suspicion)):
        return view
    if pulse.now <= view.clock:
        return view  # repeated, or overtaken by a later one
    outlived = view.outlived or watchdog.outlived(step.state, view, pulse)
    return replace(view, heard=step.now, clock=pulse.now, outlived=outlived)


def on_tick(step: Step) -> None:
    """Greet nodes that are new to this leader; suspect those that have fallen silent."""
    for name, before in step.state.nodes.items():
        view = _judged(step, before)
        if view.boot is None:
            view = _known(step, view)
        if view.suspicion is not None and view.suspicion.recovery_only:
            _monitor_silent_too(step, view, view.suspicion)
        if view.boot is None or view.suspicion is not None:
            continue
        if silence.explains_silence(step.state, view):
            continue
        if step.now - view.heard >= step.state.timing.suspect_after:
            _suspect(step, view)
        elif step.state.leading:
            if view.seen is None and view.clock > 0:
                _greet(step, view)
            if _recovery_silent(step.state, view, step.now):
                _suspect(step, step.node(name), recovery_only=True)


def _known(step: Step, view: NodeView) -> NodeView:
    """A node never heard here, but named by a record as an owner: it is silent from now on.

    Else a leader that started after the owner died would wait for ever for somebody it never knew.
    """
    if not (step.state.leading and step.state.records_loaded):
        return view
    boot = boots.of_record(step.state, view.node)
    if boot is not None:
        view = boots.unheard(view, boot, step.now)
        step.set_node(view)
    return view


def _judged(step: Step, view: NodeView) -> NodeView:
    """Note since when the node is well, and sound. Every decider does, for when it leads."""
    fine = well(step.state, view, step.now)
    if fine != (view.well_since > 0):
        view = replace(view, well_since=step.now if fine else 0.0)
        step.set_node(view)
    sound = layers.sound(step.state, view, step.now)
    if sound != (view.sound_since > 0):
        view = replace(view, sound_since=step.now if sound else 0.0)
        step.set_node(view)
    return view


def must_act(state: State, view: NodeView, now: float) -> bool:
    """Whether it is this decider that looks into a silent node.

    The leader does. When the silent node is the leader's own host, the candidates do, one after
    another, so that usually only the first of them asks the fence devices. Nobody does whose
    events are not recorded: what follows would have no cause.
    """
    if not state.recording:
        return False
    if state.leading:
        return True
    if not votes(state) or view.node != state.leader or view.boot != state.leader_boot:
        return False
    return now - view.heard >= state.timing.suspect_after + rank(state) * 2 * STAND_APART


def _greet(step: Step, view: NodeView) -> None:
    assert view.boot is not None
    root = step.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.PULSE,
            state=Health.OK,
            previous=Health.UNKNOWN,
            reason="its pulse is heard",
            instance=view.boot,
        ),
        node_entity(view.node),
    )
    seen = step.emit(NodeSeen(node=view.node, boot=view.boot), node_entity(view.node), root)
    step.set_node(replace(step.node(view.node), seen=seen))


def _recovery_silent(state: State, view: NodeView, now: float) -> bool:
    """Whether an owner's recovery is gone for so long that its lease has run out.

    Nobody would then stop its groups: only a fence can, though the node's monitor still beats.
    """
    return now - _recovery_since(state, view) >= state.timing.ttl and any(
        group.record.owner == view.node and group.record.boot == view.boot
        for group in state.groups.values()
    )


def _recovery_since(state: State, view: NodeView) -> float:
    """When recovery was last heard; whoever begins to lead listens for the suspicion time first.

    One that started later than that counts from its start; a new boot's recovery that
    was never heard is silent since the boot is believed in.
    """
    listened = state.leading_since + state.timing.suspect_after - state.timing.ttl
    return max(view.recovery_heard, view.boot_since, state.started, listened)


def _monitor_silent_too(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """From now on the whole node is silent. Only a watchdog was at work since recovery was."""
    if step.now - view.heard < step.state.timing.suspect_after:
        return
    since = suspicion.since if watchdog.armed(step.state, view) else view.heard
    step.set_suspicion(view.node, replace(suspicion, recovery_only=False, since=since))


def _suspect(step: Step, view: NodeView, *, recovery_only: bool = False) -> None:
    if not must_act(step.state, view, step.now):
        return
    assert view.boot is not None
    since = _recovery_since(step.state, view) if recovery_only else view.heard
    silent = step.now - since
    whose = "of its recovery, though its monitor is heard," if recovery_only else ""
    signal = step.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.HANDS if recovery_only else ProbeName.PULSE,
            state=Health.UNKNOWN,
            previous=Health.OK,
            reason=f"no pulse {whose} for {silent:.2f} s".replace("  ", " "),
            instance=view.boot,
            measurements={"silent_seconds": silent},
        ),
        node_entity(view.node),
    )
    cause = step.emit(
        NodeSuspected(node=view.node, boot=view.boot, silent_for=silent),
        node_entity(view.node),
        signal,
    )
    suspicion = Suspicion(
        cause=cause, signal=signal.cause, since=since, raised=step.now, recovery_only=recovery_only
    )
    step.set_suspicion(view.node, suspicion)
