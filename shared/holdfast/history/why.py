"""`holdfast why`: the causal tree of one incident, event by event, with rules and evidence."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any

import msgspec
from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from holdfast.config.model import Telemetry
from holdfast.diagnosis import WITHOUT_ACTION
from holdfast.events import Envelope, EventData, encode_envelope, event_name, event_type
from holdfast.events.audit import (
    Incident,
    Step,
    find_incident,
    group_of,
    incident,
    of_group,
    read,
)
from holdfast.events.audit.causes import references
from holdfast.events.hands import (
    RecoveryExhausted,
    RecoveryStarted,
    RecoverySucceeded,
)
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.notices import NotificationPartlySent
from holdfast.events.ownership import (
    DecisionMade,
    DecisionRefused,
    GroupHeld,
    LeaderElected,
    LeaseRevoked,
    MoveCompleted,
    MoveFailed,
)
from holdfast.events.rehearsals import RehearsalFinished
from holdfast.events.sentences import describe, seconds, sentence
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.events.system import NotificationFailed, NotificationSent
from holdfast.history import timeline
from holdfast.telemetry.spans import trace_id
from holdfast.telemetry.steps import RECOVERY

MIN_WIDTH = 60
MAX_WIDTH = 120
MAX_INDENT = 24
SHORT_NAMES = {"failover_decider": "decider", "storage_replication": "storage"}
BESIDE = frozenset(
    event_type(one)
    for one in (
        GroupState,
        NodeState,
        VolumeState,
        IncidentOpened,
        IncidentUpdated,
        IncidentResolved,
    )
)
"""How things stood after a step; what is no step."""
GOOD = {"move_completed", "recovery_succeeded", "node_cleared"}
BAD = {"move_failed", "recovery_exhausted", "group_held", "lease_lost", "decision_refused"}
WORSE = {"resource_failed", "order_refused", "volume_refused", "notification_failed"}


def traces(found: Incident) -> dict[str, str]:
    """The ids of the traces that a collector got of it, by what each is about."""
    made: dict[str, str] = {}
    for step in found.steps():
        match step.data:
            case MoveCompleted() | GroupHeld() | MoveFailed(runs_on=True):
                name, part = f"move of {step.data.group}", ""
            case RecoverySucceeded() | RecoveryExhausted():
                name, part = f"recovery of {step.data.group}", RECOVERY
            case RehearsalFinished():
                name, part = f"rehearsal of {step.data.group}", ""
            case CauseDiagnosed() if step.data.response in WITHOUT_ACTION:
                about = step.data.group or step.data.node
                name, part = f"diagnosis {step.data.cause} of {about}", step.envelope.id
            case _:
                continue
        trace = trace_id(found.id, step.data.group, part)
        if trace is not None:
            made[name] = f"{trace:032x}"
    return made


def trace_links(found: Incident, telemetry: Telemetry | None) -> dict[str, str]:
    """The addresses of the incident's traces, named as by `traces`; none without `trace_url`."""
    links = {name: telemetry and telemetry.link(trace) for name, trace in traces(found).items()}
    return {name: link for name, link in links.items() if link}


def causes(found: Incident) -> list[CauseDiagnosed]:
    """The first diagnosis of each cause on each node, in order. Stored events may name none."""
    first: dict[tuple[str, str], CauseDiagnosed] = {}
    for step in found.steps():
        if isinstance(step.data, CauseDiagnosed):
            first.setdefault((step.data.cause, step.data.node), step.data)
    return list(first.values())


def explain(event_log: Iterable[Envelope], wanted: str | None) -> Incident:
    """The incident meant by an id, a prefix of one, or a group; None: the latest.

    Raises holdfast.events.audit.NotFound.
    """
    envelopes = list(event_log)
    meant = find_incident(envelopes, wanted)
    steps = (one for one in envelopes if one.type not in BESIDE or one.id == meant)
    found = incident(steps, meant)
    concerned = {group_of(step.envelope, step.data) for step in found.steps()}
    return of_group(found, wanted) if wanted is not None and wanted in concerned else found


class IncidentState(msgspec.Struct, frozen=True):
    """What the rest of the record says of an incident's groups."""

    outages: dict[str, float] = {}
    """Seconds by group, of those that serve again."""
    waiting: list[GroupState] = []
    """The groups that wait for a person now."""
    early_failures: list[timeline.EarlyFailure] = []


def current_state(event_log: Iterable[Envelope], found: Incident) -> IncidentState:
    """The outages of the incident, and what a person has to do for its groups now."""
    event_log = list(event_log)
    groups = {group_of(step.envelope, step.data) for step in found.steps()}
    outages: dict[str, float] = {}
    latest: dict[str, GroupState] = {}
    for envelope in sorted((one for one in event_log if one.type in BESIDE), key=lambda e: e.time):
        match read(envelope):
            case GroupState() as state if state.group in groups:
                latest[state.group] = state
            case IncidentResolved() as end if end.group in groups and end.key == found.id:
                outages[end.group] = outages.get(end.group, 0.0) + end.lasted
            case _:
                pass
    waiting = [state for state in latest.values() if state.command]
    return IncidentState(outages, waiting, list(timeline.early_failures(event_log, found)))


def show(
    found: Incident,
    console: Console,
    now: IncidentState | None = None,
    telemetry: Telemetry | None = None,
) -> None:
    """Print the incident: heading, tree, timeline, traces, and what is left to do."""
    width = max(MIN_WIDTH, min(console.width, MAX_WIDTH))
    console.print(_heading(found), width=width)
    console.print(_tree(found), width=width)
    lines = timeline.timelines(found)
    if lines:
        console.print(timeline.render(lines, width), width=width)
    for failure in now.early_failures if now else ():
        text = Text.assemble((f"\n{failure.group} did not stay up: ", "bold red"), failure.error)
        console.print(text.append(f"\n    holdfast why {failure.incident}", "bold"), width=width)
    for group, lasted in now.outages.items() if now else ():
        console.print(Text(f"\nOutage of {group}: {seconds(lasted)}", "bold"), width=width)
    for name, link in trace_links(found, telemetry).items():
        # On a line of its own and never broken, so that a terminal can open the link.
        console.print(Text.assemble((f"\nTrace of the {name}:\n", "bold"), link), soft_wrap=True)
    for state in now.waiting if now else ():
        text = Text.assemble(("\ncritical: ", "bold red"), sentence(state, ""))
        console.print(text.append(f"\n    {state.command}", "bold"), width=width)


def to_json(
    found: Incident, now: IncidentState | None = None, telemetry: Telemetry | None = None
) -> dict[str, Any]:
    """The same for programs: envelopes as they are, nested by cause, plus the sentences."""
    return {
        "incident": found.id,
        "causes": msgspec.to_builtins(causes(found)),
        "left_out": found.left_out,
        "traces": traces(found),
        "trace_links": trace_links(found, telemetry),
        "roots": [_node(step) for step in found.roots],
        "elsewhere": {key: _plain(envelope) for key, envelope in found.elsewhere.items()},
        "timelines": timeline.to_json(timeline.timelines(found)),
        "outages": now.outages if now else {},
        "early_failures": msgspec.to_builtins(now.early_failures if now else []),
        "critical": [
            {"text": sentence(state, ""), "command": state.command}
            for state in (now.waiting if now else ())
        ],
    }


def _node(step: Step) -> dict[str, Any]:
    """One step with what it caused. Built from the leaves up, for trees deeper than the stack."""
    made: dict[int, dict[str, Any]] = {}
    order: list[Step] = [step]
    for at in order:
        order.extend(at.children)
    for at in reversed(order):
        made[id(at)] = {
            "event": _plain(at.envelope),
            "sentence": describe(at.envelope),
            "caused": [made[id(child)] for child in at.children],
        }
    return made[id(step)]


def _plain(envelope: Envelope) -> Any:
    return msgspec.json.decode(encode_envelope(envelope))


def _heading(found: Incident) -> RenderableType:
    steps = found.steps()
    began = steps[0].envelope.time.replace("T", " ")[:19]
    text = Text()
    for number, one in enumerate(causes(found)):
        text.append(f"{'Then' if number else 'Cause'}: {one.cause}", "bold yellow")
        text.append(f" on {one.node}: {one.reason}\n")
    text.append("Incident ", "bold").append(found.id, "bold cyan")
    text.append(f"\n{began} UTC, {len(steps)} events", "dim")
    if found.left_out:
        more = f"; {found.left_out} of other groups: `holdfast why {found.id}` shows all"
        text.append(more, "dim")
    outcome = [step for step in steps if _name(step) in GOOD | BAD]
    if outcome:
        text.append("\n" + describe(outcome[-1].envelope), _style(outcome[-1]))
    for name, trace in traces(found).items():
        text.append(f"\ntrace {trace}: {name}", "dim")
    return Group(text, Text())


def _tree(found: Incident) -> RenderableType:
    table = Table.grid(padding=(0, 1), expand=False)
    table.add_column(justify="right", style="dim", no_wrap=True)
    table.add_column(style="cyan", no_wrap=True, max_width=18, overflow="ellipsis")
    table.add_column(no_wrap=False, overflow="fold")
    zero = _instant(found.steps()[0].envelope)
    known = {step.envelope.id: step.envelope for step in found.steps()} | found.elsewhere
    for step, lead, below in _lines(found.roots):
        since = (_instant(step.envelope) - zero).total_seconds()
        cell = Table.grid()
        cell.add_column(no_wrap=True, style="bright_black")
        cell.add_column(overflow="fold")
        cell.add_row(_lead(lead, step), Text(describe(step.envelope), _style(step)))
        notes = list(notes_of(step.data, known, found))
        if notes:
            cell.add_row(below, _annotation(notes))
        table.add_row(f"{since:+.2f} s", source_of(step.envelope), cell)
    return table


def _lines(roots: list[Step]) -> Iterator[tuple[Step, str, str]]:
    """Every step with what stands before it, and before its notes.

    An only consequence stands below its cause, `↓`; several branch off. So the usual long chain
    does not run out of the page.
    """
    waiting: list[tuple[Step, str, str]] = [(root, "● ", "") for root in reversed(roots)]
    while waiting:
        step, lead, indent = waiting.pop()
        children = step.children
        yield step, lead, indent + "  "
        if len(children) == 1:
            waiting.append((children[0], indent + "↓ ", indent))
            continue
        for child in reversed(children):
            last = child is children[-1]
            deeper = indent + ("  " if last else "│ ")
            deeper = deeper if len(deeper) <= MAX_INDENT else indent
            waiting.append((child, indent + ("└ " if last else "├ "), deeper))


def _lead(lead: str, step: Step) -> Text:
    """The arrow takes the colour of what it leads to."""
    return Text(lead[:-2], "bright_black").append(lead[-2:], _style(step))


def notes_of(
    data: EventData | None, known: dict[str, Envelope], found: Incident
) -> Iterator[tuple[str, str]]:
    """The rule, the evidence, and what was rejected: label and text."""
    match data:
        case DecisionMade() | DecisionRefused() | RecoveryStarted():
            yield "rule", data.rule
        case CauseDiagnosed():
            yield "cause", f"{data.cause} ({data.layer}, {data.object}); response: {data.response}"
            for id_ in data.signals[1:]:  # the sentence quotes the first
                yield "because", _evidence(id_, known, found)
        case RehearsalFinished():
            yield from (("step", f"{one.name}: {seconds(one.took)}") for one in data.steps)
            yield from [("cure", data.cure)] if data.cure else []
            yield from [("not tried", ", ".join(data.untried))] if data.untried else []
        case LeaderElected():
            yield "proof", data.proof
        case LeaseRevoked():
            yield "proof", data.proof_detail
        case HealthSignal() if data.measurements:
            yield "measured", ", ".join(f"{k} {v:g}" for k, v in sorted(data.measurements.items()))
        case _:
            pass
    if not isinstance(data, NotificationSent | NotificationPartlySent | NotificationFailed):
        for id_ in references(data):
            yield "because", _evidence(id_, known, found)
    if isinstance(data, DecisionMade):
        for other in data.alternatives:
            yield "rejected", f"{other.choice}: {other.rejected_because}"


def _annotation(notes: list[tuple[str, str]]) -> RenderableType:
    table = Table.grid(padding=(0, 1))
    table.add_column(style="bright_black", no_wrap=True)
    table.add_column(style="dim", overflow="fold")
    before = ""
    for label, text in notes:
        table.add_row("" if label == before else label, Text(text))
        before = label
    return table


def _evidence(id_: str, known: dict[str, Envelope], found: Incident) -> str:
    envelope = known.get(id_)
    if envelope is None:
        return f"event {id_}, not in the record"
    other = f" (incident {envelope.correlationid})" if envelope.correlationid != found.id else ""
    return describe(envelope) + other


def _style(step: Step) -> str:
    if isinstance(step.data, MoveCompleted) and step.data.failing:
        return "bold yellow"
    if isinstance(step.data, MoveFailed) and step.data.runs_on:
        return "bold yellow"
    if _name(step) in GOOD:
        return "bold green"
    if _name(step) in BAD | WORSE:
        return "bold red"
    match step.data:
        case RehearsalFinished():
            return {"passed": "bold green", "failed": "bold red"}.get(step.data.outcome, "")
        case HealthSignal():
            return "green" if step.data.state == "ok" else "bold yellow"
        case DecisionMade() | CauseDiagnosed():
            return "bold cyan"
        case NotificationSent():
            return "dim"
        case _:
            return ""


def _name(step: Step) -> str:
    return event_name(step.data) if step.data is not None else ""


def source_of(envelope: Envelope) -> str:
    """`/demo/beta/failover_decider` → `beta/decider`: the cluster is the same for all."""
    parts = envelope.source.strip("/").split("/")
    if len(parts) != 3:
        return envelope.source
    return f"{parts[1]}/{SHORT_NAMES.get(parts[2], parts[2])}"


def _instant(envelope: Envelope) -> datetime:
    """The wall time, for display; nonsense becomes the beginning of time rather than an error."""
    try:
        return datetime.fromisoformat(envelope.time).astimezone(UTC)
    except ValueError, OverflowError:
        return datetime.fromtimestamp(0, UTC)
