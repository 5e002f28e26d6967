"""Orders from the decider: which are refused and why, and the job that an accepted one begins."""

from holdfast.events import Draft
from holdfast.events.fields import group_entity
from holdfast.events.hands import OrderAccepted, OrderRefused
from holdfast.recovery.core import escalation, jobs
from holdfast.recovery.core.messages import OrderReceived, Refuse, Reply
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, Job, JobKind, OrderState
from holdfast.recovery.core.step import Step
from holdfast.structs import replace
from holdfast.wire import Order, OrderReply

NO_LEASE = "no_lease"
UNGUARDED = "unguarded"
NOT_ARMED = "nothing was armed for it, as it was to be refused"
LOCAL_REFUSALS = (NO_LEASE, UNGUARDED)
"""The kinds of refusal that are not the sender's mistake."""


def receive(step: Step, received: OrderReceived) -> None:
    """Refuse, answer how a known order stands, or accept a new one."""
    order = received.order
    refusal = _refusal(step, received)
    if refusal is not None:
        step.later(refuse(order, step.plan.node, step.mint(), *refusal))
        return
    if order.rearm:
        event = _accepted(step, order, "rearm")
        escalation.rearm(step)
        step.later(Reply(OrderReply(intent=order.intent, accepted=True, done=True, event=event)))
        return
    if not _is_known(step.state, order):
        _accept(step, order, received.leaving)
    step.later(Reply(_reply(step, order)))


def refuse(order: Order, node: str, event_id: str, kind: str, reason: str) -> Refuse:
    """The refusal of an order: reply, event, and the kind under which it is counted.

    The event names the order's cause only if nothing but this node speaks against the order: what
    a stale or forged one names may not exist, and the event log could then never be proven again.
    """
    trusted = kind in LOCAL_REFUSALS
    data = OrderRefused(
        group=order.group,
        node=node,
        action=order.action,
        epoch=order.epoch,
        intent=order.intent,
        reason=reason,
    )
    return Refuse(
        order=order,
        reply=OrderReply(intent=order.intent, accepted=False, error=reason),
        draft=Draft(
            id=event_id,
            data=data,
            entity=group_entity(order.group),
            incident=order.incident if trusted else None,
            cause=order.cause if trusted else None,
        ),
        kind=kind,
    )


def begins(plan: GroupPlan, state: GroupState, received: OrderReceived, now: float) -> bool:
    """Whether a start would begin with this order, once the node is guarded.

    What says no here says no later, too: reasons to refuse an order do not pass.
    """
    order = received.order
    if order.action != "start" or order.rearm or _is_known(state, order):
        return False
    # A refusal emits nothing, so this step needs no ids and is forgotten.
    return _refusal(Step(plan, state, now, str), replace(received, unguarded="")) is None


def is_repeated(state: GroupState, order: Order, at: float) -> bool:
    """Whether this order, received at that time, would only be told how it stands."""
    return _is_known(state, order) and at <= order.not_after


def _refusal(step: Step, received: OrderReceived) -> tuple[str, str] | None:
    """Kind and reason if the order must not be taken."""
    order, plan, state = received.order, step.plan, step.state
    if order.node != plan.node:
        return "forged", f"the order is for node {order.node}, this is {plan.node}"
    if order.boot != plan.boot:
        return "stale", f"the order is for boot {order.boot}, this boot is {plan.boot}"
    if step.now > order.not_after:
        return "stale", f"the order expired {step.now - order.not_after:.3f} s ago"
    if order.rearm:
        runs = order.epoch == state.epoch and state.phase in ("active", "recovering")
        return None if runs else ("stale", f"the group does not run here at epoch {order.epoch}")
    if _is_known(state, order):
        return None
    if order.epoch < state.epoch:
        return "stale", f"epoch {order.epoch} is below {state.epoch}, the highest seen here"
    if order.action == "start":
        if not plan.startable:
            return "forged", f"by its cluster file {plan.node} does not run group {plan.group}"
        if order.epoch == state.epoch:
            return "stale", f"epoch {order.epoch} was already used here; a start needs a higher one"
        if step.now >= received.act_until:
            return NO_LEASE, "this node does not hold its lease, so it may start nothing"
        if received.unguarded:
            return UNGUARDED, received.unguarded
    return None


def _is_known(state: GroupState, order: Order) -> bool:
    """One move may stop and start under one intent, so action and epoch belong to the key."""
    known, key = state.order, (order.intent, order.action, order.epoch)
    return known is not None and (known.intent, known.action, known.epoch) == key


def _reply(step: Step, order: Order) -> OrderReply:
    state = step.state
    assert state.order is not None
    return OrderReply(
        intent=order.intent,
        accepted=True,
        done=state.order.done,
        error=state.order.error,
        event=state.order.event,
        lease_ended=state.order.lease_ended,
        runs_on=state.order.runs_on,
        kill=state.kill,
        failing=list(state.order.failing),
        takes=step.plan.takes(order.action) + state.order.patience * len(step.plan.startable),
    )


def _accepted(step: Step, order: Order, action: str) -> str:
    return step.emit(
        OrderAccepted(
            group=order.group,
            node=step.plan.node,
            action=action,
            epoch=order.epoch,
            intent=order.intent,
        ),
        incident=order.incident,
        cause=order.cause,
    )


def _accept(step: Step, order: Order, leaving: str) -> None:
    """Begin what is ordered. A start on a machine that goes down is over at once: its epoch is used
    up, so whoever ordered it may know from the next report that nothing runs here."""
    accepted = _accepted(step, order, order.action)
    step.set(
        epoch=order.epoch,
        order=OrderState(
            action=order.action,
            epoch=order.epoch,
            intent=order.intent,
            patience=order.patience if order.action == "start" else 0.0,
            handover=order.handover is True,
            unrestored=tuple(order.unrestored or ()),
        ),
        resumable=False,
    )
    names, ran = step.plan.names, step.state.phase == "active"
    kind: JobKind = order.action
    if order.action == "start" and leaving:
        step.set_order(done=True, error=leaving, event=accepted, lease_ended=True)
        kind, todo = "lease", jobs.stop_actions(names)
    elif order.action == "start":
        escalation.begin_anew(step, tuple(order.unrestored or ()))
        # Whatever may be left of an earlier epoch goes first; nothing is taken for stopped.
        left = tuple(n for n in names if step.state.resource(n).state != "stopped")
        todo = jobs.stop_actions(left) + jobs.start_actions(step.plan.startable)
    else:
        # Also what is believed stopped is probed again: the reply is a fence proof.
        todo = jobs.stop_actions(names)
    begun = Job(
        kind=kind,
        steps=todo,
        root=accepted,
        last=accepted,
        incident=order.incident,
        began=step.now,
        ran=ran,
        reason=leaving if kind == "lease" else "",
    )
    jobs.begin(step, begun, phase="starting" if kind == "start" else "stopping")
