"""Local recovery: restart a failed resource on this node, or escalate to the decider.

Times are monotonic seconds. The names of the rules appear in the events that they cause.
"""

from dataclasses import dataclass, replace

from holdfast import structs
from holdfast.config.model import LocalRecovery
from holdfast.events.hands import RecoveryExhausted, RecoveryStarted
from holdfast.recovery.core import jobs
from holdfast.recovery.core.state import GroupState, Job, Phase
from holdfast.recovery.core.step import Step
from holdfast.rules import Rule
from holdfast.timing import backoff

RETIRED = "the cluster file no longer runs it here, so it is not started again"
PLANNED_FOR = 120.0
"""Seconds after which a planned restart counts as an outage: its command may be gone."""
_REMEDIES = {Rule.REBOOT_GUEST: "its guest is rebooted", Rule.RESET_GUEST: "its guest is reset"}


@dataclass(frozen=True, slots=True)
class Restart:
    """Restart it, as attempt number `attempt` of the window, after `delay` seconds."""

    rule: Rule
    attempt: int
    delay: float


@dataclass(frozen=True, slots=True)
class Escalate:
    """Nothing more is to be done here: the decider must move the group."""

    rule: Rule
    reason: str


def judge(
    policy: LocalRecovery, attempts: tuple[float, ...], now: float, failed: int = 0
) -> Restart | Escalate:
    """The first restart is immediate, each further one of the window waits longer.

    `failed`: so many restarts have failed in a row, and count even if they outlasted the window.
    """
    if policy.attempts == 0:
        rule = Rule.RECOVERY_DISABLED
        return Escalate(rule, f"{rule}: local recovery is off for this resource")
    recent = max(failed, len(within(policy, attempts, now)))
    if recent >= policy.attempts:
        rule = Rule.ATTEMPTS_USED_UP
        return Escalate(
            rule,
            f"{rule}: {recent} of {policy.attempts} restarts within {policy.window:g} s",
        )
    first, factor = policy.backoff, policy.backoff_factor
    delay = backoff(first, policy.window, recent - 1, factor=factor) if recent else 0.0
    return Restart(Rule.RESTART_RESOURCE, recent + 1, delay)


def within(policy: LocalRecovery, attempts: tuple[float, ...], now: float) -> tuple[float, ...]:
    """The attempts that still count: those of the last `window` seconds."""
    return tuple(at for at in attempts if now - at < policy.window)


def failure(resource: str, cause: str, incident: str, since: float) -> Job:
    """A local recovery that has no actions yet. `since`: when the resource was seen to fail."""
    return Job(
        kind="recover",
        steps=(),
        root=cause,
        last=cause,
        incident=incident,
        began=since,
        resource=resource,
    )


def recover(
    step: Step,
    resource: str,
    cause: str,
    incident: str,
    since: float,
    ended: str = "",
    rule: Rule = Rule.RESTART_RESOURCE,
) -> None:
    """Restart a resource and what depends on it, or escalate. `since`: when it was seen to fail.

    `ended`: how its process ended, if that is known.
    """
    job = failure(resource, cause, incident, since)
    if resource not in step.plan.startable and not _renamed(step, resource):
        escalate(step, job, cause=cause, reason=f"retired: {RETIRED}", phase="failed")
        return
    rules = step.plan.resources[resource].recovery
    verdict = judge(rules, step.state.resource(resource).attempts, step.now)
    if isinstance(verdict, Escalate):
        reason = f"{verdict.reason}; {ended}" if ended else verdict.reason
        escalate(step, job, cause=cause, reason=reason, phase="failed")
        return
    attempt(step, job, replace(verdict, rule=rule), ended)


def attempt(step: Step, job: Job, verdict: Restart, ended: str = "") -> None:
    """Count a restart of `job.resource`, and begin it."""
    name = job.resource
    rules = step.plan.resources[name].recovery
    before = within(rules, step.state.resource(name).attempts, step.now)
    step.set_resource(name, attempts=(*before, step.now))
    touched = _renamed(step, name) or step.plan.with_dependents(name)
    begin(step, job, verdict, rules.attempts, touched, ended)


def begin(
    step: Step, job: Job, verdict: Restart, allowed: int, touched: tuple[str, ...], ended: str = ""
) -> None:
    """Stop and start the resources `touched`, in order to restore `job.resource`."""
    started = step.emit(
        RecoveryStarted(
            group=step.plan.group,
            resource=job.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            rule=verdict.rule,
            attempt=verdict.attempt,
            attempts_allowed=allowed,
            delay=verdict.delay,
            ended=ended,
        ),
        incident=job.incident,
        cause=job.last,
        resource=job.resource,
    )
    again = tuple(name for name in touched if name not in step.plan.retired)
    remedy = _REMEDIES.get(verdict.rule, f"restart {verdict.attempt} of {allowed}")
    planned = verdict.rule is Rule.PLANNED_RESTART
    begun = structs.replace(
        job,
        steps=jobs.stop_actions(touched) + jobs.start_actions(again),
        root=started,
        last=started,
        not_before=step.now + verdict.delay,
        attempt=verdict.attempt,
        reason="its folders are moved, as planned"
        if planned
        else f"{job.resource} failed; {remedy}",
        rule=verdict.rule.value,
    )
    jobs.begin(step, begun, phase="recovering")


def as_planned(state: GroupState, now: float) -> bool:
    """Whether the group is in a planned restart that has neither failed nor taken too long."""
    job = state.work
    return job is not None and job.rule == Rule.PLANNED_RESTART and now < job.began + PLANNED_FOR


def _renamed(step: Step, resource: str) -> tuple[str, ...]:
    """What to restart for a retired resource that a new one of its kind replaces; else nothing.

    Nothing says which new name is whose. So all that is retired or changed stops before anything
    new starts, and no program runs under two names.
    """
    plan = step.plan
    if resource not in plan.retired or step.state.work is not None:
        return ()
    new = [name for name in plan.startable if step.state.resource(name).state != "running"]
    if not any(type(plan.resources[name]) is type(plan.resources[resource]) for name in new):
        return ()
    changed = (*plan.retired, *plan.former, *new)
    touched = {one for name in changed for one in plan.with_dependents(name)}
    return tuple(name for name in plan.names if name in touched)


def escalate(step: Step, job: Job, *, cause: str, reason: str, phase: Phase) -> None:
    event = step.emit(
        RecoveryExhausted(
            group=step.plan.group,
            resource=job.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            reason=reason,
        ),
        incident=job.incident,
        cause=cause,
        resource=job.resource,
    )
    jobs.settle(step, phase, event=event, reason=reason)
    step.set(incident=job.incident)
    step.set_order(error=reason, event=event)
