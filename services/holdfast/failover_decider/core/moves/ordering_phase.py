"""The phases `stopping` and `starting`: an order to the owner, until it has an end."""

from holdfast.failover_decider.core.messages import OrderAnswered
from holdfast.failover_decider.core.moves.orders import (
    heard,
    keep_ordering,
    matches,
    note,
    overdue,
    turned_down,
)
from holdfast.failover_decider.core.moves.transitions import (
    called_off,
    changed,
    confirm,
    owner_rebooted,
    start_or_hold,
    step_failed,
)
from holdfast.failover_decider.core.moves.writing import cause_of, next_intent, write
from holdfast.failover_decider.core.nodes.silence import silent_past_ttl, stopped_with_it
from holdfast.failover_decider.core.rules import reboots
from holdfast.failover_decider.core.rules.retry import extra_time_over
from holdfast.failover_decider.core.rules.verdicts import owner_of
from holdfast.failover_decider.core.state import Cause, GroupView
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.structs import replace


def on_order_answered(step: Step, answer: OrderAnswered) -> None:
    """Recovery reports how an order stands. Only `done` without an error is success."""
    view = step.state.groups.get(answer.order.group)
    if view is None or not step.state.leading or not matches(view, answer):
        return
    reply = answer.reply
    if not reply.done:
        heard(step, view, reply)
        return
    note(step, answer)
    after = cause_of(view)
    done = Cause(after.incident, reply.event) if reply.event else after
    view = replace(view, done=done, failing=tuple(reply.failing))
    step.set_group(view)
    if reply.error:
        if reply.runs_on and view.record.phase == Phase.STOPPING:
            called_off(step, view, reply.error)
        else:
            step_failed(step, view, reply.error, lease_ended=reply.lease_ended)
    elif view.record.phase == Phase.STARTING:
        runs = changed(view, phase=Phase.ACTIVE, intent=None, reason="", since=done.cause)
        failed = {boot: why for boot, why in runs.failed_starts.items() if boot != runs.boot}
        write(step, view, replace(runs, failed_starts=failed))
    else:
        start_or_hold(step, view, "stop")


def see_order_through(step: Step, view: GroupView) -> None:
    """Send it again and again; or fence an owner that is lost meanwhile."""
    owner = owner_of(step.state, view)
    suspicion = owner.suspicion
    lost = suspicion is not None and (
        suspicion.proof is not None or silent_past_ttl(step.state, suspicion, step.now)
    )
    if reboots.rebooted(owner, view.record):
        owner_rebooted(step, view, owner, view.record.phase)
    elif stopped_with_it(owner, view.record):
        start_or_hold(step, view, view.record.phase)
    elif lost:
        intent = next_intent(step, view, view.record.phase, interrupted=True)
        write(step, view, changed(view, phase=Phase.FENCING, intent=intent))
    elif not view.confirmed:
        confirm(step, view)
    elif turned_down(view, owner, step.now):
        step_failed(step, view, f"recovery on {owner.node} refuses the order: {view.not_taken}")
    elif extra_time_over(step.state, view, step.now):
        step_failed(step, view, f"it is slow on {owner.node}, and another node could run it by now")
    elif overdue(step.state, view, step.now):
        why = f": {view.not_taken}" if view.not_taken else ""
        step_failed(step, view, f"recovery on {owner.node} did not finish it in time{why}")
    elif owner.clock > 0:
        keep_ordering(step, view, owner)
