"""The result of an action: the job continues, succeeds, fails or is retried."""

from holdfast.events import Health, Layer
from holdfast.events.hands import (
    GroupStarted,
    GroupStopped,
    GroupVerified,
    RecoverySucceeded,
    ResourceFailed,
    ResourceStarted,
    ResourceStopped,
)
from holdfast.events.health import HealthSignal
from holdfast.recovery.core import jobs, restart
from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.core.state import Action, Work
from holdfast.recovery.core.step import Turn
from holdfast.wire.pulses import Kill

TOLD_LOOKS = 6
"""So many vain looks are events; later ones are seen in the report alone."""
NEW_BOOT = "a new boot: finding out whether anything still runs"
LOOK_AGAIN_AFTER, LOOK_AT_LEAST = 1.0, 60.0
"""Seconds before a stop that nobody repeats is tried again: doubled each time, but for ever, for
whoever repairs the cause must not have to know that somebody waits for it."""


def finish(turn: Turn) -> None:
    """Every step succeeded."""
    work = turn.state.work
    assert work is not None
    match work.kind:
        case "start":
            jobs.settle(turn, "active", event=_verified(turn, work))
            turn.set_order(done=True, error="", event=turn.state.event)
        case "recover":
            jobs.settle(turn, "active", event=_recovered(turn, work))
        case "stop":
            jobs.settle(turn, "stopped", event=_group_stopped(turn, work))
            turn.set_order(done=True, error="", event=turn.state.event)
        case "lease" | "confirm":
            # A look that found nothing, at a group never ordered here, is not worth an event.
            event = _group_stopped(turn, work) if work.root else None
            jobs.settle(turn, "stopped", event=event, reason=work.reason)
            if turn.state.order is not None and turn.state.order.action == "stop":
                turn.set_order(done=True, error="", event=event)


def failed(turn: Turn, action: Action, done: ActionDone) -> None:
    """A step failed. What it acted on is from now on `unknown`, never taken for stopped (I4)."""
    work = turn.state.work
    assert work is not None
    reason = done.reason or "no reason was given"
    if action.verb == "start" and done.unbegun:
        turn.set_resource(action.resource, state="stopped", instance="", pid=0, token="")
    elif action.verb != "verify":
        turn.set_resource(action.resource, state="unknown")
    told = f"{action.verb} of {action.resource} failed: {reason}"[:1000]
    if work.kind in jobs.UNORDERED and work.attempt >= TOLD_LOOKS:
        _try_on(turn, work, turn.state.event, told)
        return
    event = turn.emit(
        ResourceFailed(
            group=turn.plan.group,
            resource=action.resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            action=action.verb,
            reason=reason,
        ),
        incident=work.incident or None,
        cause=work.root or None,
        resource=action.resource,
    )
    if work.kind in jobs.UNORDERED:
        _try_on(turn, work, event, told)
    elif work.kind == "stop":
        _stop_failed(turn, work, action, event, told, runs_on=done.runs_on)
    elif work.kind != "recover":
        jobs.settle(
            turn, "failed" if action.verb != "stop" else "unknown", event=event, reason=told
        )
        turn.set(incident=work.incident or event)
        turn.set_order(done=True, error=told, event=event)
    elif action.verb == "stop":
        rule = restart.STOP_FAILED
        restart.escalate(turn, work, cause=event, reason=f"{rule}: {told}"[:1000], phase="unknown")
    elif done.slow:
        # To begin anew takes as long again. Where no node is better, the decider gives it more.
        rule = restart.TOO_SLOW
        restart.escalate(turn, work, cause=event, reason=f"{rule}: {told}"[:1000], phase="failed")
    else:
        restart.recover(turn, work.resource, event, work.incident, work.began, done.ended)


def _stop_failed(
    turn: Turn, work: Work, action: Action, event: str, told: str, *, runs_on: bool
) -> None:
    """The order has failed. If it had no effect, all runs on as it did; else it is tried again."""
    others = [r.state for name, r in turn.state.resources.items() if name != action.resource]
    runs_on = runs_on and work.ran and all(state == "running" for state in others)
    turn.set_order(done=True, error=told, event=event, runs_on=runs_on)
    if runs_on:
        turn.set_resource(action.resource, state="running")
        jobs.settle(turn, "active", event=event, reason=told)
        turn.set(incident=work.incident)
    else:
        _try_on(turn, turn.set_work(kind="confirm", attempt=0), event, told)


def _try_on(turn: Turn, work: Work, event: str | None, told: str) -> None:
    """Nobody repeats this stop, so it is tried again from here, ever more rarely."""
    pause = min(LOOK_AT_LEAST, LOOK_AGAIN_AFTER * 2 ** min(work.attempt, 10))
    turn.set_work(attempt=work.attempt + 1, not_before=turn.now + pause)
    turn.set(action=0, phase="unknown", reason=told, event=event)


def _verified(turn: Turn, work: Work) -> str:
    data = GroupVerified(
        group=turn.plan.group,
        node=turn.plan.node,
        epoch=turn.state.epoch,
        checks=work.checks,
        took=turn.now - work.began,
    )
    return turn.emit(data, incident=work.incident, cause=work.last)


def _recovered(turn: Turn, work: Work) -> str:
    data = RecoverySucceeded(
        group=turn.plan.group,
        resource=work.resource,
        node=turn.plan.node,
        epoch=turn.state.epoch,
        attempt=work.attempt,
        took=turn.now - work.began,
    )
    return turn.emit(data, incident=work.incident, cause=work.last, resource=work.resource)


def _group_stopped(turn: Turn, work: Work) -> str:
    data = GroupStopped(
        group=turn.plan.group,
        node=turn.plan.node,
        epoch=turn.state.epoch,
        confirmed=work.kind == "confirm" and (work.last == work.root or work.reason == NEW_BOOT),
        killed=list(work.killed),
        took=turn.now - work.began,
    )
    return turn.emit(data, incident=work.incident, cause=work.last)


def action_done(turn: Turn, done: ActionDone) -> None:
    """Take note of an action's end and go on. Ends of actions that were given up mean nothing."""
    work = turn.state.work
    if work is None or done.number == 0 or done.number != turn.state.action:
        return
    action = work.steps[0]
    if not done.ok:
        failed(turn, action, done)
        return
    match action.verb:
        case "start":
            _started(turn, work, action, done)
        case "stop":
            _stopped(turn, work, action, done)
        case "verify":
            turn.set_work(checks=work.checks + done.checks)
    if not jobs.next_step(turn):
        finish(turn)


def _started(turn: Turn, work: Work, action: Action, done: ActionDone) -> None:
    turn.set_resource(action.resource, state="running", instance=done.instance)
    last = turn.emit(
        ResourceStarted(
            group=turn.plan.group,
            resource=action.resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            instance=done.instance,
            took=done.took,
        ),
        incident=work.incident,
        cause=work.root,
        resource=action.resource,
    )
    if work.kind == "start" and not any(s.verb == "start" for s in work.steps[1:]):
        last = turn.emit(
            GroupStarted(
                group=turn.plan.group,
                node=turn.plan.node,
                epoch=turn.state.epoch,
                took=turn.now - work.began,
            ),
            incident=work.incident,
            cause=last,
        )
    turn.set_work(last=last)


def _stopped(turn: Turn, work: Work, action: Action, done: ActionDone) -> None:
    before = turn.state.resource(action.resource)
    turn.set_resource(action.resource, state="stopped", instance="", pid=0, token="")
    if work.kind == "lease" and before.state == "running" and not done.found:
        # Nothing restarts what ends in maintenance: then somebody who works on it stopped it.
        turn.set(resumable=turn.state.resumable and turn.now >= turn.suspended_until)
    if not done.found:
        return
    if not work.root:
        work = _found_unordered(turn, action, before.instance)
    last = turn.emit(
        ResourceStopped(
            group=turn.plan.group,
            resource=action.resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            took=done.took,
            killed=done.killed,
        ),
        incident=work.incident,
        cause=work.root,
        resource=action.resource,
    )
    killed = {*work.killed, action.resource} if done.killed else work.killed
    work = turn.set_work(last=last, killed=tuple(sorted(killed)))
    kill = Kill(resources=list(work.killed[:64]), incident=work.incident, at=turn.now)
    turn.set(kill=kill if work.killed else None)


def _found_unordered(turn: Turn, action: Action, instance: str) -> Work:
    """Something runs that no order known here started: that finding begins the incident."""
    signal = turn.emit(
        HealthSignal(
            layer=Layer.APPLICATION,
            node=turn.plan.node,
            observer=turn.plan.node,
            probe="resource",
            state=Health.FAILED,
            previous=Health.UNKNOWN,
            reason="it was running here without a recorded order; it was stopped",
            instance=instance,
        ),
        incident=None,
        cause=None,
        resource=action.resource,
    )
    return turn.set_work(root=signal, last=signal, incident=signal)
