"""What `holdfast rehearse` asks of a standby's recovery, on `ha.admin.recovery-<node>`."""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.codes import SentCode
from holdfast.events.fields import BootId, EventId, GroupName, Reason, Seconds
from holdfast.events.rehearsals import Outcome, StepName
from holdfast.limits import MAX_GROUPS
from holdfast.prose import Bounded, prose
from holdfast.wire.behaviour import Opening
from holdfast.wire.message import Change, Message
from holdfast.wire.surveys import MOST, Endpoint

LONGEST_COMMAND = 2000


class Ran(msgspec.Struct, frozen=True, kw_only=True):
    """How the command of `--run` ended."""

    exit_code: int
    output: str = ""
    """Standard output and standard error together."""


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """How a rehearsal ended. Recovery cuts each text to what a message can hold.

    `detail`, `log` and `ran` may hold secrets: they go only to the operator who asked, and are not
    stored. The other fields go into events, so they quote nothing that a program wrote.
    """

    outcome: Outcome
    """About the group alone: `passed` also if the command of `--run` then failed."""
    answered_after: Seconds | None = None
    """From the first start until the group's checks passed."""
    step: str = ""
    """The step that failed. Empty: the last one that was begun."""
    reason: str = ""
    cure: str = ""
    untried: list[str] = []
    """What was left out, such as the real network."""
    code: SentCode = msgspec.UNSET
    """What `untried` says."""
    detail: str = ""
    """The error of the kind or the check, which may quote a program."""
    log: list[str] = []
    """The last lines that the failed resource wrote."""
    ran: Ran | None = None
    openings: dict[int, Opening] | msgspec.UnsetType = msgspec.UNSET
    """How the copy has answered at the ports of the request's `identify`."""


class Standing(Bounded, frozen=True, kw_only=True):
    """A group's rehearsals on one node, for its pulse. Times are seconds since 1970."""

    outcome: Literal["passed", "failed", "cannot", ""] = ""
    """Of the last one; empty: there was none. `cannot` never replaces `passed`."""
    at: float = 0.0
    answered_after: Seconds | None = None
    reason: Annotated[str, prose(200)] = ""
    """With the step, if it failed."""
    event: EventId | None = None
    """The `rehearsal_finished` event."""
    incident: EventId | None = None
    passed_at: float | None = None
    running: bool = False
    compares: bool = False
    """The one that runs waits for a `Production`."""
    every: Seconds = 0.0
    """The group's `rehearse_every`; 0: it has no schedule."""
    overdue: Annotated[str, prose(200)] = ""
    """Why the schedule has long given neither a pass nor a failure, or a pass is not repeatable."""


class RehearseRequest(Change, frozen=True, kw_only=True, tag="rehearse"):
    """Begins a rehearsal. The reply is `Refused` or a `Progress`, which may have a result."""

    group: GroupName
    run: Annotated[str, Meta(max_length=LONGEST_COMMAND)] = ""
    """For `/bin/sh -c`, as root inside the sandbox, once the checks have passed."""
    identify: Annotated[list[Endpoint], Meta(max_length=MOST)] | msgspec.UnsetType = msgspec.UNSET
    """The copy is only asked what these TCP ports speak. That gives no verdict on the standby, so
    the outcome is `interrupted` or `cannot`. For 1.1.0: it ignores this, and rehearses."""


class FollowRequest(Change, frozen=True, kw_only=True, tag="follow_rehearsal"):
    """Asks for the `Progress` of a rehearsal. It is signed because the reply may hold secrets."""

    rehearsal: EventId
    seen: Annotated[int, Meta(ge=0)] = 0
    """The number of steps that the sender knows. The reply waits a second for more."""
    cancel: bool = False


class Progress(Message, frozen=True, kw_only=True, tag="rehearsal_progress"):
    """How far a rehearsal is."""

    rehearsal: EventId
    incident: EventId
    steps: list[StepName] = []
    """Those begun, from the request's `seen` on."""
    result: Result | None = None
    leftover: Reason = ""
    """Why the node has not removed everything yet. It keeps trying."""


class RehearsalTurn(Message, frozen=True, kw_only=True, tag="rehearsal_turn"):
    """From the leader, on `ha.commands.<node>.recovery`: nothing in the cluster speaks against a
    scheduled rehearsal of these groups. The node begins one only if its own schedule is due."""

    boot: BootId
    groups: Annotated[list[GroupName], Meta(max_length=MAX_GROUPS)]
