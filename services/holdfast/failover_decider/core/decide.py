"""The decider as one pure function: what it knows and what happened, in; what follows, out.

`decide` reads no clock, draws no random number and does no I/O: time and fresh ids are arguments.
The simulator runs it, an audit replays it.

Priorities within a step are the order of the calls below: who leads, who is alive, who is proven
dead, then what each group needs.
"""

from typing import assert_never

from holdfast.failover_decider.core import alarms, overrides, quarantine
from holdfast.failover_decider.core.messages import (
    BucketsChecked,
    Configured,
    DevicesChecked,
    DevicesDistrusted,
    DevicesTimed,
    Effect,
    FenceAsked,
    FenceDone,
    Frequent,
    GroupAsked,
    Heartbeat,
    Input,
    LeadAsked,
    LeaderSeen,
    OrderAnswered,
    OverrideAsked,
    OverridesSeen,
    OverridesWritten,
    PreflightDone,
    PulseHeard,
    Recording,
    RecordSeen,
    RecordsLoaded,
    RecordSpoiled,
    RescuesChecked,
    ScheduleAsked,
    Tick,
    VoteReceived,
    WallTime,
    Windows,
    WriteDone,
)
from holdfast.failover_decider.core.moves import (
    lost_records,
    ordering_phase,
    phases,
    preflight,
    writing,
)
from holdfast.failover_decider.core.nodes import (
    device_checks,
    fencing,
    leadership,
    liveness,
    monitors,
    quorum,
    revoking,
    watchdog,
)
from holdfast.failover_decider.core.placement import sites
from holdfast.failover_decider.core.requests import configuration, fence, groups, marks, scheduled
from holdfast.failover_decider.core.rules.rest import at_rest
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.core.step import Step
from holdfast.ids import Mint


def decide(state: State, happened: Input, now: float, mint: Mint) -> tuple[State, list[Effect]]:
    """One step. `now` is this place's monotonic time in seconds and never goes back."""
    step = Step(state, now, mint)
    leadership.check(step)
    _take_in(step, happened)
    if step.state.leading and (step.effects or not is_routine(happened)):
        scheduled.remove_begun(step)
        if not is_deferred(happened):
            _advance_groups(step)
    return step.state, step.effects


def is_routine(happened: Input) -> bool:
    """Whether the rules can wait. Else their cost would grow with nodes times groups."""
    return isinstance(happened, Heartbeat) and happened.routine


def is_deferred(happened: Input) -> bool:
    """Whether the rules wait in any case. Else their cost would grow with the moves squared."""
    return isinstance(happened, Frequent) and bool(happened.deferred)


def _advance_groups(step: Step) -> None:
    """Let every group do what its phase calls for, until none has anything more to do.

    What a later group does may make room for an earlier one, so one round is not always enough.
    The rounds are bounded; what is left over then, the next input sees.
    """
    for _ in range(len(step.state.groups) + 1):
        before = step.state
        for group in before.groups:
            if not at_rest(step.state, step.state.groups[group]):
                phases.advance(step, group)
        if step.state is before:
            return


def _take_in(step: Step, happened: Input) -> None:
    match happened:  # what happens most often first
        case PulseHeard():
            liveness.on_pulse(step, happened.pulse)
            step.state = sites.heard(step.state, happened.pulse)
        case Tick():
            _on_tick(step)
        case VoteReceived(vote):
            quorum.on_vote(step, vote)
            leadership.on_vote(step, vote)
            revoking.on_vote(step, vote)
        case LeaderSeen():
            leadership.on_leader_seen(step, happened)
        case RecordSeen():
            writing.on_record_seen(step, happened)
        case RecordSpoiled():
            writing.on_record_spoiled(step, happened)
        case RecordsLoaded():
            step.records_loaded()
        case BucketsChecked(problem):
            lost_records.on_buckets_checked(step, problem)
        case WriteDone():
            writing.on_write_done(step, happened)
        case FenceDone():
            fencing.on_fence_done(step, happened)
            leadership.on_fence_done(step, happened)
        case DevicesChecked():
            device_checks.on_checked(step, happened)
        case DevicesDistrusted(node, devices):
            device_checks.on_distrusted(step, node, devices)
        case OrderAnswered():
            ordering_phase.on_order_answered(step, happened)
        case PreflightDone():
            preflight.on_preflight_done(step, happened)
        case OverridesSeen():
            overrides.on_seen(step, happened)
        case OverridesWritten():
            overrides.on_written(step, happened)
            overrides.suspend_recovery(step)
        case Windows(open_now):
            step.set_windows(open_now)
        case WallTime(seconds):
            scheduled.on_wall_time(step, seconds)
        case Configured():
            configuration.on_configured(step, happened)
        case DevicesTimed():
            configuration.on_devices_timed(step, happened)
        case Recording(possible, unlogged):
            leadership.on_recording(step, possible, unlogged)
        case RescuesChecked(lasts):
            leadership.on_rescues_checked(step, lasts)
        case _:
            _on_request(step, happened)


def _on_tick(step: Step) -> None:
    leadership.on_tick(step)
    liveness.on_tick(step)
    watchdog.on_tick(step)
    fencing.on_tick(step)
    alarms.report_duplicates(step)
    device_checks.on_tick(step)
    if step.state.leading:
        quorum.on_tick(step)
        monitors.on_tick(step)
        overrides.on_tick(step)
        overrides.suspend_recovery(step)
        quarantine.on_tick(step)
        alarms.review_redundancy(step)


def _on_request(
    step: Step, happened: FenceAsked | GroupAsked | OverrideAsked | ScheduleAsked | LeadAsked
) -> None:
    match happened:
        case FenceAsked():
            fence.on_fence_asked(step, happened)
        case GroupAsked():
            groups.on_group_asked(step, happened)
        case OverrideAsked():
            marks.on_override_asked(step, happened)
        case ScheduleAsked():
            scheduled.on_asked(step, happened)
        case LeadAsked(request):
            leadership.on_lead_asked(step, request)
        case _:
            assert_never(happened)
