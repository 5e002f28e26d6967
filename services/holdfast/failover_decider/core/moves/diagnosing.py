"""Puts `cause_diagnosed` between a fault and the verdict on it, once for each fault.

The event is emitted in the step of the verdict, so a takeover waits for nothing.
"""

from holdfast.events.fields import group_entity, node_entity
from holdfast.events.health import CauseDiagnosed
from holdfast.failover_decider.core.rules import causes
from holdfast.failover_decider.core.rules.verdicts import Decision, Verdict, owner_of
from holdfast.failover_decider.core.state import Cause, GroupView
from holdfast.failover_decider.core.step import Step
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire.pulses import Diagnosed


def diagnosed(step: Step, view: GroupView, verdict: Verdict) -> Verdict:
    """The verdict, descending from the diagnosis of its fault if it answers one."""
    if verdict is None or step.state.diagnosed is None:
        return verdict
    found = causes.behind(step.state, view, verdict.rule, verdict.after)
    if found is not None:
        verdict = replace(verdict, after=_name(step, found, verdict.after))
        cause = found.cause
    elif verdict.rule == Rule.FAILED_AT_OWNER:
        cause = causes.named_by_recovery(owner_of(step.state, view).report(view.group))
    else:
        return verdict
    return replace(verdict, diagnosis=cause) if isinstance(verdict, Decision) else verdict


def _name(step: Step, found: CauseDiagnosed, after: Cause) -> Cause:
    """Emit the diagnosis, unless this decider has done so; returns its event."""
    named, key = step.state.diagnosed or {}, f"{found.node}/{found.group}/{found.cause}"
    known = named.get(key)
    if known is not None and known.incident == after.incident and known.signal in found.signals:
        return Cause(known.incident, known.event)
    entity = group_entity(found.group) if found.group else node_entity(found.node)
    event = step.emit(found, entity, after)
    known = Diagnosed(
        cause=found.cause, signal=found.signals[0], event=event.cause, incident=event.incident
    )
    step.state = replace(step.state, diagnosed={**named, key: known})
    return event
