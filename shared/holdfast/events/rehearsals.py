"""Rehearsals: a group is started on a standby, in isolation, on a throw-away view of its data.

No event holds what a rehearsed program wrote, since that could be a secret.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.events.fields import GroupName, NodeName, Reason, Seconds
from holdfast.events.registry import EventData, event

MOST_STEPS = 80
Outcome = Annotated[
    Literal["passed", "failed", "cannot", "interrupted"],
    Meta(description="`cannot` and `interrupted` say nothing about the standby"),
]
StepName = Annotated[str, Meta(max_length=200, description="such as `start postgres`")]
Untried = Annotated[
    list[Annotated[str, Meta(max_length=200)]],
    Meta(max_length=64, description="what the rehearsal left out"),
]


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """One step of a rehearsal. Each lasts until the next one begins."""

    name: StepName
    began: Annotated[Seconds, Meta(description="seconds after the rehearsal's start")]
    took: Seconds


@event("rehearsal_started")
class RehearsalStarted(EventData, frozen=True, kw_only=True):
    """A standby begins to rehearse a group. It takes no epoch, and the owner is not touched."""

    group: GroupName
    node: NodeName
    trigger: Literal["operator", "schedule"]


@event("rehearsal_finished")
class RehearsalFinished(EventData, frozen=True, kw_only=True):
    """A rehearsal has ended. Unless it has passed, it ended in the last of its `steps`."""

    group: GroupName
    node: NodeName
    outcome: Outcome
    took: Seconds
    answered_after: Annotated[
        Seconds | None, Meta(description="until the group's checks passed, if they did")
    ] = None
    step: StepName = ""
    reason: Reason = ""
    cure: Reason = ""
    untried: Untried = []
    steps: Annotated[list[Step], Meta(max_length=MOST_STEPS)] = []
    run_exit_code: Annotated[
        int | None, Meta(description="of the command of `--run`; it does not change `outcome`")
    ] = None
