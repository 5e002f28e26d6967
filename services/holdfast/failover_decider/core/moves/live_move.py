"""The steps of a live migration, which `intent.live` names; docs/design/contracts.md has the table.

The guest's memory at the target is only good if the source has never run on after sending it. The
source's reply with `migrated` alone proves that, so nothing else leads to `arrived`.
"""

import msgspec

from holdfast.failover_decider.core.moves import orders
from holdfast.failover_decider.core.moves.transitions import (
    called_off,
    changed,
    confirm,
    memory_lost,
    no_longer_live,
    start_or_hold,
)
from holdfast.failover_decider.core.moves.writing import next_intent, paused_for, write
from holdfast.failover_decider.core.nodes.silence import is_lost, leaves, stopped_with_it
from holdfast.failover_decider.core.placement import copies
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules import reboots, reports
from holdfast.failover_decider.core.rules.verdicts import owner_of
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import MigrationEnd, Phase
from holdfast.structs import replace
from holdfast.wire import OrderReply


def prepare(step: Step, view: GroupView) -> None:
    """Order the target to receive. The source has had no order, so any trouble ends the move."""
    state, now = step.state, step.now
    source, target = owner_of(state, view), _target(state, view)
    stopped = reboots.rebooted(source, view.record) or stopped_with_it(source, view.record)
    if stopped or is_lost(state, source, now):
        called_off(step, view, f"{source.node} was lost or shut down")
    elif is_lost(state, target, now):
        called_off(step, view, f"{target.node} was lost")
    elif unwanted := _unwanted(state, view, target):
        called_off(step, view, unwanted)
    elif not view.confirmed:
        confirm(step, view)
    elif view.not_taken and now - view.phase_since > orders.SLACK:
        called_off(step, view, f"recovery on {target.node} refuses the order: {view.not_taken}")
    elif orders.overdue(state, view, now):
        called_off(step, view, f"recovery on {target.node} was not ready in time")
    elif target.clock > 0:
        orders.keep_ordering(step, view, target)


def on_prepared(step: Step, view: GroupView, reply: OrderReply) -> None:
    """The target has carried out `receive`, or has failed to."""
    if reply.error:
        called_off(step, view, reply.error)
    else:
        write(step, view, changed(view, intent=next_intent(step, view, "prepare", live="sending")))


def on_sent(step: Step, view: GroupView, reply: OrderReply) -> None:
    """The source confirms its stop: the target may resume the guest, or else the guest boots."""
    state, target = step.state, _target(step.state, view)
    if reply.migrated is msgspec.UNSET:
        view = no_longer_live(step, view, "the guest ended before it had arrived")
        start_or_hold(step, view, "stop")
        return
    if unfit := _cannot_resume(state, view, target, step.now):
        # A late pulse must not cost the guest's memory. The source repeats its reply meanwhile.
        since = view.target_awaited_since or step.now
        step.set_group(replace(view, target_awaited_since=since))
        if target.proof is not None or step.now - since >= state.timing.ttl:
            start_or_hold(step, no_longer_live(step, view, unfit, paused=reply.migrated), "stop")
        return
    # Maintenance and constraints were judged at the beginning: the guest is there now.
    intent = next_intent(step, view, "migrate", live="arrived", paused=round(reply.migrated, 4))
    epoch = reports.next_epoch(state, view)
    record = changed(view, phase=Phase.STARTING, epoch=epoch, intent=intent)
    write(step, view, replace(record, owner=target.node, boot=target.boot))


def ended(step: Step, view: GroupView, reply: OrderReply) -> MigrationEnd:
    """How the migration has ended whose start the target confirms."""
    intent = view.record.intent
    assert intent is not None
    if reply.migrated is msgspec.UNSET:
        return memory_lost(step, view, f"{view.record.owner} no longer had the paused guest")
    pause = max(0.0, paused_for(view, step.now) - reply.migrated)
    return MigrationEnd(incident=intent.incident, pause=round(pause, 4))


def discard_stray(step: Step, view: GroupView) -> None:
    """Order a node to discard an arrival that the record does not call for."""
    for node in step.state.nodes.values():
        move = node.arrivals.get(view.group)
        if move is None or node.seen is None or not _is_stray(step, view, node, move):
            continue
        if view.confirmed:
            orders.keep_clearing(step, view, node, "discard", view.record.epoch, intent=move)
        else:  # an outdated record would cost the memory of a guest that is on its way
            confirm(step, replace(view, done=view.done or node.seen))
        return


def _is_stray(step: Step, view: GroupView, node: NodeView, move: str) -> bool:
    """An owner needs no `discard`: its start or stop has done that."""
    intent = view.record.intent
    if node.node == view.record.owner or not alive(step.state, node, step.now):
        return False
    if intent is None or not intent.live or (intent.id, intent.target) != (move, node.node):
        return True
    return bool(_unwanted(step.state, view, node))


def _target(state: State, view: GroupView) -> NodeView:
    intent = view.record.intent
    assert intent is not None
    assert intent.target is not None
    return state.nodes[intent.target]


def _unwanted(state: State, view: GroupView, target: NodeView) -> str:
    """Why the guest must not go on to the target. What may pass in a moment does not count."""
    if leaves(target):
        return f"{target.node} shuts down"
    assert view.record.intent is not None
    for name, _ in copies.volumes(state, view.group):
        if (copy := target.copy(name)) is None:
            continue
        if copy.standing == "behind":
            return f"the copy of volume {name} on {target.node} is no longer in sync"
        if copy.export_lost == view.record.intent.id:
            return f"the arriving guest has lost its connection to volume {name} on {target.node}"
    return ""


def _cannot_resume(state: State, view: GroupView, target: NodeView, now: float) -> str:
    if not alive(state, target, now):
        return f"{target.node} was lost"
    if target.recovery is None or not target.recovery.lease_valid:
        return f"{target.node} holds no valid lease"
    forbidden = copies.forbid(state, view.group, target, orderly=True)
    return _unwanted(state, view, target) or (f"{target.node}: {forbidden}" if forbidden else "")
