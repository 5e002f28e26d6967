"""The phases `stopping` and `starting`: an order to the owner, until it has an end."""

from holdfast.failover_decider.core.messages import OrderAnswered
from holdfast.failover_decider.core.moves import live_move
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
    interrupt,
    owner_rebooted,
    start_or_hold,
    step_failed,
)
from holdfast.failover_decider.core.moves.writing import cause_of, next_intent, write
from holdfast.failover_decider.core.nodes.silence import is_lost, stopped_with_it
from holdfast.failover_decider.core.placement.placement import alive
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
    migration = view.record.migration
    if migration == "preparing":
        live_move.on_prepared(step, view, reply)
    elif reply.error:
        if reply.runs_on and view.record.phase == Phase.STOPPING:
            called_off(step, view, reply.error)
        else:
            step_failed(step, view, reply.error, lease_ended=reply.lease_ended)
    elif view.record.phase == Phase.STARTING:
        runs = changed(view, phase=Phase.ACTIVE, intent=None, reason="", since=done.cause)
        failed = {boot: why for boot, why in runs.failed_starts.items() if boot != runs.boot}
        if migration:
            runs = replace(runs, last_migration=live_move.ended(step, view, reply))
        write(step, view, replace(runs, failed_starts=failed))
    elif migration:
        live_move.on_sent(step, view, reply)
    else:
        start_or_hold(step, view, "stop")


def see_order_through(step: Step, view: GroupView) -> None:
    """Send it again and again; or fence an owner that is lost meanwhile."""
    owner = owner_of(step.state, view)
    migration = view.record.migration
    lost = is_lost(step.state, owner, step.now)
    # The pulse of a source that shuts down can overtake its reply, which alone tells of the guest.
    will_reply = migration == "sending" and alive(step.state, owner, step.now)
    if migration == "preparing":
        live_move.prepare(step, view)
    elif reboots.rebooted(owner, view.record):
        owner_rebooted(step, view, owner, view.record.phase)
    elif stopped_with_it(owner, view.record) and not will_reply:
        start_or_hold(step, view, view.record.phase)
    elif lost and migration:
        interrupt(step, view, Phase.FENCING, view.record.phase)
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
