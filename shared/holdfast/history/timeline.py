"""Where the time of a move or a local recovery went: the steps of its trace, drawn as bars."""

from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, field, replace
from typing import NamedTuple

import msgspec
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from holdfast.events import Envelope, event_type
from holdfast.events.audit import Incident, read
from holdfast.events.hands import (
    GroupVerified,
    RecoveryExhausted,
    RecoveryStarted,
    RecoverySucceeded,
)
from holdfast.events.ownership import DecisionMade, MoveCompleted
from holdfast.events.sentences import seconds
from holdfast.ids import moment
from holdfast.telemetry.steps import MOVE, RECOVERY, Progress, Step, book, early_failure

COLOURS = {
    "detect": "yellow",
    "decide": "cyan",
    "wait": "bright_black",
    "fence": "red",
    "receive": "cyan",
    "migrate": "bright_green",
    "stop": "magenta",
    "start": "blue",
    "verify": "green",
}
MIN_BAR = 10
MAX_LABEL = 28
UNACCOUNTED = 0.005


@dataclass(frozen=True, slots=True)
class Phase:
    """One stretch of a timeline; seconds on one machine's monotonic clock."""

    name: str
    begin: float
    took: float
    resource: str = ""
    node: str = ""
    error: str = ""


@dataclass(frozen=True, slots=True)
class Timeline:
    """One move or recovery, from the first silence or signal to the proof that it answers."""

    title: str
    total: float
    phases: list[Phase]
    """One sum for each phase, named as in `move_completed`."""
    steps: list[Phase] = field(default_factory=list)
    """The spans of the trace in order: a stop or a start for each resource."""


class EarlyFailure(msgspec.Struct, frozen=True):
    """A group failed soon after a move of this incident. `incident`: the one that this began."""

    group: str
    error: str
    incident: str


class _Reported(NamedTuple):
    """A step that recovery timed, and where."""

    step: Step
    part: str | None
    group: str
    node: str
    epoch: int


def timelines(incident: Incident) -> list[Timeline]:
    """Every finished move and recovery of an incident, in order."""
    events = [(one.envelope, one.data) for one in incident.steps() if one.data is not None]
    decisions = {data.intent: data for _, data in events if isinstance(data, DecisionMade)}
    progress: dict[tuple[str, str], Progress] = {}
    reported: list[_Reported] = []
    ends: list[tuple[MoveCompleted, list[Step]] | Timeline] = []
    for envelope, data in events:
        group, node = getattr(data, "group", ""), getattr(data, "node", "")
        key = (envelope.source, group)
        steps, progress[key] = book(data, _made_at(envelope), progress.get(key, Progress()))
        if isinstance(data, MoveCompleted):
            ends.append((data, steps))  # laid out last: another host's clock may be ahead
        elif isinstance(data, RecoverySucceeded):
            its = (RECOVERY, group, node, data.epoch)
            ends.append(_recovery(data, [one.step for one in reported if one[1:] == its]))
            reported = [one for one in reported if one[1:] != its]
        else:
            epoch = getattr(data, "epoch", 0)
            reported += [_Reported(step, progress[key].part, group, node, epoch) for step in steps]
    return [
        end if isinstance(end, Timeline) else _move(*end, decisions.get(end[0].intent), reported)
        for end in ends
    ]


def early_failures(event_log: list[Envelope], found: Incident) -> Iterator[EarlyFailure]:
    """The groups that did not stay up after the incident's moves: the traces' step `run`."""
    kinds = (event_type(RecoveryStarted), event_type(RecoveryExhausted))
    failures = sorted((one for one in event_log if one.type in kinds), key=lambda e: e.id)
    for step in found.steps():
        if not isinstance(step.data, GroupVerified):
            continue
        for one in failures:
            after = _made_at(one) - _made_at(step.envelope)
            if run := early_failure(step.data, read(one), after):
                yield EarlyFailure(step.data.group, run.error, one.correlationid)
                break


def _made_at(envelope: Envelope) -> float:
    """The time of an event as traces have it: that of its id, in seconds."""
    made = moment(envelope.id)
    return made.timestamp() if made else 0.0


def render(lines: Iterable[Timeline], width: int) -> RenderableType:
    """The timelines as bars, at most `width` columns wide."""
    return Group(*(_table(line, width) for line in lines))


def to_json(lines: Iterable[Timeline]) -> list[dict[str, object]]:
    """The timelines for programs, in seconds."""
    return [
        {
            "title": line.title,
            "total": line.total,
            "phases": [{"name": p.name, "begin": p.begin, "took": p.took} for p in line.phases],
            "steps": [asdict(step) for step in line.steps],
        }
        for line in lines
    ]


def _move(
    done: MoveCompleted, phases: list[Step], decision: DecisionMade | None, every: list[_Reported]
) -> Timeline:
    """`phases`: the decider's account, whose stop and start recovery reports in more detail."""
    first = decision.epoch if decision else done.epoch

    def belongs(one: _Reported) -> bool:
        # What a move stops or migrates has the epoch before that of its next start.
        epoch = one.epoch + 1 if one.step.name in ("receive", "migrate", "stop") else one.epoch
        return (one.part, one.group) == (MOVE, done.group) and first <= epoch <= done.epoch

    reported = sorted(
        filter(belongs, every), key=lambda one: (one.epoch, one.step.name != "receive")
    )
    spent = dict(done.phases)
    verify = sum(one.step.took for one in reported if one.step.name == "verify")
    if reported and "start" in spent and "verify" not in spent:
        verify = min(verify, spent["start"])
        spent |= {"start": spent["start"] - verify, "verify": verify}
    title = f"{done.kind} of {done.group} to {done.node}"
    if isinstance(done.pause, float):
        title = f"live {title} with a pause of {seconds(done.pause)}"
    return _timeline(title, done.total, spent, _merged(phases, reported))


def _merged(phases: list[Step], reported: list[_Reported]) -> Iterator[tuple[Step, str]]:
    """The decider's figure stands only for a phase of which recovery reported nothing."""
    detailed, waiting = {one.step.name for one in reported}, list(reported)
    for phase in phases:
        if phase.name not in detailed:
            yield phase, ""
        while waiting and waiting[0].step.name == phase.name:
            one = waiting.pop(0)
            yield one.step, one.node
    yield from ((one.step, one.node) for one in waiting)


def _recovery(done: RecoverySucceeded, steps: list[Step]) -> Timeline:
    delay = sum(step.took for step in steps if step.name == "wait")
    spent = {"wait": delay} if delay else {}
    spent["restart"] = max(0.0, done.took - delay)
    title = f"recovery of {done.group}/{done.resource} on {done.node}"
    return _timeline(title, done.took, spent, ((step, done.node) for step in steps))


def _timeline(
    title: str, total: float, spent: dict[str, float], steps: Iterable[tuple[Step, str]]
) -> Timeline:
    phases = [Phase(name, 0.0, took) for name, took in spent.items()]
    spans = [Phase(one.name, 0.0, one.took, one.resource, node, one.error) for one, node in steps]
    return Timeline(title, total, _laid_out(phases, total), _laid_out(spans, total))


def _laid_out(phases: list[Phase], total: float) -> list[Phase]:
    """One after another. `other` is the rest: orders on their way, and records being stored."""
    placed: list[Phase] = []
    begin = 0.0
    for phase in phases:
        placed.append(replace(phase, begin=round(begin, 4), took=round(phase.took, 4)))
        begin += phase.took
    if total - begin > UNACCOUNTED:
        placed.append(Phase("other", round(begin, 4), round(total - begin, 4)))
    return placed


def _table(line: Timeline, width: int) -> RenderableType:
    table = Table.grid(padding=(0, 2))
    table.add_column(style="bold", max_width=MAX_LABEL, overflow="fold")
    table.add_column(no_wrap=True)
    table.add_column(justify="right", no_wrap=True)
    table.add_column(justify="right", style="dim", no_wrap=True)
    labels = [_label(step) for step in line.steps]
    names = min(MAX_LABEL, max(map(len, labels), default=0))
    room = max(MIN_BAR, min(width, 110) - names - 26)
    # A new leader does not know how long its predecessor waited, so the steps can exceed the total.
    whole = max(line.total, sum(step.took for step in line.steps))
    for label, step in zip(labels, line.steps, strict=True):
        share = step.took / whole if whole else 0.0
        table.add_row(label, _bar(step, whole, room), seconds(step.took), f"{share:.0%}")
    heading = Text.assemble(("Where the time went", "bold"), f": {line.title}, ")
    return Group(Text(), heading.append(seconds(line.total), "bold"), table)


def _label(step: Phase) -> Text:
    text = Text(f"{step.name} {step.resource}".rstrip())
    return text.append(" failed", "red") if step.error else text


def _bar(phase: Phase, total: float, room: int) -> Text:
    """A bar at its place on the common scale; even the shortest phase shows."""
    scale = room / total if total else 0.0
    begin = min(round(phase.begin * scale), room - 1)
    end = min(max(round((phase.begin + phase.took) * scale), begin + 1), room)
    bar = Text("·" * begin, style="bright_black")
    bar.append(("━" if phase.took else "╷") * (end - begin), COLOURS.get(phase.name, "white"))
    return bar.append("·" * (room - end), "bright_black")
