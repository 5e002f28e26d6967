"""What a rule returns: a decision, a refusal or nothing. Also the helpers that rules share."""

from collections.abc import Callable, Sequence

import msgspec

from holdfast.codes import SentCode
from holdfast.events.ownership import Alternative, MoveKind
from holdfast.failover_decider.core.placement.placement import Choice, alive, choose
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import Phase, Precaution
from holdfast.rules import Rule
from holdfast.wire import GroupReport

ORDERED_DOWN = "an operator stopped it; `holdfast start` starts it again"
DISABLED = "the cluster file has it disabled: `enabled = false`"
ORDERLY = (MoveKind.SWITCHOVER, MoveKind.FAILBACK)
"""Moves of a group that runs well: they are rolled back if the target fails."""


class Decision(msgspec.Struct, frozen=True):
    """What shall be done, and all that the event about it needs."""

    rule: Rule
    kind: MoveKind
    phase: Phase
    target: str | None
    after: Cause
    evidence: list[str] = msgspec.field(default_factory=list)
    alternatives: list[Alternative] = msgspec.field(default_factory=list)
    reason: str = ""
    suspected_for: float = 0.0
    fencing_for: float = 0.0
    """Seconds of waiting for a fence device or a lease before the decision was possible."""
    needed_since: float = 0.0
    boot: str | None = None
    """The owner's boot that shall be emptied, if it is not that of the record."""
    by_operator: bool = False
    """An operator's request: what failed before does not count against it."""
    failed: list[str] = msgspec.field(default_factory=list)
    """Boots on which it is known to have failed: this move does not lead back there."""
    failure: str = ""
    """What failed, in the words of who saw it."""
    by_file: bool = False
    """Of a stop: it is one only as long as the cluster file has the group disabled."""
    wish: str = ""
    """Why an operator wants it."""
    unplanned: bool = False
    """Of a start: the group ran, and nobody asked for it to stop."""
    again: bool = False
    """Every node was tried before, in vain."""
    diagnosis: str = ""
    """The name of the cause, if the move follows from a fault."""
    precaution: Precaution | None = None
    offline: bool = False
    """A guest that could migrate live is shut down and booted instead."""
    despite: list[str] = msgspec.field(default_factory=list)
    """The codes of the findings that would have refused it, had it not been forced."""


class Refusal(msgspec.Struct, frozen=True):
    """Something calls for action and will not get it; said once until the reason changes."""

    rule: Rule
    reason: str
    after: Cause
    evidence: list[str] = msgspec.field(default_factory=list)
    outlook: str = ""
    """What becomes of it, for who waits."""
    quarantine: bool = False
    """Too much failed: the group is to be left alone from now on."""
    code: SentCode = msgspec.UNSET


Verdict = Decision | Refusal | None
RuleCheck = Callable[[State, GroupView, float], Verdict]


def chosen(rule: Rule, kind: MoveKind, phase: Phase, choice: Choice, after: Cause) -> Decision:
    """The decision for a choice of node, resting on the one event that called for it."""
    return Decision(
        rule=rule,
        kind=kind,
        phase=phase,
        target=choice.target,
        after=after,
        evidence=[after.cause],
        alternatives=choice.alternatives,
    )


def why_down(view: GroupView) -> str:
    """Why a group whose stop was ordered is not started again."""
    intent = view.record.intent
    if intent is not None and intent.by_file:
        return DISABLED
    return ordered_down(intent.wish if intent is not None else "")


def ordered_down(wish: str) -> str:
    """That an operator stopped it, and why he did."""
    return f"{ORDERED_DOWN} ({wish})" if wish else ORDERED_DOWN


def onward(
    state: State, view: GroupView, now: float, avoid: Sequence[str] = ()
) -> tuple[MoveKind, Choice]:
    """As what a group whose owner is lost goes on, and where. An operator's stop remains one.

    `avoid`: boots that are still heard, but are about to be fenced.
    """
    if view.record.ordered_down:
        return MoveKind.STOP, Choice(target=None, alternatives=[])
    return MoveKind.FAILOVER, choose(state, view.group, now, list(avoid))


def nowhere(rule: Rule, choice: Choice, after: Cause) -> Refusal:
    """There is no node for it."""
    return Refusal(rule, choice.nobody(), after, [after.cause])


def only_reported(state: State, cause: str, finding: str, after: Cause) -> Refusal | None:
    """The refusal to move for a cause that `report_only` names."""
    if cause not in state.cluster.monitor.causes_to_report():
        return None
    text = f"it is not moved, because `report_only` names {cause}: {finding}"
    return Refusal(Rule.REPORT_ONLY, text, after, [after.cause])


def owner_of(state: State, view: GroupView) -> NodeView:
    """The node that the record names as owner; there is one."""
    assert view.record.owner is not None
    return state.nodes[view.record.owner]


def current_report(state: State, view: GroupView, now: float) -> GroupReport | None:
    """What the living owner, still in the boot of the record, says since the phase began."""
    owner = owner_of(state, view)
    if owner.seen is None or not alive(state, owner, now) or owner.boot != view.record.boot:
        return None
    return owner.report(view.group) if owner.recovery_heard > view.phase_since else None
