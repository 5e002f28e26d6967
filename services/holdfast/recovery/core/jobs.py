"""A group's job: building its list of actions, running the next one, and ending the job."""

from holdfast.recovery.core.state import Action, Phase, Work
from holdfast.recovery.core.step import Turn

UNORDERED = ("lease", "confirm")
"""Stops that nobody ordered, so nobody repeats the order: they are tried again from here."""


def stop_steps(names: tuple[str, ...]) -> tuple[Action, ...]:
    """Stop `names`, given in starting order, in reverse order."""
    return tuple(Action("stop", name) for name in reversed(names))


def start_steps(names: tuple[str, ...]) -> tuple[Action, ...]:
    """Start `names` in order, then verify each."""
    return tuple(Action("start", n) for n in names) + tuple(Action("verify", n) for n in names)


def begin(turn: Turn, work: Work, *, phase: Phase) -> None:
    """Replace the work in progress. The new first action makes the shell give up the old one."""
    assert work.steps
    turn.set(
        work=work,
        action=0,
        phase=phase,
        reason=work.reason,
        event=work.last,
        incident=work.incident,
    )
    take_step(turn)


def take_step(turn: Turn) -> None:
    """Begin the first step that is left, or wait for the back-off to pass (`wake_at`)."""
    work = turn.state.work
    assert work is not None
    assert work.steps
    action = work.steps[0]
    if work.kind == "recover" and turn.now < turn.suspended_until and action.verb != "verify":
        _wait_for_maintenance(turn, work, action)
        return
    if turn.now < work.not_before and (action.verb == "start" or work.kind in UNORDERED):
        turn.set(action=0)
        return
    if action.verb == "start":
        known = turn.state.resource(action.resource)
        # The token is in the journal before the process is in the world.
        turn.set_resource(
            action.resource,
            state="starting",
            instance="",
            pid=0,
            token=turn.mint(),
            starts=known.starts + 1,
            earlier=False,
        )
    turn.run(action, work)


def _wait_for_maintenance(turn: Turn, work: Work, action: Action) -> None:
    """Who works on it may have started it himself, so it is stopped before it is started."""
    again = (Action("stop", action.resource),) if action.verb == "start" else ()
    turn.set_work(steps=(*again, *work.steps), not_before=turn.suspended_until)
    turn.set(action=0)


def next_step(turn: Turn) -> bool:
    """Drop the finished step and take the next; False when there is none left."""
    work = turn.state.work
    assert work is not None
    turn.set_work(steps=work.steps[1:])
    turn.set(action=0)
    if len(work.steps) == 1:
        return False
    take_step(turn)
    return True


def go_on(turn: Turn) -> None:
    """The back-off may have passed: take the step that waited for it."""
    if turn.state.work is not None and turn.state.action == 0:
        take_step(turn)


def look_again(turn: Turn) -> None:
    """What was not seen to be stopped is looked at now, not when its pause is over."""
    work = turn.state.work
    if work is not None and work.kind in UNORDERED and turn.state.action == 0:
        turn.set_work(not_before=0.0, attempt=0)
        take_step(turn)


def settle(turn: Turn, phase: Phase, *, event: str | None, reason: str = "") -> None:
    """End the work in progress, and leave the group in `phase`."""
    turn.set(work=None, action=0, phase=phase, event=event, reason=reason)
