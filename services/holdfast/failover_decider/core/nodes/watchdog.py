"""The proof by watchdog: a node that was seen to have armed one has been reset with its lease.

Recovery pets it only after a majority renewed the lease, and only while its time-out ends before
the lease does; it arms it before its first start and disarms it when nothing runs. Linux pets it
once more when recovery dies (`watchdog_release`), which may happen just before it acts. So its time
counts once more from when a majority's promises have run out, which the revocation sees to; after
that nothing of that boot runs.

A node that is heard in the same boot when its watchdog should have ended it denies that, even if it
falls silent later. Either recovery stopped all in time and disarmed it, and will say so; or the
watchdog does not work, and what recovery ran goes on without it. So that is said at once.

The watchdog of a virtual machine stands still while that is paused. It is no proof where the
cluster file declares the node a guest, nor once a hypervisor says that it keeps the node's memory.
"""

from holdfast.config import machines
from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.state import Cause, NodeView, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, Proof, RecoveryPulse, WatchdogExpired


def endable(state: State, view: NodeView) -> bool:
    """Whether a fence device or its watchdog can end what runs there."""
    return bool(state.cluster.nodes[view.node].fence) or armed(state, view)


def armed(state: State, view: NodeView) -> bool:
    """Whether its recovery said last that it is, at the epoch of all that the records give it."""
    reported = view.recovery.watchdog if view.recovery and not view.outlived else None
    if (
        reported is None
        or not reported.armed
        or not machines.watchdog_proves(state.cluster, view.node)
        or reported.timeout > state.timing.ttl - state.timing.margin
    ):
        return False
    for group in state.groups.values():
        record = group.record
        if record.owner != view.node or record.boot != view.boot:
            continue
        report = view.report(group.group)
        if report is None or report.epoch != record.epoch:
            return False
    return True


def expired(state: State, view: NodeView, now: float) -> WatchdogExpired | None:
    """The proof, if the node has been silent long enough for it. Its lease is revoked next.

    A monitor that is still heard says that no watchdog has acted, whatever recovery had said.
    """
    suspicion = view.suspicion
    assert suspicion is not None
    if (
        suspicion.recovery_only
        or now - suspicion.since < state.timing.ttl
        or not armed(state, view)
    ):
        return None
    assert view.boot is not None
    assert view.recovery is not None
    assert view.recovery.watchdog is not None
    return WatchdogExpired(node=view.node, boot=view.boot, timeout=view.recovery.watchdog.timeout)


def counts_on_for(proof: Proof | None) -> float:
    """Seconds for which the node may run on once a majority took its lease away."""
    return proof.timeout if isinstance(proof, WatchdogExpired) else 0.0


def unproven(state: State, view: NodeView) -> str:
    """Why neither a device nor a watchdog has ended it."""
    if not machines.watchdog_proves(state.cluster, view.node):
        return f"it has no fence device, and {machines.PAUSED}"
    if view.outlived:
        return (
            "it has no fence device, and its watchdog has not reset it: its monitor was still heard"
        )
    return "it has no fence device, and did not report an armed watchdog for its groups"


def outlived(state: State, view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> bool:
    """Whether the node outlives its armed watchdog. A pulse of recovery clears that.

    By the node's own clock: a pulse that was sent before and is late says nothing.
    """
    reported = view.recovery.watchdog if view.recovery is not None else None
    if isinstance(pulse, RecoveryPulse) or view.recovery is None or reported is None:
        return False
    over = view.recovery.now + state.timing.ttl + reported.timeout + state.timing.suspect_after
    return view.outlived or (reported.armed and pulse.now >= over)


def on_still_on(step: Step, node: str) -> None:
    """After an order to switch it off, a hypervisor keeps the node's memory, watchdog included."""
    view = step.node(node)
    if armed(step.state, view):
        step.set_node(replace(view, outlived=True))


def on_tick(step: Step) -> None:
    """Say, once, whose watchdog has not acted. Leaders only."""
    for view in step.state.nodes.values() if step.state.leading else ():
        suspicion = view.suspicion
        if suspicion is not None and view.outlived and suspicion.unended is None:
            silent = step.now - suspicion.since
            reason = (
                f"armed, and has not reset the node, whose recovery is silent for {silent:.1f} s: "
                "its groups may still be running, and are started nowhere else"
            )
            reported = _signal(step, view, Health.FAILED, reason, suspicion.cause)
            step.set_suspicion(view.node, replace(suspicion, unended=reported))


def on_cleared(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """Recovery is back: what was said of its watchdog is taken back, but not into `ok`."""
    if suspicion.unended is not None:
        reason = "recovery is heard again; it is unknown whether the watchdog works"
        _signal(step, view, Health.UNKNOWN, reason, suspicion.unended)


def _signal(step: Step, view: NodeView, health: Health, reason: str, after: Cause) -> Cause:
    failed = health is Health.FAILED
    return step.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.WATCHDOG,
            state=health,
            previous=Health.UNKNOWN if failed else Health.FAILED,
            reason=reason,
            instance=view.boot or "",
        ),
        node_entity(view.node),
        after,
    )
