"""Derives trace spans from the events of one service. Pure: times are arguments.

A move of a group is one trace. Its root, `failover web`, comes from the decider when the move has
ended; below it are the steps: detect, decide and fence from the decider's account of time, promote,
stop, start and verify from those who did them. A local recovery is a trace of its own, and so are a
rehearsal and a diagnosis that no action follows.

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
    RecoveryExhausted,
    RecoveryStarted,
    RecoverySucceeded,
)
from holdfast.events.health import CauseDiagnosed
from holdfast.events.incidents import IncidentOpened, IncidentUpdated
from holdfast.events.ownership import DecisionMade, GroupHeld, MoveCompleted, MoveFailed
from holdfast.events.rehearsals import RehearsalFinished
from holdfast.events.sentences import sentence
from holdfast.events.storage import VolumeActivated
from holdfast.telemetry.steps import (
    MOVE,
    OF_THE_DECIDER,
    RECOVERY,
    Progress,
    Step,
    book,
    early_failure,
)

MAX_COURSES = 256
MAX_NOTES = 64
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
    link: int | None = None
    """The trace that shows what followed."""


class Course(msgspec.Struct):
    """What this service saw of one group in one incident."""

    progress: Progress = Progress()
    began: float = 0.0
    decision: DecisionMade | None = None
    cause: dict[str, Value] = {}
    """The attributes that name the latest diagnosis."""
    failure: str = ""
    rooted: set[str] = set()
    """The parts whose trace has its root."""
    notes: list[Note] = []


class Spans:
    """`volumes`: the group that uses each volume."""

    def __init__(self, volumes: Mapping[str, str]) -> None:
        self.volumes = volumes
        self._verified: dict[str, tuple[GroupVerified, str, float]] = {}
        """By group: the end of the last move to this node, with its incident and time."""
        self._courses: OrderedDict[tuple[str, str], Course] = OrderedDict()

    def see(self, draft: Draft, now: float) -> list[Span]:
        """The spans that are complete with this event. `now`: the event's time, in seconds."""
        data = draft.data
        group = getattr(data, "group", None)
        if isinstance(data, VolumeActivated):
            group = self.volumes.get(data.volume) if draft.incident else None
        if group is None or trace_id(draft.correlation) is None:
            return []
        if isinstance(data, RehearsalFinished):
            return _rehearsal(data, draft.correlation)
        course = self._course(draft.correlation, group)
        of_the_host = self._courses.get((draft.correlation, ""))
        if of_the_host is not None and of_the_host.cause and not course.cause:
            course.cause = of_the_host.cause  # one diagnosis for all groups of a host
            course.notes += of_the_host.notes[: MAX_NOTES - len(course.notes)]
        if len(course.notes) < MAX_NOTES:
            text = sentence(data, draft.entity)
            course.notes.append(Note(now, event_name(data), text))
        spans = list(_complete(data, draft.correlation, group, course, now))
        spans += _steps(data, draft.correlation, group, course, now)
        spans += self._after_a_move(data, draft.correlation, now)
        if isinstance(data, CauseDiagnosed) and data.response in WITHOUT_ACTION:
            spans.append(_diagnosis(data, draft, course))
        return spans

    def _after_a_move(self, data: EventData, incident: str, now: float) -> Iterator[Span]:
        """A failure soon after a move begins a new incident, but marks the move's trace, too."""
        if isinstance(data, GroupVerified):
            self._verified[data.group] = (data, incident, now)
        elif isinstance(data, RecoveryStarted | RecoveryExhausted) and data.group in self._verified:
            verified, of_the_move, then = self._verified.pop(data.group)
            if step := early_failure(verified, data, now - then):
                span = _span(step, data, of_the_move, data.group, MOVE)
                yield msgspec.structs.replace(span, link=trace_id(incident, data.group, RECOVERY))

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
        case RecoveryStarted():
            course.began = course.began or now
        case MoveFailed():
            course.failure = f"{data.step} on {data.node}: {data.reason}"
            if data.runs_on:  # nothing follows a migration that is called off
                took = now - course.began if course.decision else 0.0
                yield _root(str(data.kind), data, incident, course, took, course.failure)
        case VolumeActivated():
            yield _span(Step("promote", data.took), data, incident, group, MOVE)
        case MoveCompleted():
            error = f"{', '.join(data.failing)} did not come up" if data.failing else course.failure
            yield _root(str(data.kind), data, incident, course, data.total, error)
        case GroupHeld() if course.decision is not None:
            error = "" if data.ordered else data.reason
            yield _root(
                str(course.decision.kind), data, incident, course, now - course.began, error
            )
        case RecoverySucceeded():
            yield _root("recover", data, incident, course, data.took, "", RECOVERY)
        case RecoveryExhausted():
            took = now - (course.began or now)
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


def _rehearsal(data: RehearsalFinished, incident: str) -> list[Span]:
    """The steps and the root. Only a failure is an error, which lies in the last step."""
    error = data.reason if data.outcome == "failed" else ""
    trace = trace_id(incident, data.group)
    assert trace is not None
    about: dict[str, Value] = {"holdfast.group": data.group, "holdfast.node": data.node}
    steps = [
        Span(
            name=step.name,
            trace=trace,
            parent=root_span(trace),
            took=step.took,
            ended=max(0.0, data.took - step.began - step.took),
            attributes=about,
            error=error if step is data.steps[-1] else "",
        )
        for step in data.steps
    ]
    root = Span(
        name=f"rehearse {data.group}",
        trace=trace,
        own=root_span(trace),
        took=data.took,
        attributes=_attributes(data, incident),
        error=error,
    )
    return [*steps, root]


def _steps(data: EventData, incident: str, group: str, course: Course, now: float) -> list[Span]:
    steps, course.progress = book(data, now, course.progress)
    if isinstance(data, MoveCompleted):
        steps = [step for step in steps if step.name in OF_THE_DECIDER]
    return [_span(step, data, incident, group, course.progress.part or MOVE) for step in steps]


def _span(step: Step, data: EventData, incident: str, group: str, part: str) -> Span:
    trace = trace_id(incident, group, part)
    assert trace is not None
    return Span(
        name=step.name,
        trace=trace,
        parent=root_span(trace),
        took=step.took,
        ended=step.ended,
        attributes={"holdfast.group": group, **_attributes(data, incident)},
        error=step.error,
    )


def _root(
    verb: str,
    data: EventData,
    incident: str,
    course: Course,
    took: float,
    error: str,
    part: str = MOVE,
) -> Span:
    group = getattr(data, "group", "")
    trace = trace_id(incident, group, part)
    assert trace is not None
    attributes = _attributes(data, incident) | course.cause
    if course.decision is not None and not part:
        decision = course.decision
        to = decision.target if isinstance(data, MoveFailed) else getattr(data, "node", None)
        fields = {"from": decision.source, "to": to, "rule": decision.rule}
        attributes |= {f"holdfast.{key}": value for key, value in fields.items() if value}
        attributes["holdfast.kind"] = str(decision.kind)
    # A group that is tried again after it was held has its root already.
    own, parent = (None, root_span(trace)) if part in course.rooted else (root_span(trace), None)
    span = Span(
        name=f"{verb} {group}",
        trace=trace,
        own=own,
        parent=parent,
        took=max(0.0, took),
        attributes=attributes,
        error=error,
        notes=tuple(course.notes),
    )
    course.notes.clear()
    course.rooted.add(part)
    if part:
        course.began = 0.0
    return span


def _attributes(data: EventData, incident: str) -> dict[str, Value]:
    found: dict[str, Value] = {
        f"holdfast.{key}": value if isinstance(value, bool | int | float) else str(value)
        for key, value in msgspec.structs.asdict(data).items()
        if isinstance(value, str | bool | int | float)
    }
    return found | {"holdfast.incident": incident}
