"""Orders from the decider: which are refused and why, and the job that an accepted one begins."""

from typing import Literal

from msgspec import UNSET

from holdfast.events import Draft
from holdfast.events.fields import group_entity
from holdfast.events.hands import OrderAccepted, OrderRefused
from holdfast.recovery.core import arrivals, escalation, jobs
from holdfast.recovery.core.messages import OrderReceived, Refuse, Reply
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import Action, GroupState, Job, JobKind, OrderState
from holdfast.recovery.core.step import Step
from holdfast.structs import replace
from holdfast.wire import Order, OrderReply

NO_LEASE = "no_lease"
UNGUARDED = "unguarded"
UNFIT = "unfit"
NOT_ARMED = "nothing was armed for it, as it was to be refused"
LOCAL_REFUSALS = (NO_LEASE, UNGUARDED, UNFIT)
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
    if _is_known(step.state, order):
        pass
    elif order.action == "receive":
        arrivals.receive(step, order, _accepted(step, order, order.action))
    elif order.action == "discard":
        _accepted(step, order, order.action)
        arrivals.discard(step, "the move was called off")
    else:
        _accept(step, order, order.action, received.leaving)
    reply = arrivals.reply if order.action in arrivals.JOBS else _reply
    step.later(Reply(reply(step, order)))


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
    """Whether a start or an arrival would begin with this order, once the node is guarded.

    What says no here says no later, too: reasons to refuse an order do not pass.
    """
    order = received.order
    if order.action not in ("start", "receive") or order.rearm or _is_known(state, order):
        return False
    # A refusal emits nothing, so this step needs no ids and is forgotten.
    return _refusal(Step(plan, state, now, str), replace(received, unguarded="")) is None


def is_repeated(state: GroupState, order: Order, at: float) -> bool:
    """Whether this order, received at that time, would only be told how it stands."""
    return _is_known(state, order) and at <= order.not_after


def is_under_way(state: GroupState, order: Order) -> bool:
    """Whether the end of an accepted order, or of the one that replaced it, is still to come."""
    if order.action in arrivals.JOBS:
        return not arrivals.is_done(state, order)
    return state.order is not None and not state.order.done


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
    if order.action in arrivals.JOBS and not order.live:
        return "forged", f"the order to {order.action} names no migration"
    if _is_known(state, order) or order.action == "discard":
        return None
    highest = max(state.epoch, arrival.epoch if (arrival := state.held_arrival()) else 0)
    if order.epoch < highest:
        return "stale", f"epoch {order.epoch} is below {highest}, the highest seen here"
    if order.live and (reason := _outdated(state, order)):
        return "stale", reason
    if order.action == "receive" and (reason := _cannot_receive(step, received)):
        return UNFIT, reason
    if order.action == "start":
        if not plan.startable:
            return "forged", f"by its cluster file {plan.node} does not run group {plan.group}"
        if order.epoch == highest:
            return "stale", f"epoch {order.epoch} was already used here; a start needs a higher one"
    if order.action != "stop":
        if step.now >= received.act_until:
            return NO_LEASE, "this node does not hold its lease, so it may start nothing"
        if received.unguarded:
            return UNGUARDED, received.unguarded
    return None


def _outdated(state: GroupState, order: Order) -> str:
    """Why a live migration's order is too late. Moves that are called off share their epoch, so
    the expiry tells which order was sent later."""
    last = state.arrival if order.action == "receive" else state.order
    if last is not None and (order.epoch, order.not_after) < (last.epoch, last.not_after):
        return "a later order has been accepted"
    if order.action == "stop" and state.phase == "starting":
        return "the group is being started here"
    return ""


def _cannot_receive(step: Step, received: OrderReceived) -> str:
    plan, state = step.plan, step.state
    if plan.live_guest is None:
        return f"by the cluster file of {plan.node}, no guest of {plan.group} migrates live"
    if state.phase != "stopped":
        return f"the group is {state.phase} on {plan.node}"
    return received.leaving


def _is_known(state: GroupState, order: Order) -> bool:
    """One move may stop and start under one intent, and stop again without a migration."""
    if order.action in arrivals.JOBS:
        return arrivals.is_known(state, order)
    known, key = state.order, (order.intent, order.action, order.epoch)
    if known is None or (known.intent, known.action, known.epoch) != key:
        return False
    return order.action == "start" or bool(order.live) or not known.move


def _reply(step: Step, order: Order) -> OrderReply:
    state = step.state
    assert state.order is not None
    migrated_at = state.order.migrated_at if state.order.done and not state.order.error else None
    takes = step.plan.takes(order.action)
    if order.live and state.work is not None:
        takes += step.now - state.work.began  # the guest's kind limits a migration by its progress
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
        takes=takes + state.order.patience * len(step.plan.startable),
        migrated=UNSET if migrated_at is None else max(0.0, step.now - migrated_at),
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


def _accept(step: Step, order: Order, action: Literal["start", "stop"], leaving: str) -> None:
    """Begin what is ordered. A start on a machine that goes down is over at once: its epoch is used
    up, so whoever ordered it may know from the next report that nothing runs here."""
    state, guest = step.state, _running_guest(step)
    migrates = action == "stop" and bool(order.live) and guest is not None
    resumes = action == "start" and not leaving and arrivals.is_resumed_by(state, order)
    accepted = _accepted(step, order, "migrate" if migrates else "resume" if resumes else action)
    step.set(
        epoch=order.epoch,
        order=OrderState(
            action=action,
            epoch=order.epoch,
            intent=order.intent,
            patience=order.patience if order.action == "start" else 0.0,
            handover=order.handover is True,
            leaves_site=order.leaves_site is True,
            unrestored=tuple(order.unrestored or ()),
            move=order.live.move if order.live else "",
            not_after=order.not_after,
        ),
        resumable=False,
    )
    names, ran = step.plan.names, state.phase == "active" or state.sending()
    if migrates and (why := _cannot_migrate(step, ran=ran)):
        step.set_order(done=True, error=why, event=accepted, runs_on=True)
        return
    kind: JobKind = action
    if order.action == "start" and leaving:
        step.set_order(done=True, error=leaving, event=accepted, lease_ended=True)
        kind, todo = "lease", jobs.stop_actions(names)
    elif order.action == "start":
        escalation.begin_anew(step, tuple(order.unrestored or ()))
        # Whatever may be left of an earlier epoch goes first; nothing is taken for stopped.
        left = tuple(n for n in names if step.state.resource(n).state != "stopped")
        todo = jobs.stop_actions(left) + jobs.start_actions(step.plan.startable)
        for volume in step.plan.receiving[:-1] if resumes else ():
            step.set_resource(volume, state="starting")  # all at once: see `jobs.alongside`
    else:
        # Also what is believed stopped is probed again: the reply is a fence proof.
        todo = jobs.stop_actions(names)
    if migrates and guest is not None:
        if state.shutdown is not None:
            step.set(shutdown=replace(state.shutdown, until=step.now + step.plan.leaves_within))
        todo = (Action("migrate", guest), *todo)
    live = order.live if migrates or resumes else UNSET
    begun = Job(
        kind=kind,
        steps=todo if resumes else (*arrivals.give_up(step), *todo),
        root=accepted,
        last=accepted,
        incident=order.incident,
        began=step.now,
        ran=ran and (migrates or not state.sending()),  # the guest may have left this moment
        reason=leaving if kind == "lease" else "",
        move=live.move if live else "",
        peer=live.peer if live else "",
    )
    jobs.begin(step, begun, phase="starting" if kind == "start" else "stopping")


def _running_guest(step: Step) -> str | None:
    """The guest that an order to migrate must not shut down: it runs, and no stop has begun."""
    state = step.state
    if state.phase in ("stopping", "unknown") and not state.sending():
        return None
    guests = (name for name, one in step.plan.resources.items() if one.is_guest)
    return next((name for name in guests if state.resource(name).state == "running"), None)


def _cannot_migrate(step: Step, *, ran: bool) -> str:
    plan = step.plan
    if plan.live_guest is None:
        return f"by the cluster file of {plan.node}, no guest of {plan.group} migrates live"
    return "" if ran else f"the group is {step.state.phase} on {plan.node}: {step.state.reason}"
