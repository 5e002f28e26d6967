"""Resuming a group from the journal: adopt its resources, continue its job, or stop them."""

from holdfast.events.hands import ResourceStarted
from holdfast.kinds.adoptable import unmanaged
from holdfast.recovery.core import jobs, results
from holdfast.recovery.core.messages import Resumed
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import Action, ResourceState, Work
from holdfast.recovery.core.step import Turn

LEASE_PASSED = "the lease ran out while the recovery service was away"
ADDED = "the cluster file has new resources for it: checking whether they run"


def resume(turn: Turn, resumed: Resumed) -> None:
    """Fit the journal to the configuration, then decide what to do with what may be running."""
    state = turn.state
    same_boot = state.boot == resumed.boot
    turn.set(
        boot=resumed.boot,
        action=0,
        kill=state.kill if same_boot else None,
        resources={
            name: _carried(state.resource(name), same_boot=same_boot) for name in turn.plan.names
        },
        unmanaged=tuple(name for name, one in turn.plan.resources.items() if unmanaged(one)),
    )
    # What was called stopped while it was unmanaged may run (I4).
    taken_over = set(state.unmanaged) - set(turn.state.unmanaged)
    unseen = tuple(
        n for n in turn.plan.names if n in taken_over and state.resource(n).state == "stopped"
    )
    for name in unseen:
        turn.set_resource(name, state="unknown")
    if not same_boot:
        _confirm(turn, results.NEW_BOOT)
    elif resumed.adopt:
        _adopt(turn, resumed, unseen)
    elif state.work is not None or not turn.state.all_stopped():
        _confirm(turn, LEASE_PASSED)


def _carried(known: ResourceState, *, same_boot: bool) -> ResourceState:
    """Of an older boot nothing is known any more, and its monotonic times mean nothing."""
    if same_boot:
        return known
    return ResourceState(
        instance=known.instance, token=known.token, starts=known.starts, earlier=True
    )


def _adopt(turn: Turn, resumed: Resumed, unseen: tuple[str, ...]) -> None:
    """The lease lasts. Finish what was begun; what runs is left to run (I10)."""
    state = turn.state
    work = state.work
    for name in turn.plan.names:
        known = state.resource(name)
        if known.state == "running" and name in resumed.alive:
            turn.emit(
                ResourceStarted(
                    group=turn.plan.group,
                    resource=name,
                    node=turn.plan.node,
                    epoch=state.epoch,
                    instance=known.instance,
                    took=0.0,
                    adopted=True,
                ),
                incident=state.incident,
                cause=state.event,
                resource=name,
            )
    if work is not None:
        head, left = work.steps[0], _planned(turn.plan, work)
        if work.kind not in ("start", "recover"):
            # A stop that is under way has passed over what was unmanaged until now.
            left = (*jobs.stop_steps(unseen), *left)
        begun = head.verb == "start" and head.resource in turn.plan.resources
        if begun and state.resource(head.resource).state == "starting":
            # How far that start came nobody knows: undo it, then do it again.
            left = (Action("stop", head.resource), *left)
        turn.set_work(steps=left)
        if left:
            jobs.take_step(turn)
        else:
            results.finish(turn)
    elif state.phase == "stopped" and not state.all_stopped():
        _confirm(turn, ADDED)


def _planned(plan: GroupPlan, work: Work) -> tuple[Action, ...]:
    """The steps that are left to do, but no start of what the file does not have any more."""
    return tuple(
        action
        for action in work.steps
        if action.resource in (plan.resources if action.verb == "stop" else plan.startable)
    )


def _confirm(turn: Turn, reason: str) -> None:
    """Look at each resource, and stop what runs: without a lasting lease it is not ours."""
    state = turn.state
    known = state.event or ""
    if state.order is not None and state.order.action == "start":
        turn.set_order(done=True, error=reason, lease_ended=True)
    jobs.begin(
        turn,
        Work(
            kind="confirm",
            steps=jobs.stop_steps(turn.plan.names),
            root=known,
            last=known,
            incident=state.incident or "",
            began=turn.now,
            reason=reason,
        ),
        phase="unknown",
    )
