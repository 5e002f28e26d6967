"""The core of one group: `decide(plan, state, input, now, mint) -> (state, effects)`.

A group has one job at a time, and runs one action of that job at a time. A higher epoch, a stop
order or the end of the lease replaces the job. What runs is known from the resources' states,
never from the job.
"""

from msgspec import UNSET

from holdfast.codes import Code
from holdfast.events import Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.ids import Mint
from holdfast.recovery.core import (
    arrivals,
    causes,
    escalation,
    jobs,
    orders,
    results,
    resume,
    strays,
)
from holdfast.recovery.core.messages import (
    ActionDone,
    ChecksPassed,
    Effect,
    Input,
    LeaseEnded,
    NotWanted,
    OrderReceived,
    ProbeNow,
    Resumed,
    ShutdownBegan,
    SignalReceived,
    Spawned,
    StrayStopped,
    Tick,
)
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, Job, Shutdown
from holdfast.recovery.core.step import Step
from holdfast.wire import SignalSummary

RUNNING = ("active", "recovering")
MIGRATION_ORDERED_WITHIN = 20.0
"""Seconds for which a machine that goes down keeps a live guest running for the leader's order."""


def decide(
    plan: GroupPlan,
    state: GroupState,
    event: Input,
    now: float,
    mint: Mint,
    suspended_until: float = 0.0,
) -> tuple[GroupState, list[Effect]]:
    """What one input leads to. Total: any input is allowed at any time. `now` is monotonic, and so
    is the time until which maintenance keeps it from restarting what failed."""
    step = Step(plan, state, now, mint, suspended_until)
    match event:
        case OrderReceived():
            orders.receive(step, event)
        case SignalReceived():
            _on_signal(step, event)
        case ChecksPassed():
            causes.checks_passed(step, event)
            escalation.checks_passed(step, event)
        case Spawned():
            _spawned(step, event)
        case ActionDone():
            results.action_done(step, event)
        case StrayStopped():
            strays.stopped(step, event)
        case ShutdownBegan() if _may_migrate(step):
            _await_migration(step, event)
        case LeaseEnded() | ShutdownBegan():
            _end_all(step, event)
        case Resumed():
            resume.resume(step, event)
        case Tick() if state.shutdown is not None and now >= state.shutdown.until:
            _end_all(step, state.shutdown)
        case Tick():
            jobs.on_tick(step)
            arrivals.expire(step)
        case NotWanted():
            arrivals.not_wanted(step)
        case ProbeNow():
            jobs.probe_now(step)
    return step.finish()


def failed_resource(plan: GroupPlan, state: GroupState, signal: SignalSummary) -> str | None:
    """The resource that a signal would restart: it is ours, runs, and is not handled already."""
    if signal.state is not Health.FAILED:
        return None
    if signal.layer is not Layer.APPLICATION or signal.node != plan.node:
        return None
    for name, known in state.resources.items():
        ours = signal.entity == resource_entity(plan.group, name)
        running = bool(known.instance) and known.instance == signal.instance
        if ours and running and known.handled != signal.event:
            serves = state.phase == "active" or state.sending()
            heeded = serves or _awaited_guest(plan, state) == name
            return name if heeded and name not in state.unrestored else None
    return None


def _awaited_guest(plan: GroupPlan, state: GroupState) -> str | None:
    """The guest that a local recovery waits for, if its restart would do all that is left to do.

    A guest that hangs is not left so for the whole `start_timeout` of a service in it.
    """
    job = state.work
    guest = plan.guest_of(job.steps[0].resource) if job and job.kind == "recover" else None
    if job is None or guest is None or any(one.verb == "stop" for one in job.steps):
        return None
    covered = {one.resource for one in job.steps} <= set(plan.with_dependents(guest))
    return guest if covered else None


def _on_signal(step: Step, received: SignalReceived) -> None:
    """A failed application is restarted here, if its cause allows that."""
    name = failed_resource(step.plan, step.state, received.signal)
    if name is None or step.state.shutdown is not None:
        return
    if step.state.sending():
        _call_off(step, name, received)
    else:
        causes.respond(step, name, received)


def _call_off(step: Step, name: str, received: SignalReceived) -> None:
    """End the migration for a failure that calls for a restart; the signal's repetition gets that.

    A move has one attempt, so a second `migrate` ends the first and finds out where the guest is.
    """
    job, signal = step.state.work, received.signal
    assert job is not None
    due = step.now >= causes.restart_at(step.plan, step.state, name, received)
    cured_by_move = signal.slow and name in step.state.failing()
    if due and not cured_by_move and not job.reason:
        reason = f"{name} has failed during the migration: {signal.reason}"[:900]
        step.set_job(reason=reason, attempt=job.attempt + 1)
        jobs.run_action(step)


def _spawned(step: Step, event: Spawned) -> None:
    """Note a new process while its start goes on, so that a stop, or a restart of us, finds it."""
    if step.state.resource(event.resource).token == event.token:
        step.set_resource(event.resource, instance=event.instance, pid=event.pid)


def _may_migrate(step: Step) -> bool:
    """Whether the group's guest may yet leave a machine that goes down without being stopped."""
    movable = step.plan.moving is not None and step.now >= step.suspended_until
    live = step.state.phase == "active" and step.plan.live_guest is not None
    return step.state.sending() or (live and movable)


def _await_migration(step: Step, began: ShutdownBegan) -> None:
    if step.state.shutdown is not None:
        return
    sending = step.state.sending()
    until = step.now + (step.plan.leaves_within if sending else MIGRATION_ORDERED_WITHIN)
    step.set(shutdown=Shutdown(began.event, began.incident, began.reason, until))
    if not sending:  # the leader takes the move's cause from the report
        step.set(event=began.event, incident=began.incident)


def _end_all(step: Step, event: LeaseEnded | ShutdownBegan | Shutdown) -> None:
    """Stop everything. Only an order with a higher epoch starts the group again."""
    step.set(shutdown=None)
    state = step.state
    if state.sending():
        given_up = ActionDone(number=state.action, ok=False, took=0.0, reason=event.reason)
        results.action_done(step, given_up)
        return
    if state.phase == "stopped" and state.held_arrival() is not None:
        arrivals.discard(step, event.reason)
        return
    stopping = state.work is not None and state.work.kind in ("stop", "lease", "confirm")
    code = event.code if isinstance(event, LeaseEnded) else UNSET
    if stopping:
        # Such a stop began before the end of the lease was recorded.
        if code == Code.LEASE_PASSED and Code.LEASE_PASSED.applies(state.code, state.reason):
            step.set_job(root=event.event, last=event.event, incident=event.incident)
            step.set(event=event.event, incident=event.incident)
        jobs.probe_now(step)
        return
    if state.work is None and state.all_stopped():
        return
    step.set_order(done=True, error=event.reason, event=event.event, lease_ended=True)
    step.set(resumable=state.phase in RUNNING)
    jobs.begin(
        step,
        Job(
            kind="lease",
            steps=(*arrivals.give_up(step, event.reason), *jobs.stop_actions(step.plan.names)),
            root=event.event,
            last=event.event,
            incident=event.incident,
            began=step.now,
            reason=event.reason,
            code=code,
        ),
        phase="stopping",
    )
