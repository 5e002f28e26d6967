"""How work ends: done, failed, tried again, or handed to the decider. Pure."""

from holdfast.events.hands import (
    GroupStopped,
    GroupVerified,
    RecoveryExhausted,
    RecoveryStarted,
    RecoverySucceeded,
    ResourceFailed,
)
from holdfast.recovery import policy, steps
from holdfast.recovery.messages import ActionDone
from holdfast.recovery.state import Phase, Step, Work
from holdfast.recovery.turn import Turn

TOLD_LOOKS = 6
"""So many vain looks are events; later ones are seen in the report alone."""
NEW_BOOT = "a new boot: finding out whether anything still runs"
RETIRED = "the cluster file no longer runs it here, so it is not started again"
LOOK_AGAIN_AFTER, LOOK_AT_LEAST = 1.0, 60.0
"""Seconds before a stop that nobody repeats is tried again: doubled each time, but for ever, for
whoever repairs the cause must not have to know that somebody waits for it."""


def finish(turn: Turn) -> None:
    """Every step succeeded."""
    work = turn.state.work
    assert work is not None
    match work.kind:
        case "start":
            _settle(turn, "active", event=_verified(turn, work))
            turn.set_order(done=True, error="", event=turn.state.event)
        case "recover":
            _settle(turn, "active", event=_recovered(turn, work))
        case "stop":
            _settle(turn, "stopped", event=_group_stopped(turn, work))
            turn.set_order(done=True, error="", event=turn.state.event)
        case "lease" | "confirm":
            # A look that found nothing, at a group never ordered here, is not worth an event.
            event = _group_stopped(turn, work) if work.root else None
            _settle(turn, "stopped", event=event, reason=work.reason)
            if turn.state.order is not None and turn.state.order.action == "stop":
                turn.set_order(done=True, error="", event=event)


def failed(turn: Turn, step: Step, done: ActionDone) -> None:
    """A step failed. What it acted on is from now on `unknown`, never taken for stopped (I4)."""
    work = turn.state.work
    assert work is not None
    reason = done.reason or "no reason was given"
    if step.verb == "start" and done.unbegun:
        turn.set_resource(step.resource, state="stopped", instance="", pid=0, token="")
    elif step.verb != "verify":
        turn.set_resource(step.resource, state="unknown")
    told = f"{step.verb} of {step.resource} failed: {reason}"[:1000]
    if work.kind in steps.UNORDERED and work.attempt >= TOLD_LOOKS:
        _try_on(turn, work, turn.state.event, told)
        return
    event = turn.emit(
        ResourceFailed(
            group=turn.plan.group,
            resource=step.resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            action=step.verb,
            reason=reason,
        ),
        incident=work.incident or None,
        cause=work.root or None,
        resource=step.resource,
    )
    if work.kind in steps.UNORDERED:
        _try_on(turn, work, event, told)
    elif work.kind == "stop":
        _stop_failed(turn, work, step, event, told, runs_on=done.runs_on)
    elif work.kind != "recover":
        _settle(turn, "failed" if step.verb != "stop" else "unknown", event=event, reason=told)
        turn.set(incident=work.incident or event)
        turn.set_order(done=True, error=told, event=event)
    elif step.verb == "stop":
        rule = policy.STOP_FAILED
        _escalate(turn, work, cause=event, reason=f"{rule}: {told}"[:1000], phase="unknown")
    elif done.slow:
        # To begin anew takes as long again. Where no node is better, the decider gives it more.
        rule = policy.TOO_SLOW
        _escalate(turn, work, cause=event, reason=f"{rule}: {told}"[:1000], phase="failed")
    else:
        recover(turn, work.resource, event, work.incident, work.began, done.ended)


def _stop_failed(
    turn: Turn, work: Work, step: Step, event: str, told: str, *, runs_on: bool
) -> None:
    """The order has failed. If it had no effect, all runs on as it did; else it is tried again."""
    others = [r.state for name, r in turn.state.resources.items() if name != step.resource]
    runs_on = runs_on and work.ran and all(state == "running" for state in others)
    turn.set_order(done=True, error=told, event=event, runs_on=runs_on)
    if runs_on:
        turn.set_resource(step.resource, state="running")
        _settle(turn, "active", event=event, reason=told)
        turn.set(incident=work.incident)
    else:
        _try_on(turn, turn.set_work(kind="confirm", attempt=0), event, told)


def _try_on(turn: Turn, work: Work, event: str | None, told: str) -> None:
    """Nobody repeats this stop, so it is tried again from here, ever more rarely."""
    pause = min(LOOK_AT_LEAST, LOOK_AGAIN_AFTER * 2 ** min(work.attempt, 10))
    turn.set_work(attempt=work.attempt + 1, not_before=turn.now + pause)
    turn.set(action=0, phase="unknown", reason=told, event=event)


def recover(
    turn: Turn, resource: str, cause: str, incident: str, since: float, ended: str = ""
) -> None:
    """Restart a resource and what depends on it, or escalate. `since`: when it was seen to fail.

    `ended`: how its process ended, if that is known.
    """
    work = Work(
        kind="recover",
        steps=(),
        root=cause,
        last=cause,
        incident=incident,
        began=since,
        resource=resource,
    )
    renamed = _renamed(turn, resource)
    if resource not in turn.plan.startable and not renamed:
        _escalate(turn, work, cause=cause, reason=f"retired: {RETIRED}", phase="failed")
        return
    rules = turn.plan.resources[resource].recovery
    known = turn.state.resource(resource)
    verdict = policy.judge(rules, known.attempts, turn.now)
    if isinstance(verdict, policy.Escalate):
        reason = f"{verdict.reason}; {ended}"[:1000] if ended else verdict.reason
        _escalate(turn, work, cause=cause, reason=reason, phase="failed")
        return
    attempts = (*policy.within(rules, known.attempts, turn.now), turn.now)
    turn.set_resource(resource, attempts=attempts)
    started = turn.emit(
        RecoveryStarted(
            group=turn.plan.group,
            resource=resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            rule=verdict.rule,
            attempt=verdict.attempt,
            attempts_allowed=rules.attempts,
            delay=verdict.delay,
            ended=ended,
        ),
        incident=incident,
        cause=cause,
        resource=resource,
    )
    touched = renamed or turn.plan.with_dependents(resource)
    again = tuple(name for name in touched if name not in turn.plan.retired)
    begun = Work(
        kind="recover",
        steps=steps.stop_steps(touched) + steps.start_steps(again),
        root=started,
        last=started,
        incident=incident,
        began=since,
        not_before=turn.now + verdict.delay,
        resource=resource,
        attempt=verdict.attempt,
        reason=f"{resource} failed; restart {verdict.attempt} of {rules.attempts}",
    )
    steps.begin(turn, begun, phase="recovering")


def _renamed(turn: Turn, resource: str) -> tuple[str, ...]:
    """What to restart for a retired resource that a new one of its kind replaces; else nothing.

    Nothing says which new name is whose. So all that is retired or changed stops before anything
    new starts, and no program runs under two names.
    """
    plan = turn.plan
    if resource not in plan.retired or turn.state.work is not None:
        return ()
    new = [name for name in plan.startable if turn.state.resource(name).state != "running"]
    if not any(type(plan.resources[name]) is type(plan.resources[resource]) for name in new):
        return ()
    changed = (*plan.retired, *plan.former, *new)
    touched = {one for name in changed for one in plan.with_dependents(name)}
    return tuple(name for name in plan.names if name in touched)


def _escalate(turn: Turn, work: Work, *, cause: str, reason: str, phase: Phase) -> None:
    event = turn.emit(
        RecoveryExhausted(
            group=turn.plan.group,
            resource=work.resource,
            node=turn.plan.node,
            epoch=turn.state.epoch,
            reason=reason,
        ),
        incident=work.incident,
        cause=cause,
        resource=work.resource,
    )
    _settle(turn, phase, event=event, reason=reason)
    turn.set(incident=work.incident)
    turn.set_order(error=reason, event=event)


def _settle(turn: Turn, phase: Phase, *, event: str | None, reason: str = "") -> None:
    turn.set(work=None, action=0, phase=phase, event=event, reason=reason)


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
