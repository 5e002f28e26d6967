"""The list of incidents: what happened to each group, for how long, and how it ended. Pure."""

from collections.abc import Iterable

import msgspec

from holdfast.diagnosis import WITHOUT_ACTION
from holdfast.events import Envelope, Health, event_type
from holdfast.events.audit import group_of, read
from holdfast.events.hands import RecoveryExhausted, RecoveryStarted, RecoverySucceeded
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.incidents import IncidentResolved
from holdfast.events.ownership import (
    DecisionMade,
    DecisionRefused,
    GroupHeld,
    MoveCompleted,
    MoveFailed,
)
from holdfast.events.registry import EventData
from holdfast.events.sentences import describe
from holdfast.events.system import OperatorRequest
from holdfast.rules import OPERATOR_RULES, Rule

_RESTARTS = (Rule.OWNER_REBOOTED, Rule.OWNER_STOPPED_IT, Rule.OWNER_LOST_TRACK, Rule.TRIED_AGAIN)
"""Rules that start a group because it has ended unplanned."""


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """One group's part in one incident."""

    incident: str
    began: str
    group: str
    what: str
    """What it began with, in a sentence."""
    outage: float | None
    """Seconds from the last sign of life until the group served again. None: it does not yet, or
    the work was planned."""
    outcome: str
    """cured, open, or cured later: by what another incident tells of. No outages: ordered (a
    stop), planned (a start or an orderly move), refused (a request), called off (a live
    migration), reported (a cause about which nothing was done)."""
    cause: str = ""
    """The name of the first cause that was diagnosed; empty if none was."""


def summaries(event_log: Iterable[Envelope]) -> list[Summary]:
    """Every group's part in every incident, newest first. Pure."""
    by_incident: dict[str, dict[str, Envelope]] = {}
    for envelope in event_log:
        by_incident.setdefault(envelope.correlationid, {})[envelope.id] = envelope
    ends = _ends(event for events in by_incident.values() for event in events.values())
    found: list[Summary] = []
    for incident, events in by_incident.items():
        steps = sorted(events.values(), key=_when)
        decoded = [(step, read(step)) for step in steps]
        groups = dict.fromkeys(group for step, data in decoded if (group := group_of(step, data)))
        for group in groups:
            own = [data for step, data in decoded if group_of(step, data) == group]
            first = next(step for step, data in decoded if group_of(step, data) == group)
            began = next((s for s, data in decoded if _begins(s, data, group)), first)
            if (made := _summary(incident, began, group, own)) is not None:
                made = msgspec.structs.replace(made, cause=_cause(decoded, group))
                found.append(_as_resolved(made, ends.get((incident, group), [])))
    found.sort(key=lambda one: (one.began, one.incident), reverse=True)
    served: set[str] = set()
    """Groups that a later incident brought back."""
    for index, one in enumerate(found):
        if one.outcome == "open" and one.group in served:
            found[index] = msgspec.structs.replace(one, outcome="cured later")
        if one.outcome in ("cured", "planned", "called off"):
            served.add(one.group)
    return found


def _cause(events: list[tuple[Envelope, EventData | None]], group: str) -> str:
    named = (data for _, data in events if isinstance(data, CauseDiagnosed))
    return next((one.cause for one in named if one.group in ("", group)), "")


def _ends(event_log: Iterable[Envelope]) -> dict[tuple[str, str], list[IncidentResolved]]:
    """By incident and group. Whatever ended an incident may belong to a later one."""
    ends: dict[tuple[str, str], list[IncidentResolved]] = {}
    for envelope in event_log:
        resolved = envelope.type == event_type(IncidentResolved)
        if resolved and isinstance(end := read(envelope), IncidentResolved):
            ends.setdefault((end.key, end.group), []).append(end)
    return ends


def _as_resolved(made: Summary, ends: list[IncidentResolved]) -> Summary:
    """With the figure of `incident_resolved`, which also counts waiting and failed attempts."""
    if not ends:
        return made
    outcome = {"open": "cured later", "planned": "cured", "called off": "cured"}.get(
        made.outcome, made.outcome
    )
    return msgspec.structs.replace(
        made,
        began=min(end.since for end in ends),
        outage=sum(end.lasted for end in ends),
        outcome=outcome if ends[-1].state == "active" else "ordered",
    )


def _summary(
    incident: str, began: Envelope, group: str, own: list[EventData | None]
) -> Summary | None:
    """None if nothing was done, refused or withheld: a signal alone is no incident."""
    outage, outcome = 0.0, ""
    restarts = {data.rule for data in own if isinstance(data, RecoveryStarted)}
    for data in own:
        match data:
            case MoveCompleted(kind="stop"):
                outcome = "ordered"
            case MoveCompleted(failing=[_, *_]):
                outcome = "open"
            case MoveCompleted() if not any(map(_unplanned, own)):
                outcome = "planned"
            case MoveCompleted():
                outage, outcome = outage + data.outage, "cured"
            case RecoverySucceeded() if restarts == {Rule.PLANNED_RESTART}:
                outcome = "planned"
            case RecoverySucceeded():
                outage, outcome = outage + data.took, "cured"
            case GroupHeld() if _was_stopped(own):
                outcome = "ordered"
            case DecisionRefused() if data.rule in (*OPERATOR_RULES, Rule.IN_MAINTENANCE):
                outcome = outcome or "refused"
            case CauseDiagnosed() if data.response in WITHOUT_ACTION:
                outcome = outcome or "reported"
            case MoveFailed(runs_on=True):
                outcome = outcome if outcome in ("open", "cured") else "called off"
            case MoveFailed() | RecoveryExhausted() | GroupHeld() | DecisionRefused():
                outcome = "open"
            case _:
                pass
    if not outcome:
        return None
    return Summary(
        incident=incident,
        began=began.time,
        group=group,
        what=describe(began),
        outage=outage if outcome == "cured" else None,
        outcome=outcome,
    )


def _unplanned(data: EventData | None) -> bool:
    """Whether the event shows that a failure caused the move, or disturbed it."""
    if isinstance(data, DecisionMade) and data.rule in _RESTARTS:
        return True
    if isinstance(data, MoveFailed):
        return not data.runs_on
    return getattr(data, "kind", "") in ("failover", "relocate")


def _begins(step: Envelope, data: EventData | None, group: str) -> bool:
    """Whether this is what people would say it began with: the first signal or request."""
    about = group_of(step, data) in (None, group)
    if isinstance(data, HealthSignal) and data.state is Health.OK:
        return False  # that its node was heard, maybe weeks ago
    return about and isinstance(data, HealthSignal | OperatorRequest)


def _was_stopped(own: list[EventData | None]) -> bool:
    """Whether an operator asked for it to be down."""
    return any(getattr(data, "kind", None) == "stop" for data in own)


def _when(envelope: Envelope) -> tuple[str, str, str]:
    return (envelope.time, envelope.source, envelope.sequence)
