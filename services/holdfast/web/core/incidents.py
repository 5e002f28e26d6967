"""What the page shows of the record: a line for each incident, and one incident in full."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

import msgspec

from holdfast.config.model import Telemetry
from holdfast.events import Envelope, event_name, event_type
from holdfast.events.audit import Incident, Step, read
from holdfast.events.incidents import IncidentOpened, IncidentResolved
from holdfast.events.ownership import MoveFailed
from holdfast.events.sentences import describe, seconds
from holdfast.events.standings import GroupState
from holdfast.history import timeline, why
from holdfast.history.incidents import Summary, summaries

MOST_LINES, MOST_STEPS = 50, 1000
_WORST_FIRST = (
    "open",
    "cured later",
    "cured",
    "called off",
    "refused",
    "reported",
    "ordered",
    "planned",
)
_ABOUT_GROUPS = {event_type(GroupState), event_type(IncidentOpened), event_type(IncidentResolved)}


class IncidentLine(msgspec.Struct, frozen=True, kw_only=True):
    """One incident, with the worst outcome and the longest outage of its groups."""

    id: str
    began: str
    groups: list[str]
    what: str
    cause: str
    outcome: str
    outage: str


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """What is made of the recent events."""

    incidents: list[IncidentLine] = []
    down_since: dict[str, str] = {}
    """By group that does not serve, the wall time since when."""


class StepLine(msgspec.Struct, frozen=True, kw_only=True):
    """One event in the tree of causes. An only consequence has the `depth` of its cause."""

    depth: int
    branch: bool
    """Whether it begins a chain: a root, or one of several consequences."""
    after: float
    source: str
    text: str
    tone: str
    notes: list[tuple[str, str]]


class Explanation(msgspec.Struct, frozen=True, kw_only=True):
    """What `holdfast why` shows."""

    id: str
    began: str
    causes: list[str]
    outages: list[str]
    timelines: list[dict[str, Any]]
    steps: list[StepLine]
    left_out: int
    traces: list[tuple[str, str, str | None]]
    """What each is about, its id, and its link if `trace_url` is set."""


def record(events: Sequence[Envelope]) -> Record:
    """Of events in any order."""
    parts: dict[str, list[Summary]] = {}
    for one in summaries(events):
        parts.setdefault(one.incident, []).append(one)
    lines = [_line(own) for own in list(parts.values())[:MOST_LINES]]
    return Record(incidents=lines, down_since=_down_since(events))


def _line(parts: list[Summary]) -> IncidentLine:
    first = min(parts, key=lambda one: one.began)
    outcomes = {one.outcome for one in parts}
    outages = [one.outage for one in parts if one.outage is not None]
    return IncidentLine(
        id=first.incident,
        began=first.began,
        groups=sorted(one.group for one in parts),
        what=first.what,
        cause=next((one.cause for one in parts if one.cause), ""),
        outcome=next((one for one in _WORST_FIRST if one in outcomes), first.outcome),
        outage=seconds(max(outages)) if outages else "",
    )


def _down_since(events: Sequence[Envelope]) -> dict[str, str]:
    since: dict[str, str] = {}
    for envelope in sorted((e for e in events if e.type in _ABOUT_GROUPS), key=lambda e: e.time):
        match read(envelope):
            case GroupState(state="active") | IncidentResolved() as data:
                since.pop(data.group, None)
            case IncidentOpened() as data:
                since[data.group] = data.since
            case GroupState() as data:
                since.setdefault(data.group, data.since)
    return since


def explanation(events: Sequence[Envelope], wanted: str, telemetry: Telemetry) -> Explanation:
    """Raises holdfast.events.audit.NotFound."""
    found = why.explain(events, wanted)
    steps, links = list(_tree(found)), why.trace_links(found, telemetry)
    outages = why.current_state(events, found).outages
    return Explanation(
        id=found.id,
        began=found.steps()[0].envelope.time,
        causes=[f"{one.cause} on {one.node}: {one.reason}" for one in why.causes(found)],
        outages=[f"{group} was down for {seconds(lasted)}" for group, lasted in outages.items()],
        timelines=timeline.to_json(timeline.timelines(found)),
        steps=steps[:MOST_STEPS],
        left_out=max(0, len(steps) - MOST_STEPS),
        traces=[(name, trace, links.get(name)) for name, trace in why.traces(found).items()],
    )


def _tree(found: Incident) -> Iterator[StepLine]:
    steps = found.steps()
    known = {step.envelope.id: step.envelope for step in steps} | found.elsewhere
    waiting = [(root, 0, True) for root in reversed(found.roots)]
    while waiting:
        step, depth, branch = waiting.pop()
        yield StepLine(
            depth=depth,
            branch=branch,
            after=_between(steps[0].envelope.time, step.envelope.time),
            source=why.source_of(step.envelope),
            text=describe(step.envelope),
            tone=_tone(step),
            notes=list(why.notes_of(step.data, known, found)),
        )
        several = len(step.children) > 1
        waiting += [(child, depth + several, several) for child in reversed(step.children)]


def _between(first: str, later: str) -> float:
    try:
        return (datetime.fromisoformat(later) - datetime.fromisoformat(first)).total_seconds()
    except ValueError, TypeError:
        return 0.0


def _tone(step: Step) -> str:
    name = event_name(step.data) if step.data is not None else ""
    if isinstance(step.data, MoveFailed) and step.data.runs_on:
        return "warn"
    if name in why.BAD | why.WORSE:
        return "critical"
    if name == "health_signal" or getattr(step.data, "failing", None):
        return "" if getattr(step.data, "state", "") == "ok" else "warn"
    if name in why.GOOD:
        return "ok"
    return "note" if name in ("decision_made", "cause_diagnosed") else ""
