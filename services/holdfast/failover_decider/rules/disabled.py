"""Rules for a group that the cluster file disables: it is stopped, and stays down."""

from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.placement import constraints
from holdfast.failover_decider.placement.placement import Choice
from holdfast.failover_decider.rules.verdicts import (
    DISABLED,
    Refusal,
    Verdict,
    chosen,
    current_report,
    owner_of,
)
from holdfast.failover_decider.state import GroupView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace

AGAIN = 10.0
"""Seconds between two stops, if the first had no effect."""


def stays_down(state: State, view: GroupView) -> bool:
    """Whether nothing starts it: the file says so now, or an operator did."""
    return not state.cluster.groups[view.group].enabled or stopped_by_operator(view.record)


def stopped_by_operator(record: OwnershipRecord) -> bool:
    """Whether the record holds a stop that an operator ordered, not the cluster file."""
    return record.ordered_down and not (record.intent is not None and record.intent.by_file)


def disabled(state: State, view: GroupView, now: float) -> Verdict:
    """It runs, and the cluster file no longer wants it to: stop it, in order."""
    if state.cluster.groups[view.group].enabled or now - view.phase_since < AGAIN:
        return None
    owner, report = owner_of(state, view), current_report(state, view, now)
    if report is None or report.state != "active" or owner.seen is None:
        return None
    if above := constraints.dependents(state, view.group):
        told = f"{DISABLED}, but {', '.join(above)} requires it and runs"
        return Refusal("disabled", told[:1000], owner.seen, [owner.seen.cause])
    nowhere = Choice(target=None, alternatives=[])
    stop = chosen("disabled", MoveKind.STOP, Phase.STOPPING, nowhere, owner.seen)
    return replace(stop, by_file=True)
