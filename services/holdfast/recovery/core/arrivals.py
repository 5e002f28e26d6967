"""The target of a live migration: the orders `receive` and `discard`, and the arrival they control.

An arrival is a paused guest, or the readiness for one. The group stays `stopped` meanwhile, and
keeps its epoch. Only the start of the same move takes the arrival over. Every other job discards
the arrival first, guest before volumes, so that stale memory never meets a volume that it can
write.
"""

from typing import Any, Literal

from holdfast.events.hands import MigrationStep
from holdfast.recovery.core import jobs
from holdfast.recovery.core.state import Action, Arrival, GroupState, Job
from holdfast.recovery.core.step import Step
from holdfast.structs import replace
from holdfast.wire import Order, OrderReply

KEPT_FOR = 12 * 3600.0
"""Seconds after which an arrival is discarded without an order. A large guest may take hours."""
UNCLAIMED = "no order has followed the migration"
CHANGED = "the cluster file has changed the group"
DISCARDED = "the arrival was discarded"
JOBS = ("receive", "discard")


def is_known(state: GroupState, order: Order) -> bool:
    """Whether a `receive` or a `discard` has nothing to begin."""
    arrival = _named(state, order)
    if order.action == "receive":
        return arrival is not None
    # Any other job discards the arrival already, or is the start that takes it over.
    busy = state.work is not None and state.work.kind != "receive"
    return arrival is None or arrival.stage == "over" or busy


def is_done(state: GroupState, order: Order) -> bool:
    """Whether the reply to a `receive` or a `discard` is final."""
    arrival = _named(state, order)
    if arrival is None:
        return True
    return arrival.stage != "receiving" if order.action == "receive" else arrival.stage == "over"


def reply(step: Step, order: Order) -> OrderReply:
    """How a `receive` or a `discard` stands."""
    arrival = _named(step.state, order)
    return OrderReply(
        intent=order.intent,
        accepted=True,
        done=is_done(step.state, order),
        error=arrival.error if arrival and order.action == "receive" else "",
        event=arrival.event if arrival else None,
        takes=step.plan.takes(order.action),
    )


def is_resumed_by(state: GroupState, order: Order) -> bool:
    """Whether the start belongs to the move that brought the guest, and no epoch lies between."""
    arrival = _named(state, order)
    return arrival is not None and (arrival.stage, arrival.epoch + 1) == ("ready", order.epoch)


def receive(step: Step, order: Order, accepted: str) -> None:
    """Prepare for the order's move, in place of any earlier one."""
    assert order.live
    plan = step.plan
    steps = (*_discards(step), *(Action("receive", name) for name in plan.receiving))
    arrival = Arrival(
        move=order.live.move,
        peer=order.live.peer,
        epoch=order.epoch,
        not_after=order.not_after,
        until=step.now + KEPT_FOR,
        event=accepted,
        incident=order.incident,
    )
    step.set(arrival=arrival)
    _begin(step, "receive", steps)


def discard(step: Step, reason: str, cause: str | None = None) -> None:
    """Remove the arrival by a job of its own. `cause`: an event of the arrival's incident."""
    assert step.state.arrival is not None
    _set(step, event=cause or step.state.arrival.event)
    _begin(step, "discard", give_up(step, reason))


def give_up(step: Step, reason: str = DISCARDED) -> tuple[Action, ...]:
    """Let no start take the arrival over any more. Returns the actions that remove it."""
    if (arrival := step.state.held_arrival()) is not None:
        _set(step, stage="discarding", error=arrival.error or reason)
    return _discards(step)


def expire(step: Step) -> None:
    """Discard an arrival for which neither a start nor a `discard` has come in time."""
    arrival = step.state.held_arrival()
    if arrival is not None and step.state.work is None and step.now >= arrival.until:
        discard(step, UNCLAIMED)


def not_wanted(step: Step) -> None:
    """The cluster file has no live guest of the group on this node any more."""
    job = step.state.work
    if step.state.held_arrival() is not None and (job is None or job.kind == "receive"):
        discard(step, CHANGED)


def ready(step: Step, job: Job) -> None:
    """Every resource is ready for the guest."""
    _set(step, stage="ready", event=_emit(step, job, "ready"))


def discarded(step: Step, job: Job) -> None:
    """One resource's part of the arrival is removed. The arrival ends with the last part."""
    if job.kind != "receive" and not any(one.verb == "discard" for one in job.steps[1:]):
        _set(step, stage="over", event=_emit(step, job, "discarded"))


def _named(state: GroupState, order: Order) -> Arrival | None:
    arrival = state.arrival
    return arrival if arrival and order.live and arrival.move == order.live.move else None


def _discards(step: Step) -> tuple[Action, ...]:
    names = step.plan.discarding if step.state.held_arrival() else ()
    return tuple(Action("discard", name) for name in names)


def _begin(step: Step, kind: Literal["receive", "discard"], steps: tuple[Action, ...]) -> None:
    """Unlike `jobs.begin`, this leaves the group's phase and its explanation as they are."""
    arrival = step.state.arrival
    assert arrival is not None
    root = arrival.event
    job = Job(
        kind=kind, steps=steps, root=root, last=root, incident=arrival.incident, began=step.now
    )
    step.set(work=job, action=0)
    jobs.run_action(step)


def _set(step: Step, **changes: Any) -> None:
    assert step.state.arrival is not None
    step.set(arrival=replace(step.state.arrival, **changes))


def _emit(step: Step, job: Job, reached: Literal["ready", "discarded"]) -> str:
    arrival = step.state.arrival
    assert arrival is not None
    data = MigrationStep(
        group=step.plan.group,
        node=step.plan.node,
        peer=arrival.peer,
        epoch=arrival.epoch,
        step=reached,
        took=step.now - job.began,
        reason=arrival.error,
    )
    return step.emit(data, incident=arrival.incident, cause=arrival.event)
