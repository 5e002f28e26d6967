"""The escalation for a resource that runs inside a guest. Times are monotonic seconds.

After its restarts come `STEPS`, each once for all resources of that guest. A failed start of such a
resource never fails its group: a broken configuration moves with the disk, and the guest's other
services may be well. The monitor watches the resource all the same.
"""

from holdfast.events.hands import RecoveryExhausted, RecoverySucceeded
from holdfast.recovery.core import jobs, restart
from holdfast.recovery.core.messages import ActionDone, ChecksPassed
from holdfast.recovery.core.state import Action, Escalation, Job, Unrestored
from holdfast.recovery.core.step import Step
from holdfast.rules import Rule

STEPS = (Rule.REBOOT_GUEST, Rule.RESET_GUEST, Rule.MOVE_GUEST, Rule.STOP_TRYING)
REMEMBERED_FOR = 3600.0
"""Seconds after which a failure begins with the first of `STEPS` again."""


def recover(step: Step, job: Job, *, restarts: int | None = 0) -> bool:
    """Take the next step for the failed `job.resource`. False if none is left.

    `job` has no actions yet. `restarts`: how many have failed in a row; None if another is useless.
    """
    name, guest = job.resource, step.plan.guest_of(job.resource)
    assert guest is not None
    if name in step.plan.retired:
        return False  # the file no longer protects it, and it ends with its guest
    policy = step.plan.resources[name].recovery
    if restarts is not None:
        verdict = restart.judge(policy, step.state.resource(name).attempts, step.now, restarts)
        if isinstance(verdict, restart.Restart):
            restart.attempt(step, job, verdict)
            return True
    rule = _following(step.state.escalations.get(guest), step.now)
    if rule is Rule.STOP_TRYING:
        _stop_trying(step, job)
        return False
    _remember(step, guest, rule)
    if rule is Rule.MOVE_GUEST:
        reason = f"{rule}: neither a reboot nor a reset of {guest} has restored {name}"
        restart.escalate(step, job, cause=job.last, reason=reason, phase="failed")
        _mark(step, job, step.state.event or job.last)
    else:
        restart.begin(step, job, restart.Restart(rule, 1, 0.0), 1, step.plan.with_dependents(guest))
    return True


def start_failed(step: Step, action: Action, done: ActionDone, event: str) -> bool:
    """A start or a verify in a guest has failed. True if the job's further actions are to run."""
    job, name = step.state.work, action.resource
    guest, order = step.plan.guest_of(name), step.state.order
    assert job is not None
    assert guest is not None
    own = job.kind == "recover" and job.resource == name
    if own and done.postponed and step.now - job.began < step.plan.restart_after:
        step.set_job(reason=f"{name} failed, and its recovery waits: {done.reason}")
        jobs.run_action(step)
        return False
    known = step.state.resource(name)
    instance = known.instance or f"epoch:{step.state.epoch}.{known.starts}"
    step.set_resource(name, state="running", instance=instance)
    left = (action, *(one for one in job.steps[1:] if one != Action("verify", name)))
    step.set_job(steps=left, last=event, unwell=(*job.unwell, name))
    failure = restart.failure(name, event, job.incident, job.began)
    if job.kind == "start" and order is not None and name in order.unrestored:
        _remember(step, guest, Rule.MOVE_GUEST)
        _stop_trying(step, failure)
    elif own and not _left_alone(step, guest):
        restarted = job.rule == Rule.RESTART_RESOURCE
        if not restarted:
            _remember(step, guest, Rule(job.rule))  # however long the boot took
        again = restarted and not (done.unbegun or done.slow or done.postponed)
        return not recover(step, failure, restarts=job.attempt if again else None)
    return True


def begin_anew(step: Step, unrestored: tuple[str, ...]) -> None:
    """A start order forgets every escalation, except those that have moved the group here."""
    step.set(escalations={}, unrestored={})
    for guest in filter(None, map(step.plan.guest_of, unrestored)):
        _remember(step, guest, Rule.MOVE_GUEST)


def rearm(step: Step) -> None:
    """Forget the steps taken, so that the next repetition of a failed signal begins again."""
    for name in step.state.unrestored:
        step.set_resource(name, attempts=(), handled="")
    step.set(escalations={}, unrestored={})
    step.set_order(unrestored=())


def checks_passed(step: Step, passed: ChecksPassed) -> None:
    """An unrestored resource works again. The steps taken stay remembered."""
    state, name = step.state, passed.resource
    known = state.unrestored.get(name)
    if known is None or state.phase != "active" or state.resource(name).instance != passed.instance:
        return
    restored = RecoverySucceeded(
        group=step.plan.group,
        resource=name,
        node=step.plan.node,
        epoch=state.epoch,
        attempt=1,
        took=step.now - known.since,
    )
    event = step.emit(restored, incident=known.incident, cause=known.event, resource=name)
    others = {other: one for other, one in state.unrestored.items() if other != name}
    step.set(unrestored=others, event=event, incident=known.incident)


def _following(last: Escalation | None, now: float) -> Rule:
    if last is None or now - last.at >= REMEMBERED_FOR or last.rule not in STEPS[:-1]:
        return STEPS[0]
    return STEPS[STEPS.index(Rule(last.rule)) + 1]


def _remember(step: Step, guest: str, rule: Rule) -> None:
    step.set(escalations={**step.state.escalations, guest: Escalation(rule.value, step.now)})


def _left_alone(step: Step, guest: str) -> bool:
    """Whether maintenance has begun, or the guest has failed for a cause that is only reported.

    The next step then waits for a signal of the monitor, and for its diagnosis.
    """
    withheld = step.state.withheld.get(guest)
    reported = withheld is not None and withheld.instance == step.state.resource(guest).instance
    return reported or step.now < step.suspended_until


def _stop_trying(step: Step, job: Job) -> None:
    command = f"holdfast group clear {step.plan.group}"
    exhausted = RecoveryExhausted(
        group=step.plan.group,
        resource=job.resource,
        node=step.plan.node,
        epoch=step.state.epoch,
        reason=f"{Rule.STOP_TRYING}: a reboot, a reset and a move did not help, so the guest keeps "
        f"running as it is; repair the service, or to try all steps again, run `{command}`",
        command=command,
    )
    event = step.emit(exhausted, incident=job.incident, cause=job.last, resource=job.resource)
    _mark(step, job, event)
    step.set(event=event, incident=job.incident)
    if step.state.work is not None:
        step.set_job(last=event)


def _mark(step: Step, job: Job, event: str) -> None:
    marked = Unrestored(event, job.incident, job.began)
    step.set(unrestored={**step.state.unrestored, job.resource: marked})
