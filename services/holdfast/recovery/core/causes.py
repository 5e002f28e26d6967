"""Names the cause of a failure before anything is restarted, and withholds a useless restart.

A withheld restart is reported, and follows after a bounded time (I13). That time is counted for the
resource's instance and stored in the journal, so no other cause or signal resets it.
"""

import math

from msgspec import UNSET, UnsetType

from holdfast.codes import Code
from holdfast.config.model import VolumeResource
from holdfast.diagnosis import Cause, Diagnosis, Response, concerning, diagnose
from holdfast.events import Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.probes import ProbeName
from holdfast.recovery.core import escalation, restart
from holdfast.recovery.core.messages import ChecksPassed, SignalReceived
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, Withheld
from holdfast.recovery.core.step import Step
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import SignalSummary
from holdfast.wire.pulses import Diagnosed

MOVE_GOES_FIRST = 15.0
"""Seconds for which a restart leaves a resource's failing layer to the decider's switchover."""
VOLUME_MOVE_GOES_FIRST = 30.0
"""The same for a volume, of which the decider first awaits the other nodes' probes."""
MOVE_BEGINS_WITHIN = 10.0
"""Seconds by which an overdue restart stays behind the move away from a neighbour."""
REPORTED_AFTER = 15.0
"""Seconds for which checks must fail without a restart before the group counts as not served."""
_SHOW_PROGRESS = frozenset({ProbeName.SLOW_DISK, ProbeName.SLOW_COPY})


def _evidence(plan: GroupPlan, resource: str, received: SignalReceived) -> list[SignalSummary]:
    """The signals that may explain one resource's failure, and that failure.

    Another resource's findings count only if this one depends on it, and its failures never do:
    each of those gets a diagnosis of its own.
    """
    failed = received.signal
    others = {resource_entity(plan.group, name): name for name in plan.names if name != resource}
    volumes = [one.volume for one in plan.resources.values() if isinstance(one, VolumeResource)]

    def counts(one: SignalSummary) -> bool:
        if one.entity not in others:
            return (one.entity, one.probe) != (failed.entity, failed.probe)
        failure = one.layer is Layer.APPLICATION and one.state is Health.FAILED
        return not failure and resource in plan.with_dependents(others[one.entity])

    return [failed, *filter(counts, concerning(received.signals, plan.node, plan.group, volumes))]


def restart_at(
    plan: GroupPlan, state: GroupState, resource: str, received: SignalReceived
) -> float:
    """When the resource is restarted if the signals stay as they are; never, with `report_only`."""
    signals = _evidence(plan, resource, received)
    diagnosis = diagnose(signals, report_only=plan.report_only)
    last_resort = diagnose(signals, report_only=plan.report_only, overdue=True)
    if diagnosis is None or last_resort is None or not last_resort.restart:
        return math.inf
    overdue = _failing_since(state, resource, received.signal) + _limit(plan, diagnosis)
    return min(overdue, _left_to_the_move_until(diagnosis)) if diagnosis.restart else overdue


def is_repetition(
    plan: GroupPlan, state: GroupState, resource: str, received: SignalReceived, now: float
) -> bool:
    """Return whether the restart for this failure stays withheld, for the cause already named."""
    said = state.failing().get(resource)
    if said is None or not said.about(received.signal):
        return False
    diagnosis = diagnose(_evidence(plan, resource, received), report_only=plan.report_only)
    same_cause = diagnosis is not None and diagnosis.cause.value == said.cause
    return same_cause and now < restart_at(plan, state, resource, received)


def respond(step: Step, resource: str, received: SignalReceived) -> None:
    """Name the cause, and restart if that can help or is overdue.

    A withheld restart leaves the signal unhandled, so each repetition is diagnosed anew.
    """
    signal, plan = received.signal, step.plan
    if is_repetition(plan, step.state, resource, received, step.now):
        return
    due = restart_at(plan, step.state, resource, received)
    restarts = step.now >= due
    asked = signal.code == Code.RESTART_ASKED
    if restarts and signal.probe == ProbeName.FOLDERS and asked:
        step.set_resource(resource, handled=signal.event)
        rule = Rule.PLANNED_RESTART
        restart.recover(step, resource, signal.event, signal.incident, step.now, rule=rule)
        return
    signals = _evidence(plan, resource, received)
    diagnosis = diagnose(signals, report_only=plan.report_only, overdue=restarts)
    if diagnosis is None:
        return
    failing, cause = step.state.failing(), diagnosis.cause.value
    failing.pop(resource, None)
    since = min(_failing_since(step.state, resource, signal), step.now)
    event = diagnosis.event(plan.node, plan.group, resource)
    if restarts and diagnosis.cause.slowness_only:
        lasted = f"; the checks of {resource} have failed for {step.now - since:.0f} s"
        event = replace(event, reason=event.reason[:800] + lasted)
    diagnosed = step.emit(event, incident=signal.incident, cause=signal.event, resource=resource)
    named = Diagnosed(cause=cause, signal=signal.event, event=diagnosed, incident=signal.incident)
    if not restarts:
        limit = f"`slow_restart_after` ends that after {due - since:.0f} s of failing checks"
        outlook = "" if diagnosis.restart else limit if due < math.inf else "see `report_only`"
        reason = f"{resource} is not restarted, because {diagnosis.text}"[:700]
        reason = "; ".join(filter(None, [reason, outlook]))
        failing[resource] = Withheld(signal.instance, signal.incident, cause, reason, since, named)
    step.set(diagnosed=named, withheld=failing)
    if restarts:
        step.set_resource(resource, handled=signal.event)
        guest, hung = step.plan.guest_of(resource), diagnosis.response is Response.RESET
        if guest is None or hung:
            target = guest or resource
            rule = Rule.RESET_HUNG_GUEST if hung else Rule.RESTART_RESOURCE
            restart.recover(step, target, diagnosed, signal.incident, since, received.ended, rule)
        else:
            escalation.recover(step, restart.failure(resource, diagnosed, signal.incident, since))


def checks_passed(step: Step, passed: ChecksPassed) -> None:
    """The failure is over, and the next one is counted from its own beginning."""
    failing = step.state.failing()
    if passed.resource in failing and failing.pop(passed.resource).instance == passed.instance:
        step.set(withheld=failing)


def report(state: GroupState, now: float) -> tuple[str, Diagnosed | UnsetType]:
    """Why the resource that has failed for longest is not restarted; empty if there is none. And
    the diagnosis, once that has lasted."""
    failing = state.failing().values() if state.phase == "active" else ()
    first = min(failing, key=lambda one: one.since or 0.0, default=None)
    if first is None or first.since is None or first.named is None:
        return "", UNSET
    return first.reason, first.named if now - first.since >= REPORTED_AFTER else UNSET


def _failing_since(state: GroupState, resource: str, signal: SignalSummary) -> float:
    before = state.failing().get(resource)
    return signal.since if before is None or before.since is None else before.since


def _limit(plan: GroupPlan, diagnosis: Diagnosis) -> float:
    """Seconds for which the checks may fail without a restart. A move goes first."""
    probes = {ProbeName.family_of(one.probe) or one.probe for one in diagnosis.evidence}
    if diagnosis.cause is Cause.SLOW_STORAGE and probes & _SHOW_PROGRESS:
        return plan.slow_disk_restart_after
    move_begins_by = {
        Response.SWITCH_OVER: VOLUME_MOVE_GOES_FIRST,
        Response.MOVE_IF_LASTING: plan.neighbour_move_after + MOVE_BEGINS_WITHIN,
    }
    return max(plan.restart_after, move_begins_by.get(diagnosis.response, 0.0))


def _left_to_the_move_until(diagnosis: Diagnosis) -> float:
    """Until when a restart would only be in the way of the move.

    A finding about a resource, as about its QEMU, would end with the resource. On a failed volume
    each restart fails, while the decider waits for it. A finding about the host delays nothing.
    """
    if diagnosis.response is not Response.SWITCH_OVER:
        return -math.inf
    waits = {"resource": MOVE_GOES_FIRST, "volume": VOLUME_MOVE_GOES_FIRST}
    return min(
        one.since + waits.get(one.entity.partition("/")[0], -math.inf) for one in diagnosis.evidence
    )
