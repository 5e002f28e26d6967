"""Resuming a group from the journal: adopt its resources, continue its job, or stop them."""

from msgspec import UNSET

from holdfast.codes import Code, SentCode
from holdfast.events import Health, Layer
from holdfast.events.hands import ResourceStarted
from holdfast.events.health import HealthSignal
from holdfast.kinds.adoptable import unmanaged
from holdfast.probes import ProbeName
from holdfast.recovery.core import arrivals, jobs, results
from holdfast.recovery.core.messages import Resumed
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import Action, Job, ResourceState
from holdfast.recovery.core.step import Step

NEW_BOOT = "a new boot: finding out whether anything still runs"
LEASE_PASSED = "the lease ran out while the recovery service was away"
"""The reason of a group that recovery stops right after its own restart."""

_ENDING = ("stop", "discard", "migrate")
ADDED = "the cluster file has new resources for it: checking whether they run"


def resume(step: Step, resumed: Resumed) -> None:
    """Fit the journal to the configuration, then decide what to do with what may be running."""
    state = step.state
    same_boot = state.boot == resumed.boot
    step.set(
        boot=resumed.boot,
        action=0,
        kill=state.kill if same_boot else None,
        arrival=state.arrival if same_boot else None,
        withheld=state.withheld if same_boot else {},
        escalations=state.escalations if same_boot else {},
        unrestored={
            name: one
            for name, one in state.unrestored.items()
            if same_boot and step.plan.guest_of(name)
        },
        resources={
            name: _carried_over(state.resource(name), same_boot=same_boot)
            for name in step.plan.names
        },
        unmanaged=tuple(name for name, one in step.plan.resources.items() if unmanaged(one)),
    )
    # What was called stopped while it was unmanaged may run (I4).
    taken_over = set(state.unmanaged) - set(step.state.unmanaged)
    unseen = tuple(
        n for n in step.plan.names if n in taken_over and state.resource(n).state == "stopped"
    )
    for name in unseen:
        step.set_resource(name, state="unknown")
    if not same_boot:
        step.set_order(not_after=0.0)
        if state.event and state.work is None:
            _begin_incident(step)
        confirm(step, NEW_BOOT, Code.NEW_BOOT)
    elif resumed.adopt:
        _adopt(step, resumed, unseen)
    elif state.work is not None or not step.state.all_stopped():
        confirm(step, LEASE_PASSED, Code.LEASE_PASSED)


def _begin_incident(step: Step) -> None:
    """The clean-up after a boot is no part of the last incident, which may be months old."""
    signal = HealthSignal(
        layer=Layer.APPLICATION,
        node=step.plan.node,
        observer=step.plan.node,
        probe=ProbeName.RESOURCE,
        state=Health.OK,
        previous=Health.UNKNOWN,
        reason=NEW_BOOT,
    )
    event = step.emit(signal, incident=None, cause=None)
    step.set(incident=event, event=event)


def _carried_over(known: ResourceState, *, same_boot: bool) -> ResourceState:
    """Of an older boot nothing is known any more, and its monotonic times mean nothing."""
    if same_boot:
        return known
    return ResourceState(
        instance=known.instance, token=known.token, starts=known.starts, earlier=True
    )


def _adopt(step: Step, resumed: Resumed, unseen: tuple[str, ...]) -> None:
    """The lease lasts. Finish what was begun; what runs is left to run (I10)."""
    state = step.state
    job = state.work
    for name in step.plan.names:
        known = state.resource(name)
        if known.state == "running" and name in resumed.alive:
            step.emit(
                ResourceStarted(
                    group=step.plan.group,
                    resource=name,
                    node=step.plan.node,
                    epoch=state.epoch,
                    instance=known.instance,
                    took=0.0,
                    adopted=True,
                ),
                incident=state.incident,
                cause=state.event,
                resource=name,
            )
    if state.held_arrival() is not None and not _arrival_fits(step):
        confirm(step, arrivals.CHANGED)
    elif job is not None:
        head, left = job.steps[0], _planned(step.plan, job)
        if job.kind not in ("start", "recover", *arrivals.JOBS) and not state.sending():
            # A stop that is under way has passed over what was unmanaged until now.
            left = (*jobs.stop_actions(unseen), *left)
        begun = head.verb == "start" and head.resource in step.plan.resources
        # A stop would end a guest that has arrived, so its start and its volumes' are repeated.
        arrived = bool(job.move) and head.resource in step.plan.receiving
        if begun and state.resource(head.resource).state == "starting" and not arrived:
            # How far that start came nobody knows: undo it, then do it again.
            left = (Action("stop", head.resource), *left)
        step.set_job(steps=left, attempt=job.attempt + (head.verb == "migrate"))
        if left:
            jobs.run_action(step)
        else:
            results.finish(step)
    elif state.phase == "stopped" and not state.all_stopped() and not state.held_arrival():
        confirm(step, ADDED)


def _arrival_fits(step: Step) -> bool:
    """Whether the arrival was prepared for the resources that the cluster file has now."""
    plan, state = step.plan, step.state
    added = any(one.state == "unknown" for one in state.resources.values())
    return plan.live_guest is not None and not (plan.retired or plan.former or added)


def _planned(plan: GroupPlan, job: Job) -> tuple[Action, ...]:
    """The actions that are left to do, but no start of what the file does not have any more."""
    return tuple(
        action
        for action in job.steps
        if action.resource in (plan.resources if action.verb in _ENDING else plan.startable)
    )


def confirm(step: Step, reason: str, code: SentCode = UNSET) -> None:
    """Probe each resource, and stop what runs: without a lasting lease it is not ours."""
    state = step.state
    known = state.event or ""
    step.set_order(migrated_at=None)
    if state.order is not None and state.order.action == "start":
        step.set_order(done=True, error=reason, lease_ended=True)
    jobs.begin(
        step,
        Job(
            kind="confirm",
            steps=(*arrivals.give_up(step, reason), *jobs.stop_actions(step.plan.names)),
            root=known,
            last=known,
            incident=state.incident or "",
            began=step.now,
            reason=reason,
            code=code,
        ),
        phase="unknown",
    )
