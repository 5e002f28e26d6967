"""One group's way through the phases of its record; docs/design/failover.md has the table.

Nothing here relies on memory: a new leader reads the record and continues from its phase, sending
the same orders under the same intent ids.
"""

from msgspec import UNSET

from holdfast.failover_decider.core.moves import diagnosing, former_owners, live_move, lost_records
from holdfast.failover_decider.core.moves.fencing_phase import await_proof
from holdfast.failover_decider.core.moves.ordering_phase import see_order_through
from holdfast.failover_decider.core.moves.preflight import asked_first
from holdfast.failover_decider.core.moves.transitions import changed
from holdfast.failover_decider.core.moves.writing import (
    carry_out,
    cause_of,
    refuse,
    repair,
    write,
    write_again,
)
from holdfast.failover_decider.core.rules import (
    failures,
    instances,
    planned,
    precautions,
    reboots,
    starting,
    unmanaged,
)
from holdfast.failover_decider.core.rules.maintenance import permitted
from holdfast.failover_decider.core.rules.verdicts import Refusal, RuleCheck, current_report
from holdfast.failover_decider.core.rules.volumes import volume_unserved
from holdfast.failover_decider.core.state import GroupView
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace


def advance(step: Step, group: str) -> None:
    """Do what the group's phase calls for now. Leaders only, and never while a write is open."""
    state, view = step.state, step.group(group)
    if not state.leading or lost_records.forbids(step, view) or not state.records_loaded:
        return
    if view.writing is not None:
        lost_records.report_if_stuck(step, view)
        write_again(step, step.group(group))
        return
    if view.spoiled:
        repair(step, view)
        return
    if (refusal := unmanaged.unknown_owner(state, view, step.now)) is not None:
        carry_out(step, view, refusal)
        return
    if lost_records.see_to(step, view):
        return
    match view.record.phase:
        case Phase.STOPPED:
            _first(step, view, starting.start_stopped)
        case Phase.HELD:
            _held(step, view)
        case Phase.ACTIVE:
            _active(step, view)
        case Phase.FENCING:
            await_proof(step, view)
        case Phase.STOPPING | Phase.STARTING:
            see_order_through(step, view)
    if (view := step.group(group)).writing is None and state.buckets_checked:
        if former := former_owners.still_running(step.state, view, step.now):
            former_owners.order_stop(step, view, former[0])
        else:
            live_move.discard_stray(step, view)


def _held(step: Step, view: GroupView) -> None:
    """Held with an owner: nobody could confirm that it stopped there. Without: start it, if any."""
    if view.record.owner is None:
        _first(step, view, starting.start_stopped)
    elif failures.owner_runs_it_still(step.state, view, step.now):
        reason = f"it is still healthy on {view.record.owner}: the stop had no effect"
        refuse(step, view, Refusal(Rule.OWNER_RUNS_IT_STILL, reason, cause_of(view)))
        runs = changed(view, phase=Phase.ACTIVE, intent=None, last_migration=UNSET)
        write(step, step.group(view.group), runs)
    else:
        _first(step, view, *_of_the_owner(), failures.stop_failed_there)


def _active(step: Step, view: GroupView) -> None:
    view = diagnosing.review_finding(step, _noted(step, view))
    further = (
        reboots.guest_leaves,
        unmanaged.unmanaged_at_owner,
        failures.failed_at_owner,
        failures.owner_lost_track,
        volume_unserved,
        planned.disabled,
        instances.instance_failed,
        precautions.precaution,
        planned.misplaced,
        planned.failback,
    )
    if not _first(step, view, *_of_the_owner(), *further) and view.refused[0] == Rule.MOVE_BLOCKED:
        step.set_group(replace(view, refused=("", "")))


def _noted(step: Step, view: GroupView) -> GroupView:
    """Since when it is down where it should run."""
    report = current_report(step.state, view, step.now)
    down = report is not None and report.state in ("failed", "unknown")
    if report is not None and down != bool(view.down_since):
        view = replace(view, down_since=step.now if down else 0.0)
        step.set_group(view)
    if instances.refusal_is_over(step.state, view, step.now):
        view = replace(view, refused=("", ""))
        step.set_group(view)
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


def _first(step: Step, view: GroupView, *candidates: RuleCheck) -> bool:
    """Carry out the first rule that has a verdict, and return whether one had."""
    for rule in candidates:
        verdict = rule(step.state, view, step.now)
        if verdict is not None:
            verdict = asked_first(step, view, permitted(step.state, view, verdict))
            verdict = diagnosing.diagnosed(step, view, verdict)
            carry_out(step, step.group(view.group), verdict)
            return True
    return False
