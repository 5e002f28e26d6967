"""Books the time of moves and local recoveries to steps, for traces and `holdfast why`. Pure.

Both give `book` the same events with the same times, and so they agree.
"""

import msgspec

from holdfast.events import EventData
from holdfast.events.hands import (
    GroupVerified,
    MigrationStep,
    OrderAccepted,
    RecoveryExhausted,
    RecoveryStarted,
    ResourceFailed,
    ResourceStarted,
    ResourceStopped,
)
from holdfast.events.ownership import MoveCompleted
from holdfast.events.sentences import seconds
from holdfast.structs import replace

MOVE, RECOVERY = "", "recovery"
OF_THE_DECIDER = ("detect", "decide", "fence")
"""The steps that only the decider can time. Recovery reports the others for each resource."""
SOON = 10.0
"""Seconds after a move in which a failure of the group counts as an error of that move."""
_NAMES = {"suspect": "detect", "prepare": "receive", "stopping": "stop", "starting": "start"}
"""Steps by the phases of `move_completed`, where the names differ."""


class Step(msgspec.Struct, frozen=True):
    """A stretch of time. `ended`: so many seconds before the event that reports the step."""

    name: str
    took: float
    ended: float = 0.0
    resource: str = ""
    error: str = ""


class Progress(msgspec.Struct, frozen=True):
    """How far one service is with one group in one incident."""

    part: str | None = None
    """MOVE or RECOVERY; None: nothing was ordered, so what happens is a step of neither."""
    since: float = 0.0
    """When the current step began, for the events that do not say how long theirs took."""


def book(data: EventData, now: float, before: Progress) -> tuple[list[Step], Progress]:
    """The steps that an event reports, and the progress after the event. `now`: its time."""
    elapsed, after = max(0.0, now - before.since), replace(before, since=now)
    match data:
        case MoveCompleted():
            return _phases(data), before
        case OrderAccepted():
            return [], Progress(MOVE, now)
        case RecoveryStarted():
            wait = [Step("wait", data.delay, -data.delay, data.resource)] if data.delay else []
            return wait, Progress(RECOVERY, now + data.delay)
        case _ if before.part is None:
            return [], before
        case ResourceStarted():
            return [] if data.adopted else [Step("start", data.took, resource=data.resource)], after
        case ResourceStopped():
            return [Step("stop", data.took, resource=data.resource)], after
        case MigrationStep() if data.step != "discarded":
            return [Step("receive" if data.step == "ready" else "migrate", data.took)], after
        case ResourceFailed():
            return [Step(data.action, elapsed, resource=data.resource, error=data.reason)], after
        case GroupVerified():
            # The event's own figure counts from the order, and so includes the starts.
            return [Step("verify", min(data.took, elapsed))], after
        case _:
            return [], before


def early_failure(verified: GroupVerified, data: EventData | None, after: float) -> Step | None:
    """The step `run`, if `data` shows that the group failed soon `after` a move had verified it."""
    if not isinstance(data, RecoveryStarted | RecoveryExhausted) or not 0 <= after <= SOON:
        return None
    if (data.group, data.node, data.epoch) != (verified.group, verified.node, verified.epoch):
        return None
    how = data.ended if isinstance(data, RecoveryStarted) else data.reason
    error = f"{data.resource} failed {seconds(after)} after its start on {data.node}"
    return Step("run", after, resource=data.resource, error=f"{error}: {how}" if how else error)


def _phases(done: MoveCompleted) -> list[Step]:
    steps, left = [], done.total
    for phase, took in done.phases.items():
        left = max(0.0, left - took)
        steps.append(Step(_NAMES.get(phase, phase), took, left))
    return steps
