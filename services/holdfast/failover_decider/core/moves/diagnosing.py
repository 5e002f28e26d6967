"""Puts `cause_diagnosed` between a fault and the verdict on it, once for each fault.

The event is emitted in the step of the verdict, so a takeover waits for nothing.
"""

from holdfast.diagnosis import Cause as Named
from holdfast.diagnosis import Diagnosis, Response
from holdfast.events.fields import group_entity, node_entity
from holdfast.events.health import CauseDiagnosed
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.rules import causes, precautions
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal, Verdict, owner_of
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire.pulses import Diagnosed


def diagnosed(step: Step, view: GroupView, verdict: Verdict) -> Verdict:
    """The verdict, descending from the diagnosis of its fault if it answers one."""
    if verdict is None:
        return verdict
    after, cause = verdict.after, ""
    if finding := _finding_behind(step, view, verdict):
        after, cause = _of_a_precaution(step, view, verdict, finding), finding.cause.value
    elif found := causes.behind(step.state, view, verdict.rule, after):
        after, cause = _name(step, found, after), found.cause
    elif verdict.rule == Rule.FAILED_AT_OWNER:
        cause = causes.named_by_recovery(owner_of(step.state, view).report(view.group))
    if isinstance(verdict, Decision):
        return replace(verdict, after=after, diagnosis=cause)
    return replace(verdict, after=after)


def review_finding(step: Step, view: GroupView) -> GroupView:
    """Name a failing layer for which an active group is not to move; drop an outdated refusal."""
    state = step.state
    found = precautions.finding(state, view, step.now)
    if found is not None and found.response is not Response.REPORT:
        return view
    if view.refused[0] in precautions.RULES:
        view = replace(view, refused=("", ""))
        step.set_group(view)
    if found is None or not precautions.has_lasted(state, view, found):
        return view
    if not _said_of_every_host(state, found) and not precautions.named_by_predecessor(
        state, view, found
    ):
        _name(step, _event(view, found), Cause(found.signal.incident, found.signal.event))
    return view


def _finding_behind(step: Step, view: GroupView, verdict: Decision | Refusal) -> Diagnosis | None:
    """The finding, if the verdict is a precaution or the refusal of one, as for `max_moves`."""
    active = view.record.phase == Phase.ACTIVE
    found = precautions.finding(step.state, view, step.now) if active else None
    return found if found is not None and found.signal.event == verdict.after.cause else None


def _of_a_precaution(
    step: Step, view: GroupView, verdict: Decision | Refusal, found: Diagnosis
) -> Cause:
    """The event that the verdict descends from."""
    state, owner = step.state, owner_of(step.state, view)
    report = owner.report(view.group)
    named = report.diagnosed if report is not None else None
    incidents = [one.incident for one in layers.own_signals(owner)]
    if named is not None and named.cause == found.cause and named.incident in incidents:
        return Cause(named.incident, named.event)
    if isinstance(verdict, Refusal) and precautions.named_by_predecessor(state, view, found):
        return verdict.after
    return _name(step, _event(view, found), verdict.after)


def _event(view: GroupView, found: Diagnosis) -> CauseDiagnosed:
    """A finding about the host is named once for all its groups."""
    owner = view.record.owner or ""
    of_the_host = found.cause is Named.EVERY_HOST or found.signal.entity == node_entity(owner)
    return found.event(owner, "" if of_the_host else view.group)


def _said_of_every_host(state: State, found: Diagnosis) -> bool:
    """Whether a fault of every host was named from a signal that still stands, on any host."""
    said = {one.signal for one in state.diagnosed.values() if one.cause == found.cause}
    return found.cause is Named.EVERY_HOST and any(
        one.event in said for node in state.nodes.values() for one in layers.own_signals(node)
    )


def _name(step: Step, found: CauseDiagnosed, after: Cause) -> Cause:
    """Emit the diagnosis, unless this decider has done so; returns its event."""
    named = step.state.diagnosed
    key = f"{found.node}/{found.group}/{found.cause}/{found.response}"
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
