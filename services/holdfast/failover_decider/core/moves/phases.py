"""One group's way through the phases of its record; docs/design/contracts.md has the table.

Nothing here relies on memory: a new leader reads the record and continues from its phase, sending
the same orders under the same intent ids.
"""

from holdfast.failover_decider.core.moves import lost_records
from holdfast.failover_decider.core.moves.fencing_phase import await_proof
from holdfast.failover_decider.core.moves.ordering_phase import see_order_through
from holdfast.failover_decider.core.moves.preflight import asked_first
from holdfast.failover_decider.core.moves.transitions import changed
from holdfast.failover_decider.core.moves.writing import (
    carry_out,
    refuse,
    repair,
    trail_of,
    write,
    write_again,
)
from holdfast.failover_decider.core.rules import failures, planned, reboots, starting, unmanaged
from holdfast.failover_decider.core.rules.maintenance import permitted
from holdfast.failover_decider.core.rules.verdicts import Refusal, RuleCheck, current_report
from holdfast.failover_decider.core.rules.volumes import volume_unserved
from holdfast.failover_decider.core.state import GroupView
from holdfast.failover_decider.core.step import Turn
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace


def advance(turn: Turn, group: str) -> None:
    """Do what the group's phase calls for now. Leaders only, and never while a write is open."""
    state, view = turn.state, turn.group(group)
    if not state.leading or lost_records.forbids(turn, view) or not state.records_loaded:
        return
    if view.writing is not None:
        lost_records.say_if_stuck(turn, view)
        write_again(turn, turn.group(group))
        return
    if view.spoiled:
        repair(turn, view)
        return
    if (refusal := unmanaged.unknown_owner(state, view, turn.now)) is not None:
        carry_out(turn, view, refusal)
        return
    if lost_records.see_to(turn, view):
        return
    match view.record.phase:
        case Phase.STOPPED:
            _first(turn, view, starting.start_stopped)
        case Phase.HELD:
            _held(turn, view)
        case Phase.ACTIVE:
            _active(turn, view)
        case Phase.FENCING:
            await_proof(turn, view)
        case Phase.STOPPING | Phase.STARTING:
            see_order_through(turn, view)


def _held(turn: Turn, view: GroupView) -> None:
    """Held with an owner: nobody could confirm that it stopped there. Without: start it, if any."""
    if view.record.owner is None:
        _first(turn, view, starting.start_stopped)
    elif failures.owner_runs_it_still(turn.state, view, turn.now):
        reason = f"it is still healthy on {view.record.owner}: the stop had no effect"
        refuse(turn, view, Refusal(Rule.OWNER_RUNS_IT_STILL, reason, trail_of(view)))
        write(turn, turn.group(view.group), changed(view, phase=Phase.ACTIVE, intent=None))
    else:
        _first(turn, view, *_of_the_owner(), failures.stop_failed_there)


def _active(turn: Turn, view: GroupView) -> None:
    view = _noted(turn, view)
    further = (
        unmanaged.unmanaged_at_owner,
        failures.failed_at_owner,
        failures.owner_lost_track,
        volume_unserved,
        planned.disabled,
        planned.misplaced,
        planned.failback,
    )
    _first(turn, view, *_of_the_owner(), *further)


def _noted(turn: Turn, view: GroupView) -> GroupView:
    """Since when it is down where it should run."""
    report = current_report(turn.state, view, turn.now)
    down = report is not None and report.state in ("failed", "unknown")
    if report is not None and down != bool(view.down_since):
        view = replace(view, down_since=turn.now if down else 0.0)
        turn.set_group(view)
    return view


def _of_the_owner() -> tuple[RuleCheck, ...]:
    """What may have become of an owner, whether its group runs or is held there."""
    return (
        reboots.owner_leaves,
        reboots.resumed_in_maintenance,
        failures.owner_lost,
        failures.owner_rebooted,
        reboots.reboot_unconfirmed,
        failures.owner_stopped_it,
    )


def _first(turn: Turn, view: GroupView, *candidates: RuleCheck) -> None:
    """Carry out the first rule that has a verdict. Their order is their priority."""
    for rule in candidates:
        verdict = rule(turn.state, view, turn.now)
        if verdict is not None:
            verdict = asked_first(turn, view, permitted(turn.state, view, verdict))
            carry_out(turn, turn.group(view.group), verdict)
            return
