"""The result of an action: the job continues, succeeds, fails or is retried."""

from msgspec import UNSET

from holdfast.codes import Code
from holdfast.events import Health, Layer
from holdfast.events.hands import (
    GroupStarted,
    GroupStopped,
    GroupVerified,
    MigrationStep,
    RecoverySucceeded,
    ResourceFailed,
    ResourceStarted,
    ResourceStopped,
)
from holdfast.events.health import HealthSignal
from holdfast.probes import ProbeName
from holdfast.recovery.core import arrivals, causes, escalation, jobs, restart
from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.core.state import Action, Job
from holdfast.recovery.core.step import Step
from holdfast.rules import Rule
from holdfast.timing import backoff
from holdfast.wire.pulses import Kill

REPORTED_RETRIES = 6
"""So many failed retries are events; later ones are seen in the report alone."""
RETRY_FIRST, RETRY_LONGEST = 1.0, 60.0
"""Seconds before a stop that nobody repeats is tried again: doubled each time, but for ever, for
whoever repairs the cause must not have to know that somebody waits for it."""


def finish(step: Step) -> None:
    """Every action succeeded."""
    job = step.state.work
    assert job is not None
    match job.kind:
        case "start":
            jobs.settle(step, "active", event=job.last if job.unwell else _verified(step, job))
            step.set_order(done=True, error="", event=step.state.event, failing=job.unwell)
        case "recover" if job.resource in job.unwell:
            jobs.settle(step, "active", event=job.last)
        case "recover":
            jobs.settle(step, "active", event=_recovered(step, job))
        case "stop":
            jobs.settle(step, "stopped", event=_group_stopped(step, job))
            step.set_order(done=True, error="", event=step.state.event)
        case "lease" | "confirm":
            # A probe that found nothing, at a group never ordered here, is not worth an event.
            event = _group_stopped(step, job) if job.root else None
            jobs.settle(step, "stopped", event=event, reason=job.reason, code=job.code)
            if step.state.order is not None and step.state.order.action == "stop":
                step.set_order(done=True, error="", event=event)
        case "receive":
            arrivals.ready(step, job)
            step.set(work=None)
        case "discard":
            step.set(work=None)


def failed(step: Step, action: Action, done: ActionDone) -> None:
    """An action failed. What it acted on is from now on `unknown`, never taken for stopped (I4)."""
    job = step.state.work
    assert job is not None
    called_off = job.reason if action.verb == "migrate" and done.runs_on else ""
    reason = called_off or done.reason or "no reason was given"
    if action.verb == "start" and done.unbegun and not job.move:
        step.set_resource(action.resource, state="stopped", instance="", pid=0, token="")
    elif action.verb in ("start", "stop"):
        step.set_resource(action.resource, state="unknown")
    message = f"{action.verb} of {action.resource} failed: {reason}"
    if job.kind in jobs.UNORDERED and job.attempt >= REPORTED_RETRIES:
        _retry_later(step, job, step.state.event, message)
        return
    event = step.emit(
        ResourceFailed(
            group=step.plan.group,
            resource=action.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            action=action.verb,
            reason=reason,
        ),
        incident=job.incident or None,
        cause=job.root or None,
        resource=action.resource,
    )
    if action.verb == "migrate":
        _not_migrated(step, event, message, runs_on=done.runs_on)
    elif job.kind == "start" and job.move and step.state.held_arrival() is not None:
        # A volume has lost the guest that arrived, so the guest boots.
        boot = (*arrivals.give_up(step, message), *jobs.start_actions(step.plan.startable))
        step.set_job(steps=boot, last=event, move="", peer="")
        jobs.run_action(step)
    elif job.kind == "receive":
        arrivals.discard(step, message, event)
    elif action.verb != "stop" and step.plan.guest_of(action.resource) is not None:
        if escalation.start_failed(step, action, done, event) and not jobs.next_action(step):
            finish(step)
    elif job.kind in jobs.UNORDERED:
        _retry_later(step, job, event, message)
    elif job.kind == "stop":
        _stop_failed(step, job, action, event, message, runs_on=done.runs_on)
    elif job.kind != "recover":
        unsure = action.verb in ("stop", "discard")
        jobs.settle(step, "unknown" if unsure else "failed", event=event, reason=message)
        step.set(incident=job.incident or event)
        step.set_order(done=True, error=message, event=event)
    elif action.verb == "stop":
        rule = Rule.STOP_FAILED
        restart.escalate(step, job, cause=event, reason=f"{rule}: {message}", phase="unknown")
    elif done.storage and step.now >= causes.restart_at(step.plan, step.state, *done.storage):
        causes.respond(step, *done.storage)
    elif done.slow:
        # To begin anew takes as long again. Where no node is better, the decider gives it more.
        rule = Rule.START_TOO_SLOW
        restart.escalate(step, job, cause=event, reason=f"{rule}: {message}", phase="failed")
    else:
        # What fails on the host uses the guest's attempts, not the steps of a service in it.
        again = step.plan.guest_of(job.resource) or job.resource
        restart.recover(step, again, event, job.incident, job.began, done.ended)


def _not_migrated(step: Step, event: str, message: str, *, runs_on: bool) -> None:
    """The stop goes on only if the guest has ended, or must end with the machine or the lease."""
    if runs_on and step.state.shutdown is None:
        step.set_order(done=True, error=message, event=event, runs_on=True)
        jobs.settle(step, "active", event=event, reason=message)
    else:
        step.set_job(last=event, move="", peer="", ran=False)
        jobs.next_action(step)


def _stop_failed(
    step: Step, job: Job, action: Action, event: str, message: str, *, runs_on: bool
) -> None:
    """The order has failed. If it had no effect, all runs on as it did; else it is tried again."""
    others = [r.state for name, r in step.state.resources.items() if name != action.resource]
    runs_on = runs_on and job.ran and all(state == "running" for state in others)
    step.set_order(done=True, error=message, event=event, runs_on=runs_on)
    if runs_on:
        step.set_resource(action.resource, state="running")
        jobs.settle(step, "active", event=event, reason=message)
        step.set(incident=job.incident)
    else:
        _retry_later(step, step.set_job(kind="confirm", attempt=0), event, message)


def _retry_later(step: Step, job: Job, event: str | None, message: str) -> None:
    """Nobody repeats this stop, so it is tried again from here, ever more rarely."""
    pause = backoff(RETRY_FIRST, RETRY_LONGEST, job.attempt)
    step.set_job(attempt=job.attempt + 1, not_before=step.now + pause)
    step.set(action=0)
    if job.kind != "discard":  # a paused guest that cannot write does not run
        step.set(phase="unknown", reason=message, code=UNSET, event=event)


def _verified(step: Step, job: Job) -> str:
    data = GroupVerified(
        group=step.plan.group,
        node=step.plan.node,
        epoch=step.state.epoch,
        checks=job.checks,
        took=step.now - job.began,
    )
    return step.emit(data, incident=job.incident, cause=job.last)


def _recovered(step: Step, job: Job) -> str:
    data = RecoverySucceeded(
        group=step.plan.group,
        resource=job.resource,
        node=step.plan.node,
        epoch=step.state.epoch,
        attempt=job.attempt,
        took=step.now - job.began,
    )
    return step.emit(data, incident=job.incident, cause=job.last, resource=job.resource)


def _group_stopped(step: Step, job: Job) -> str:
    new_boot = Code.NEW_BOOT.applies(job.code, job.reason)
    data = GroupStopped(
        group=step.plan.group,
        node=step.plan.node,
        epoch=step.state.epoch,
        confirmed=job.kind == "confirm" and (job.last == job.root or new_boot),
        killed=list(job.killed),
        took=step.now - job.began,
    )
    return step.emit(data, incident=job.incident, cause=job.last)


def action_done(step: Step, done: ActionDone) -> None:
    """Take note of an action's end and go on. Ends of actions that were given up mean nothing."""
    job = step.state.work
    if job is None or done.number == 0 or done.number != step.state.action:
        return
    action = job.steps[0]
    if not done.ok:
        failed(step, action, done)
        return
    match action.verb:
        case "start":
            _started(step, job, action, done)
        case "stop":
            _stopped(step, job, action, done)
        case "verify":
            step.set_job(checks=job.checks + done.checks)
        case "migrate":
            _migrated(step, job, done)
        case "discard":
            arrivals.discarded(step, job)
    if not jobs.next_action(step):
        finish(step)


def _migrated(step: Step, job: Job, done: ActionDone) -> None:
    step.set_order(migrated_at=done.migrated_at)
    sent = MigrationStep(
        group=step.plan.group,
        node=step.plan.node,
        peer=job.peer,
        epoch=step.state.epoch,
        step="sent",
        took=done.took,
    )
    # The guest has left: `runs_on` would now make the decider discard its only copy.
    step.set_job(last=step.emit(sent, incident=job.incident, cause=job.root), ran=False)


def _started(step: Step, job: Job, action: Action, done: ActionDone) -> None:
    step.set_resource(action.resource, state="running", instance=done.instance)
    if job.move and done.migrated_at is not None:
        step.set_order(migrated_at=done.migrated_at)
    last = step.emit(
        ResourceStarted(
            group=step.plan.group,
            resource=action.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            instance=done.instance,
            took=done.took,
        ),
        incident=job.incident,
        cause=job.root,
        resource=action.resource,
    )
    if job.kind == "start" and not any(s.verb == "start" for s in job.steps[1:]):
        last = step.emit(
            GroupStarted(
                group=step.plan.group,
                node=step.plan.node,
                epoch=step.state.epoch,
                took=step.now - job.began,
            ),
            incident=job.incident,
            cause=last,
        )
    step.set_job(last=last)


def _stopped(step: Step, job: Job, action: Action, done: ActionDone) -> None:
    before = step.state.resource(action.resource)
    step.set_resource(action.resource, state="stopped", instance="", pid=0, token="")
    if job.kind == "lease" and before.state == "running" and not done.found:
        # Nothing restarts what ends in maintenance: then somebody who works on it stopped it.
        step.set(resumable=step.state.resumable and step.now >= step.suspended_until)
    if not done.found:
        return
    if not job.root:
        job = _found_unordered(step, action, before.instance)
    last = step.emit(
        ResourceStopped(
            group=step.plan.group,
            resource=action.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            took=done.took,
            killed=done.killed,
            screenshot=done.screenshot[-1000:],
        ),
        incident=job.incident,
        cause=job.root,
        resource=action.resource,
    )
    killed = {*job.killed, action.resource} if done.killed else job.killed
    job = step.set_job(last=last, killed=tuple(sorted(killed)))
    kill = Kill(resources=list(job.killed[:64]), incident=job.incident, at=step.now)
    step.set(kill=kill if job.killed else None)


def _found_unordered(step: Step, action: Action, instance: str) -> Job:
    """Something runs that no order known here started: that finding begins the incident."""
    signal = step.emit(
        HealthSignal(
            layer=Layer.APPLICATION,
            node=step.plan.node,
            observer=step.plan.node,
            probe=ProbeName.RESOURCE,
            state=Health.FAILED,
            previous=Health.UNKNOWN,
            reason="it was running here without a recorded order; it was stopped",
            instance=instance,
        ),
        incident=None,
        cause=None,
        resource=action.resource,
    )
    return step.set_job(root=signal, last=signal, incident=signal)
