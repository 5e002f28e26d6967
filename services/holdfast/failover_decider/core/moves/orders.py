"""Orders to a node's recovery, repeated until they are done or have failed."""

from typing import Literal

import msgspec

from holdfast.events.fields import group_entity
from holdfast.events.ownership import OrderSent
from holdfast.failover_decider.core.messages import OrderAnswered, SendOrder
from holdfast.failover_decider.core.moves.writing import cause_of
from holdfast.failover_decider.core.rules.retry import extra_start_time
from holdfast.failover_decider.core.rules.verdicts import ORDERLY, owner_of
from holdfast.failover_decider.core.state import Cause, Discard, GroupView, NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire import GroupReport, Migration, Order, OrderReply

ORDER_AGAIN = 0.3
"""Seconds between two sendings of an order; the answer to a repetition tells how it stands."""
SLACK = 10.0
"""Seconds beyond the resources' own time-outs before an unanswered order counts as failed."""


def keep_ordering(step: Step, view: GroupView, owner: NodeView) -> None:
    """Send the current phase's order if it is due. For `receive`, `owner` is the next one."""
    if view.order is None:
        view = _announce(step, view, owner)
    if step.now < view.ordered_at + ORDER_AGAIN:
        return
    assert view.order is not None
    assert view.record.intent is not None
    assert owner.boot is not None
    step.set_group(replace(view, ordered_at=step.now))
    action = action_of(view)
    step.do(
        SendOrder(
            Order(
                action=action,
                group=view.group,
                node=owner.node,
                boot=owner.boot,
                epoch=view.record.epoch,
                intent=view.record.intent.step,
                incident=view.order.incident,
                cause=view.order.cause,
                not_after=expiry(step, owner),
                leader_term=step.state.leadership.term,
                patience=extra_start_time(step.state, view, step.now) if action == "start" else 0.0,
                handover=_handover(step.state, view) or msgspec.UNSET,
                leaves_site=_leaves_site(step.state, view) or msgspec.UNSET,
                unrestored=view.record.intent.unrestored if action == "start" else msgspec.UNSET,
                live=_migration(view),
            )
        )
    )


def keep_clearing(
    step: Step,
    view: GroupView,
    node: NodeView,
    action: Literal["discard", "stop"],
    epoch: int,
    intent: str,
) -> None:
    """Order a node that does not own the group to end what it has of it, if that order is due."""
    known, cause = view.discard, view.changed or node.seen
    assert node.boot is not None
    assert cause is not None
    if not known or (known.node, known.move) != (node.node, intent):
        event = OrderSent(
            group=view.group, node=node.node, action=action, epoch=epoch, intent=intent
        )
        sent = step.emit(event, group_entity(view.group), cause)
    elif step.now >= known.ordered_at + ORDER_AGAIN:
        sent = known.order
    else:
        return
    step.set_group(replace(view, discard=Discard(node.node, intent, sent, step.now)))
    peer = view.record.owner or node.node
    order = Order(
        action=action,
        group=view.group,
        node=node.node,
        boot=node.boot,
        epoch=epoch,
        intent=intent,
        incident=sent.incident,
        cause=sent.cause,
        not_after=expiry(step, node),
        leader_term=step.state.leadership.term,
        live=Migration(move=intent, peer=peer) if action == "discard" else msgspec.UNSET,
    )
    step.do(SendOrder(order))


def rearm(step: Step, view: GroupView, request: Cause) -> None:
    """Let the owner's recovery try its unrestored services again. `status` shows if it did not."""
    owner = owner_of(step.state, view)
    assert owner.boot is not None
    order = Order(
        action="start",
        group=view.group,
        node=owner.node,
        boot=owner.boot,
        epoch=view.record.epoch,
        intent=step.mint(),
        incident=request.incident,
        cause=request.cause,
        not_after=expiry(step, owner),
        leader_term=step.state.leadership.term,
        rearm=True,
    )
    step.do(SendOrder(order))


def expiry(step: Step, owner: NodeView) -> float:
    """On the receiver's clock, and early if anything: its pulse was older than we think."""
    return owner.clock + (step.now - owner.heard) + step.state.timing.order_expiry


def _migration(view: GroupView) -> Migration | msgspec.UnsetType:
    """The live migration that the current order is a step of."""
    intent = view.record.intent
    if intent is None or not intent.live:
        return msgspec.UNSET
    peer = intent.target if intent.live == "sending" else intent.origin
    assert peer is not None
    return Migration(move=intent.id, peer=peer)


def _leaves_site(state: State, view: GroupView) -> bool:
    intent, owner = view.record.intent, view.record.owner or ""
    if intent is None or action_of(view) != "stop":
        return False
    return intent.target in state.cluster.distant_from(owner)


def _handover(state: State, view: GroupView) -> bool:
    """Whether this is the stop of an orderly move, of a group that takes state along."""
    intent, group = view.record.intent, state.cluster.groups.get(view.group)
    if intent is None or group is None or action_of(view) != "stop":
        return False
    moves = intent.kind in ORDERLY and intent.target is not None
    return moves and any(one.carries_state() for one in group.resources.values())


def matches(view: GroupView, answer: OrderAnswered) -> bool:
    """Whether an answer is about the order of the current phase."""
    return (
        view.writing is None
        and view.record.phase in (Phase.STARTING, Phase.STOPPING)
        and view.record.intent is not None
        and answer.order.intent == view.record.intent.step
        and answer.order.epoch == view.record.epoch
    )


def note(step: Step, answer: OrderAnswered) -> None:
    """A stop that is confirmed is the newest report; the last pulse still shows what was before."""
    order = answer.order
    view = step.node(order.node)
    if order.action != "stop" or answer.reply.error or view.recovery is None:
        return
    if view.boot != order.boot or view.report(order.group) is None:
        return
    stopped = GroupReport(
        group=order.group, epoch=order.epoch, state="stopped", kill=answer.reply.kill
    )
    others = [one for one in view.recovery.groups if one.group != order.group]
    recovery = msgspec.structs.replace(view.recovery, groups=[*others, stopped])
    step.set_node(replace(view, recovery=recovery))


def heard(step: Step, view: GroupView, reply: OrderReply) -> None:
    """Recovery replies how long the order may take, or why it does not take it."""
    not_taken = "" if reply.accepted else reply.error
    # A refused repetition says nothing of a migration that has run for longer than all time-outs.
    takes = max(view.takes, reply.takes) if view.record.migration else reply.takes
    if (view.takes, view.not_taken) != (takes, not_taken):
        step.set_group(replace(view, takes=takes, not_taken=not_taken))


def overdue(state: State, view: GroupView, now: float) -> bool:
    """Whether recovery had more time than all its actions together may take.

    By its own file, too: it may have other time-outs, or what ours has no more.
    """
    resources = state.cluster.groups[view.group].resources.values()
    allowed = sum(resource.start_timeout + resource.stop_timeout for resource in resources)
    return now - view.phase_since > max(allowed, view.takes) + SLACK


def turned_down(view: GroupView, owner: NodeView, now: float) -> bool:
    """Whether recovery, which holds its lease, refuses a start, and not for a moment only."""
    holds = owner.recovery is not None and owner.recovery.lease_valid
    starting = view.record.phase == Phase.STARTING
    return starting and bool(view.not_taken) and holds and now - view.phase_since > SLACK


def action_of(view: GroupView) -> Literal["start", "stop", "receive"]:
    """What the current phase orders."""
    assert view.record.phase in (Phase.STARTING, Phase.STOPPING)
    if view.record.migration == "preparing":
        return "receive"
    return "start" if view.record.phase == Phase.STARTING else "stop"


def _announce(step: Step, view: GroupView, owner: NodeView) -> GroupView:
    assert view.record.intent is not None
    sent = step.emit(
        OrderSent(
            group=view.group,
            node=owner.node,
            action=action_of(view),
            epoch=view.record.epoch,
            intent=view.record.intent.step,
        ),
        group_entity(view.group),
        cause_of(view),
    )
    announced = replace(view, order=sent)
    step.set_group(announced)
    return announced
