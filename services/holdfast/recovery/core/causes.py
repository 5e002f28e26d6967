"""Names the cause of a failure before anything is restarted, and withholds a useless restart."""

import math
from collections.abc import Sequence

from holdfast.config.model import VolumeResource
from holdfast.diagnosis import Diagnosis, Response, concerning, diagnose
from holdfast.events import Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.recovery.core import escalation, restart
from holdfast.recovery.core.messages import SignalReceived
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, Withheld
from holdfast.recovery.core.step import Step
from holdfast.wire import SignalSummary
from holdfast.wire.pulses import Diagnosed

MOVE_GOES_FIRST = 15.0
"""Seconds for which a restart leaves a resource's failing layer to the decider's switchover."""
VOLUME_MOVE_GOES_FIRST = 30.0
"""The same for a volume, of which the decider first awaits the other nodes' probes."""


def diagnosis_of(plan: GroupPlan, resource: str, received: SignalReceived) -> Diagnosis | None:
    """The cause of one resource's failure.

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

    beside = filter(counts, concerning(received.signals, plan.node, plan.group, volumes))
    return diagnose([failed, *beside], report_only=plan.report_only)


def respond(step: Step, resource: str, received: SignalReceived) -> None:
    """Name the cause, and restart if that can help.

    A withheld restart leaves the signal unhandled, so each repetition is diagnosed anew.
    """
    signal, before = received.signal, step.state.withheld
    diagnosis = diagnosis_of(step.plan, resource, received)
    if diagnosis is None:
        return
    restarts = diagnosis.restart and not _move_goes_first(step, diagnosis)
    if restarts:
        step.set(withheld={name: one for name, one in before.items() if name != resource})
    else:
        reason = f"{resource} is not restarted, because {diagnosis.text}"[:1000]
        withheld = Withheld(signal.instance, signal.incident, diagnosis.cause.value, reason)
        said = before.get(resource)
        if said is not None and said.about(signal) and said.cause == withheld.cause:
            return
        step.set(withheld={**before, resource: withheld})
    diagnosed = step.emit(
        diagnosis.event(step.plan.node, step.plan.group, resource),
        incident=signal.incident,
        cause=signal.event,
        resource=resource,
    )
    named = Diagnosed(
        cause=diagnosis.cause.value, signal=signal.event, event=diagnosed, incident=signal.incident
    )
    step.set(diagnosed=named)
    if restarts:
        step.set_resource(resource, handled=signal.event)
        since = min(signal.since, step.now)
        guest, hung = step.plan.guest_of(resource), diagnosis.response is Response.RESET
        if guest is None or hung:
            target = guest or resource
            restart.recover(step, target, diagnosed, signal.incident, since, received.ended, hung)
        else:
            escalation.recover(step, restart.failure(resource, diagnosed, signal.incident, since))


def _move_goes_first(step: Step, diagnosis: Diagnosis) -> bool:
    """Whether a restart now would only be in the way of the move.

    A finding about a resource, as about its QEMU, would end with the resource. On a failed volume
    each restart fails, while the decider waits for it. A finding about the host delays nothing.
    """
    if diagnosis.response is not Response.SWITCH_OVER:
        return False
    waits = {"resource": MOVE_GOES_FIRST, "volume": VOLUME_MOVE_GOES_FIRST}
    return all(
        step.now - one.since < waits.get(one.entity.partition("/")[0], -math.inf)
        for one in diagnosis.evidence
    )


def withheld_reason(state: GroupState, signals: Sequence[SignalSummary]) -> str:
    """Why a resource that `signals` still call failed is not restarted; empty if there is none."""
    for name, withheld in state.withheld.items() if state.phase == "active" else ():
        entity = resource_entity(state.group, name)
        for one in signals:
            if one.entity == entity and one.state is Health.FAILED and withheld.about(one):
                return withheld.reason
    return ""
