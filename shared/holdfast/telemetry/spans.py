"""Derives trace spans from the events of one service. Pure: times are arguments.

A move of a group is one trace. Its root, `failover web`, comes from the decider when the move has
ended; below it are the steps: detect, decide and fence from the decider's account of time, promote,
stop, start and verify from those who did them. A local recovery is a trace of its own, and so is a
diagnosis that no action follows.

A trace is what happened to one group in one incident. Each service finds the same id for it, and
for its root span, which whoever ends the move sends last.
"""

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from hashlib import blake2b
from uuid import UUID

import msgspec

from holdfast.diagnosis import WITHOUT_ACTION
from holdfast.events import Draft, EventData, event_name
from holdfast.events.chain import group_named
from holdfast.events.hands import (
    GroupVerified,
    OrderAccepted,
    RecoveryExhausted,
    RecoveryStarted,
    RecoverySucceeded,
    ResourceFailed,
    ResourceStarted,
    ResourceStopped,
)
from holdfast.events.health import CauseDiagnosed
from holdfast.events.incidents import IncidentOpened, IncidentUpdated
from holdfast.events.ownership import DecisionMade, GroupHeld, MoveCompleted, MoveFailed
from holdfast.events.sentences import sentence
from holdfast.events.storage import VolumeActivated

RECOVERY = "recovery"
MAX_COURSES = 256
MAX_NOTES = 64
STEPS = {"suspect": "detect", "decide": "decide", "fence": "fence"}
"""Span name by the phase of a move. Who stops, starts and verifies tells of that."""
Value = str | bool | int | float


def trace_id(incident: str, group: str = "", part: str = "") -> int | None:
    """The trace of a group's move, or of its local recovery (`part`). Not a UUID: None, no error.

    Hashed, because samplers by ratio look at bits that a UUID does not spread evenly.
    """
    try:
        begun_by = UUID(incident)
    except ValueError:
        return None
    name = begun_by.bytes + f"{group}/{part}".encode()
    return int.from_bytes(blake2b(name, digest_size=16).digest()) or None


def root_span(trace: int) -> int:
    """The id of a trace's root span."""
    return trace >> 64 or 1


def traceparent(draft: Draft) -> str | None:
    """The W3C trace context of what an event belongs to; None when an id is not a UUID."""
    trace = trace_id(draft.correlation, group_named(draft) or "")
    return None if trace is None else f"00-{trace:032x}-{root_span(trace):016x}-01"


class Note(msgspec.Struct, frozen=True):
    """An event on a span. `at`: seconds, as `now` counts."""

    at: float
    name: str
    text: str


class Span(msgspec.Struct, frozen=True, kw_only=True):
    """A finished span. `ended`: so many seconds ago. `own` None: any id will do."""

    name: str
    trace: int
    own: int | None = None
    parent: int | None = None
    took: float
    ended: float = 0.0
    attributes: dict[str, Value]
    error: str = ""
    notes: tuple[Note, ...] = ()


class Course(msgspec.Struct):
    """What this service saw of one group in one incident."""

    part: str | None = None
    """Which trace its steps belong to; None: nothing was ordered, so they belong to none."""
    began: float = 0.0
    step_since: float = 0.0
    """When the step that is under way here began, for those that do not say how long they took."""
    decision: DecisionMade | None = None
    cause: dict[str, Value] = {}
    """The attributes that name the latest diagnosis."""
    failure: str = ""
    rooted: bool = False
    notes: list[Note] = []


class Spans:
    """`volumes`: the group that uses each volume."""

    def __init__(self, volumes: Mapping[str, str]) -> None:
        self._volumes = volumes
        self._courses: OrderedDict[tuple[str, str], Course] = OrderedDict()

    def see(self, draft: Draft, now: float) -> list[Span]:
        """The spans that are complete with this event. `now`: monotonic seconds."""
        data = draft.data
        group = getattr(data, "group", None)
        if isinstance(data, VolumeActivated):
            group = self._volumes.get(data.volume) if draft.incident else None
        if group is None or trace_id(draft.correlation) is None:
            return []
        course = self._course(draft.correlation, group)
        of_the_host = self._courses.get((draft.correlation, ""))
        if of_the_host is not None and of_the_host.cause and not course.cause:
            course.cause = of_the_host.cause  # one diagnosis for all groups of a host
            course.notes += of_the_host.notes[: MAX_NOTES - len(course.notes)]
        if len(course.notes) < MAX_NOTES:
            text = sentence(data, draft.entity)
            course.notes.append(Note(now, event_name(data), text))
        spans = list(_complete(data, draft.correlation, group, course, now))
        if isinstance(data, CauseDiagnosed) and data.response in WITHOUT_ACTION:
            spans.append(_diagnosis(data, draft, course))
        return spans

    def _course(self, incident: str, group: str) -> Course:
        key = (incident, group)
        if key not in self._courses:
            self._courses[key] = Course(notes=[])
            while len(self._courses) > MAX_COURSES:
                self._courses.popitem(last=False)
        self._courses.move_to_end(key)
        return self._courses[key]


def _complete(
    data: EventData, incident: str, group: str, course: Course, now: float
) -> Iterator[Span]:
    match data:
        case CauseDiagnosed():
            course.cause = {
                "holdfast.cause": data.cause,
                "holdfast.cause.layer": data.layer.value,
                "holdfast.cause.object": data.object,
                "holdfast.cause.response": data.response,
            }
        case IncidentOpened() | IncidentUpdated() if data.cause and not course.cause:
            course.cause = {"holdfast.cause": data.cause}  # recovery or another leader named it
        case DecisionMade():
            course.decision, course.began, course.failure = data, now, ""
        case OrderAccepted():
            course.part, course.step_since = "", now
        case RecoveryStarted():
            course.part, course.began, course.step_since = RECOVERY, course.began or now, now
        case MoveFailed():
            course.failure = f"{data.step} on {data.node}: {data.reason}"
        case ResourceStarted() if not data.adopted:
            yield from _step("start", data, data.took, incident, course)
            course.step_since = now
        case ResourceStopped():
            yield from _step("stop", data, data.took, incident, course)
            course.step_since = now
        case ResourceFailed():
            took = now - course.step_since
            yield from _step(data.action, data, took, incident, course, data.reason)
            course.step_since = now
        case GroupVerified():
            # Its own figure counts from the order, and so the start, too.
            took = min(data.took, now - course.step_since)
            yield from _step("verify", data, took, incident, course)
        case VolumeActivated():
            promoted = Course(part="")
            yield from _step("promote", data, data.took, incident, promoted, group=group)
        case MoveCompleted():
            yield from _move(data, incident, course)
        case GroupHeld() if course.decision is not None:
            error = "" if data.ordered else data.reason
            yield _root(
                str(course.decision.kind), data, incident, course, now - course.began, error
            )
        case RecoverySucceeded():
            yield _root("recover", data, incident, course, data.took, "", RECOVERY)
        case RecoveryExhausted() if course.part == RECOVERY:
            took = now - course.began
            yield _root("recover", data, incident, course, took, data.reason, RECOVERY)
        case _:
            pass


def _diagnosis(data: CauseDiagnosed, draft: Draft, course: Course) -> Span:
    """The event's id is part of the trace's: an incident can have several, from two services."""
    trace = trace_id(draft.correlation, data.group, draft.id)
    assert trace is not None
    about = {"holdfast.node": data.node, "holdfast.incident": draft.correlation}
    about |= {"holdfast.group": data.group} if data.group else {}
    return Span(
        name=f"diagnose {data.group or data.node}",
        trace=trace,
        own=root_span(trace),
        took=0.0,
        attributes={**about, "holdfast.reason": data.reason, **course.cause},
    )


def _move(done: MoveCompleted, incident: str, course: Course) -> Iterator[Span]:
    """The root, and the steps of which only the decider knows how long they took."""
    first = not course.rooted
    error = f"{', '.join(done.failing)} did not come up" if done.failing else course.failure
    root = _root(str(done.kind), done, incident, course, done.total, error)
    yield root
    left = done.total
    for phase, took in done.phases.items():
        left = max(0.0, left - took)
        if first and phase in STEPS:
            yield Span(
                name=STEPS[phase],
                trace=root.trace,
                parent=root.own,
                took=took,
                ended=left,
                attributes=_attributes(done, incident),
            )


def _step(
    name: str,
    data: EventData,
    took: float,
    incident: str,
    course: Course,
    error: str = "",
    group: str = "",
) -> Iterator[Span]:
    if course.part is None:
        return
    group = group or getattr(data, "group", "")
    trace = trace_id(incident, group, course.part)
    assert trace is not None
    attributes = {"holdfast.group": group, **_attributes(data, incident)}
    yield Span(
        name=name,
        trace=trace,
        parent=root_span(trace),
        took=took,
        attributes=attributes,
        error=error,
    )


def _root(
    verb: str,
    data: EventData,
    incident: str,
    course: Course,
    took: float,
    error: str,
    part: str = "",
) -> Span:
    group = getattr(data, "group", "")
    trace = trace_id(incident, group, part)
    assert trace is not None
    attributes = _attributes(data, incident) | course.cause
    if course.decision is not None and not part:
        decision = course.decision
        fields = {"from": decision.source, "to": getattr(data, "node", None), "rule": decision.rule}
        attributes |= {f"holdfast.{key}": value for key, value in fields.items() if value}
        attributes["holdfast.kind"] = str(decision.kind)
    # A group that is tried again after it was held has its root already.
    own, parent = (None, root_span(trace)) if course.rooted else (root_span(trace), None)
    span = Span(
        name=f"{verb} {group}",
        trace=trace,
        own=own,
        parent=parent,
        took=took,
        attributes=attributes,
        error=error,
        notes=tuple(course.notes),
    )
    course.notes.clear()
    if part:
        course.began = 0.0
    else:
        course.rooted = True
    return span


def _attributes(data: EventData, incident: str) -> dict[str, Value]:
    found: dict[str, Value] = {
        f"holdfast.{key}": value if isinstance(value, bool | int | float) else str(value)
        for key, value in msgspec.structs.asdict(data).items()
        if isinstance(value, str | bool | int | float)
    }
    return found | {"holdfast.incident": incident}
