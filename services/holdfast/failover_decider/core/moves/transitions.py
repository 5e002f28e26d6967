"""Chooses the next phase of a move when a stop, a start or a fencing has ended."""

import msgspec

from holdfast.events.fields import group_entity
from holdfast.events.ownership import MoveFailed
from holdfast.failover_decider.core.moves.orders import action_of
from holdfast.failover_decider.core.moves.writing import (
    cause_of,
    next_intent,
    paused_for,
    refuse,
    spent,
    write,
)
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import alive, choose
from holdfast.failover_decider.core.rules import failures, reboots, reports
from holdfast.failover_decider.core.rules.verdicts import Refusal, owner_of, why_down
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import MigrationEnd, OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace


def start_or_hold(step: Step, view: GroupView, finished: str) -> None:
    """The old owner is surely out: order the start on the best node left, or hold the group."""
    view = no_longer_live(step, view, f"{view.record.owner} was lost or shut down")
    intent = view.record.intent
    assert intent is not None
    if view.record.ordered_down:
        down = next_intent(step, view, finished)
        nobody = changed(view, phase=Phase.HELD, owner=None, boot=None, intent=down)
        write(step, view, replace(nobody, reason=why_down(view)))
        return
    # Of an orderly move whose target failed: back to where it was.
    failed = intent.tried or intent.excused
    wanted = intent.origin if intent.origin and failed else intent.target
    origin = step.state.nodes.get(intent.origin) if intent.origin else None
    # If it died before it had stopped, a copy that follows may lack something.
    orderly = origin is not None and alive(step.state, origin, step.now)
    choice = choose(step.state, view.group, step.now, intent.tried, wanted, intent.origin, orderly)
    missing = constraints.missing(step.state, view.group)
    elsewhere = reports.runs_somewhere(step.state, view, step.now)
    if missing or elsewhere or choice.target is None:
        text = choice.nobody()
        if intent.failure:
            text = f"{text}; last it failed on {intent.failure}"
        text = constraints.waits_for(missing) if missing else elsewhere or text
        held = next_intent(step, view, finished, target=None)
        record = changed(view, phase=Phase.HELD, owner=None, boot=None, intent=held, reason=text)
    else:
        record = changed(
            view,
            phase=Phase.STARTING,
            epoch=reports.next_epoch(step.state, view),
            owner=choice.target,
            boot=step.node(choice.target).boot,
            intent=next_intent(step, view, finished, target=choice.target),
            reason="",
        )
    write(step, view, record)


def called_off(step: Step, view: GroupView, reason: str) -> None:
    """The stop had no effect, and all runs as well as before: so it is left to."""
    intent, last = view.record.intent, view.record.last_migration
    assert intent is not None
    if intent.live:
        reason = f"the live migration to {intent.target} was called off: {reason}"
        last = replace(_one_more_failure(view), called_off=reason)
    _emit_failed(step, view, reason, runs_on=bool(intent.live))
    view = step.group(view.group)
    stays = changed(view, phase=Phase.ACTIVE, intent=None, reason="", last_migration=last)
    write(step, view, stays)


def memory_lost(step: Step, view: GroupView, why: str) -> MigrationEnd:
    """Log that a live migration ends in a boot."""
    end = _booted(view, why)
    _emit_failed(step, view, end.booted, action="migrate")
    return end


def _booted(view: GroupView, why: str) -> MigrationEnd:
    reason = f"the live migration lost the guest's memory: {why}"
    return replace(_one_more_failure(view), booted=reason)


def _one_more_failure(view: GroupView) -> MigrationEnd:
    intent, last = view.record.intent, view.record.last_migration
    assert intent is not None
    return MigrationEnd(incident=intent.incident, failures=1 + (last.failures if last else 0))


def no_longer_live(
    step: Step, view: GroupView, why: str, *, paused: float | None = None, logged: bool = False
) -> GroupView:
    """The view from which a live migration goes on as an ordinary move after a fault.

    Its `record` is only the draft of the next one; `write` keeps the stored one. `paused`: seconds
    since the guest has arrived at a target that cannot resume it.
    """
    if view.record.intent is None or not view.record.intent.live:
        return view
    end = _booted(view, why) if logged else memory_lost(step, view, why)
    view = _copy_booked(step, step.group(view.group), paused)
    intent = view.record.intent
    assert intent is not None
    target = intent.origin if intent.live == "arrived" or paused is not None else intent.target
    intent = replace(
        intent, live=msgspec.UNSET, paused=msgspec.UNSET, unplanned=True, target=target
    )
    return replace(view, record=changed(view, intent=intent, last_migration=end))


def _copy_booked(step: Step, view: GroupView, paused: float | None = None) -> GroupView:
    """A draft in which the time for which the guest still served is booked as `migrate`.

    That time ends with the guest's pause, or else with the source's last sign of life.
    """
    intent, suspicion = view.record.intent, owner_of(step.state, view).suspicion
    if intent is None or view.record.migration != "sending":
        return view
    ended = suspicion.since if suspicion and paused is None else step.now - (paused or 0.0)
    ended = max(ended, view.phase_since)
    record = changed(view, intent=replace(intent, spent=spent(view, "migrate", ended)))
    return replace(view, record=record, phase_since=ended, store_took=0.0)


def step_failed(step: Step, view: GroupView, reason: str, *, lease_ended: bool = False) -> None:
    """A failed start is cleaned up where it was; a failed stop calls for a fence."""
    record = view.record
    assert record.intent is not None
    assert record.owner is not None
    action, failure = _emit_failed(step, view, reason)
    view = no_longer_live(step, step.group(view.group), reason, logged=True)
    description = f"{record.owner}: {reason}"
    if record.phase == Phase.STARTING:
        boots = list(filter(None, [record.boot]))
        if lease_ended and record.boot not in record.intent.excused:
            excused = [*record.intent.excused, *boots][-15:]
            intent = next_intent(step, view, action, excused=excused, cause=failure.cause)
            write(step, view, changed(view, phase=Phase.STOPPING, intent=intent))
            return
        tried = [*record.intent.tried, *boots][-15:]
        intent = next_intent(
            step, view, action, tried=tried, cause=failure.cause, failure=description
        )
        avoid = [*record.avoid, *boots][-15:]
        starts = {**record.failed_starts, **dict.fromkeys(boots, reason[:200])}
        failed = changed(view, avoid=avoid, failed_starts=dict(list(starts.items())[-15:]))
        write(step, view, replace(failed, phase=Phase.STOPPING, intent=intent))
        return
    intent = next_intent(step, view, action, cause=failure.cause)
    spared = failures.spared_because(step.state, view, step.now)
    if not step.state.cluster.nodes[record.owner].fence:
        text = f"stop failed, and {record.owner} has no fence device: {reason}"
        write(step, view, changed(view, phase=Phase.HELD, intent=intent, reason=text))
    elif spared:
        text = failures.held_because(step.state, view, reason, spared)
        write(step, view, changed(view, phase=Phase.HELD, intent=intent, reason=text))
    else:
        text = f"stop failed: {reason}"
        write(step, view, changed(view, phase=Phase.FENCING, intent=intent, reason=text))


def _emit_failed(
    step: Step, view: GroupView, reason: str, *, action: str = "", runs_on: bool = False
) -> tuple[str, Cause]:
    """Log the failure; returns the action that failed, and the event."""
    record = view.record
    assert record.intent is not None
    assert record.owner is not None
    after = (view.done if record.intent.live else None) or view.order or cause_of(view)
    action = action or action_of(view)
    failure = step.emit(
        MoveFailed(
            group=view.group,
            kind=record.intent.kind,
            intent=record.intent.id,
            node=record.owner,
            epoch=record.epoch,
            step=action,
            reason=reason,
            runs_on=runs_on or msgspec.UNSET,
        ),
        group_entity(view.group),
        after,
    )
    step.set_group(replace(view, done=failure))
    return action, failure


def owner_rebooted(step: Step, view: GroupView, owner: NodeView, finished: str) -> None:
    """The boot of the record is over. What a new one may run is stopped there, then it starts."""
    if reboots.confirmed(owner, view.group):
        start_or_hold(step, view, finished)
    elif reason := reboots.unconfirmed(step.state, view, step.now):
        refuse(step, view, Refusal(Rule.REBOOT_UNCONFIRMED, reason, cause_of(view)))
        view = no_longer_live(step, step.group(view.group), f"{owner.node} has rebooted")
        intent = next_intent(step, view, finished)
        record = changed(view, phase=Phase.STOPPING, boot=owner.boot, intent=intent, reason="")
        write(step, view, record)
    elif waits := reboots.owner_booting(step.state, view, step.now, cause_of(view)):
        refuse(step, view, waits)


def confirm(step: Step, view: GroupView) -> None:
    """A predecessor's record, as our watch shows it, which may lag: stored again, then obeyed."""
    write(step, view, _same_step(view, step.now))


def interrupt(step: Step, view: GroupView, phase: Phase, finished: str) -> None:
    """Take a live migration into `fencing`, or out of it. Its order stays the same one."""
    view = _copy_booked(step, view)
    record = _same_step(view, step.now)
    assert record.intent is not None
    intent = replace(record.intent, spent=spent(view, finished, step.now))
    write(step, view, replace(record, phase=phase, intent=intent))


def _same_step(view: GroupView, now: float) -> OwnershipRecord:
    """The record, to be stored anew with the same order; a guest's pause is brought up to date."""
    intent = view.record.intent
    if intent is not None and intent.live == "arrived":
        intent = replace(intent, paused=round(paused_for(view, now), 4))
    return changed(view, intent=intent)


def changed(view: GroupView, **changes: object) -> OwnershipRecord:
    """The record with something else in it."""
    return msgspec.structs.replace(view.record, **changes)
