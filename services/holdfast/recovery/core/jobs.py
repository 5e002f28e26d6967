"""A group's job: building its list of actions, running the next one, and ending the job."""

from msgspec import UNSET

from holdfast.codes import SentCode
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import Action, GroupState, Job, Phase
from holdfast.recovery.core.step import Step
from holdfast.structs import replace

UNORDERED = ("lease", "confirm", "discard")
"""Jobs that must not depend on somebody repeating an order: they are tried again from here."""


def stop_actions(names: tuple[str, ...]) -> tuple[Action, ...]:
    """Stop `names`, given in starting order, in reverse order."""
    return tuple(Action("stop", name) for name in reversed(names))


def start_actions(names: tuple[str, ...]) -> tuple[Action, ...]:
    """Start `names` in order, then verify each."""
    return tuple(Action("start", n) for n in names) + tuple(Action("verify", n) for n in names)


def begin(step: Step, job: Job, *, phase: Phase) -> None:
    """Replace the job in progress. The new first action makes the shell give up the old one."""
    assert job.steps
    step.set(
        work=job,
        action=0,
        phase=phase,
        reason=job.reason,
        code=job.code,
        event=job.last,
        incident=job.incident,
    )
    if not step.state.sending():
        step.set(shutdown=None)
    run_action(step)


def run_action(step: Step) -> None:
    """Begin the first action that is left, or wait for the back-off to pass (`wake_at`)."""
    job = step.state.work
    assert job is not None
    assert job.steps
    action = job.steps[0]
    if job.kind == "recover" and step.now < step.suspended_until and action.verb != "verify":
        _wait_for_maintenance(step, job, action)
        return
    if step.now < job.not_before and (action.verb == "start" or job.kind in UNORDERED):
        step.set(action=0)
        return
    if action.verb == "start":
        known = step.state.resource(action.resource)
        # The token is in the journal before the process is in the world.
        step.set_resource(
            action.resource,
            state="starting",
            instance="",
            pid=0,
            token=step.mint(),
            starts=known.starts + 1,
            earlier=False,
        )
        arrival = step.state.held_arrival()
        if arrival is not None and action.resource == step.plan.live_guest:
            # From here on the guest may run, so only a stop ends it.
            step.set(arrival=replace(arrival, stage="over"))
    step.run(action, job)


def _wait_for_maintenance(step: Step, job: Job, action: Action) -> None:
    """Who works on it may have started it himself, so it is stopped before it is started."""
    again = (Action("stop", action.resource),) if action.verb == "start" else ()
    step.set_job(steps=(*again, *job.steps), not_before=step.suspended_until)
    step.set(action=0)


def alongside(plan: GroupPlan, state: GroupState) -> list[str]:
    """The other volumes on which the shell begins the action in flight, while a guest is paused.

    They do not depend on each other, and their own turn then only finds the work done.
    """
    if state.work is None or not state.pauses_guest():
        return []
    volumes, head = plan.receiving[:-1], state.work.steps[0]
    names = [a.resource for a in state.work.steps if a.verb == head.verb and a.resource in volumes]
    return names[1:] if head.resource in volumes and len(names) == len(volumes) else []


def next_action(step: Step) -> bool:
    """Drop the finished action and run the next; False when there is none left."""
    job = step.state.work
    assert job is not None
    step.set_job(steps=job.steps[1:])
    step.set(action=0)
    if len(job.steps) == 1:
        return False
    run_action(step)
    return True


def on_tick(step: Step) -> None:
    """The back-off may have passed: run the action that waited for it."""
    if step.state.work is not None and step.state.action == 0:
        run_action(step)


def probe_now(step: Step) -> None:
    """What was not seen to be stopped is probed now, not when its pause is over."""
    job = step.state.work
    if job is not None and job.kind in UNORDERED and step.state.action == 0:
        step.set_job(not_before=0.0, attempt=0)
        run_action(step)


def settle(
    step: Step, phase: Phase, *, event: str | None, reason: str = "", code: SentCode = UNSET
) -> None:
    """End the job in progress, and leave the group in `phase`."""
    step.set(work=None, action=0, phase=phase, event=event, reason=reason, code=code, shutdown=None)
