"""`holdfast incidents` and `holdfast why`: the list of incidents, and the explanation of one."""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

import msgspec
from rich.console import Console
from rich.padding import Padding
from rich.text import Text

from holdfast.client import arguments
from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.diagnosis import WITHOUT_ACTION
from holdfast.events import Envelope, Health, MalformedEvent, decode_envelope, event_type
from holdfast.events.audit import group_of, read
from holdfast.events.hands import RecoveryExhausted, RecoverySucceeded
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
from holdfast.events.sentences import describe, seconds
from holdfast.events.system import OperatorRequest
from holdfast.history import event_log, why
from holdfast.history.feed import replay
from holdfast.rules import OPERATOR_RULES, Rule

DEFAULT_SINCE = timedelta(days=30)
SHORT_ID = 18
"""Characters of an id: its time and a few random ones, enough for `why`."""
_RESTARTS = (Rule.OWNER_REBOOTED, Rule.OWNER_STOPPED_IT, Rule.OWNER_LOST_TRACK, Rule.TRIED_AGAIN)
"""Rules that start a group because it has ended unplanned."""
_STYLES = {"cured": "green", "open": "bold red"}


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
    stop), planned (a start or an orderly move), refused (a request), reported (a cause about
    which nothing was done)."""
    cause: str = ""
    """The name of the first cause that was diagnosed; empty if none was."""


async def incidents(
    group: str | None = None,
    /,
    *,
    since: str | None = None,
    limit: int = 50,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """List incidents, newest first: time, group, cause, outage and outcome.

    Parameters
    ----------
    group
        Only those of one group.
    since
        How far back, as for `holdfast events`: default 30 days.
    limit
        The most incidents to list.
    json
        One JSON document.
    """
    now = datetime.now(UTC)
    start = arguments.parse_since(since, now) if since else now - DEFAULT_SINCE
    bus = await which.connect()
    try:
        found = [envelope async for raw in replay(bus, start) if (envelope := _decoded(raw))]
    finally:
        await bus.close()
    listed = [one for one in summaries(found) if group in (None, one.group)][: max(0, limit)]
    console = Console(highlight=False)
    if json:
        console.out(msgspec.json.encode({"incidents": listed}).decode())
    elif listed:
        _show(listed, console)
        console.print("`holdfast why INCIDENT` explains one", style="dim")
    else:
        console.print("no incidents in this period")
    return 0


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
        if one.outcome in ("cured", "planned"):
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
    outcome = {"open": "cured later", "planned": "cured"}.get(made.outcome, made.outcome)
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
    for data in own:
        match data:
            case MoveCompleted(kind="stop"):
                outcome = "ordered"
            case MoveCompleted(failing=[_, *_]):
                outcome = "open"
            case MoveCompleted() if not any(map(_unplanned, own)):
                outcome = "planned"
            case MoveCompleted():
                outage, outcome = outage + data.total, "cured"
            case RecoverySucceeded():
                outage, outcome = outage + data.took, "cured"
            case GroupHeld() if _was_stopped(own):
                outcome = "ordered"
            case DecisionRefused() if data.rule in (*OPERATOR_RULES, Rule.IN_MAINTENANCE):
                outcome = outcome or "refused"
            case CauseDiagnosed() if data.response in WITHOUT_ACTION:
                outcome = outcome or "reported"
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
    return isinstance(data, MoveFailed) or getattr(data, "kind", "") in ("failover", "relocate")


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


def _decoded(raw: bytes) -> Envelope | None:
    try:
        return decode_envelope(raw, place="event")
    except MalformedEvent:
        return None  # `audit verify` tells of it


def _show(listed: list[Summary], console: Console) -> None:
    """Two lines each, because the cause is a sentence and needs the whole width."""
    rows = [("began", "group", "outage", "outcome", "incident")]
    for one in listed:
        outage = seconds(one.outage) if one.outage is not None else ""
        rows.append(
            (
                arguments.local_time(one.began),
                one.group,
                outage,
                one.outcome,
                one.incident[:SHORT_ID],
            )
        )
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    head, *lines = ("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
    console.print(Text(head, "bold"), soft_wrap=True)
    for one, line in zip(listed, lines, strict=True):
        console.print(Text(line, _STYLES.get(one.outcome, "")), soft_wrap=True)
        what = f"{one.cause}: {one.what}" if one.cause else one.what
        console.print(Padding(Text(what, "dim"), (0, 0, 0, 2), expand=False))


async def explain_incident(
    wanted: str | None = None,
    /,
    *,
    json: bool = False,
    width: int | None = None,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Explain an incident: its events by cause, with rules and evidence.

    Parameters
    ----------
    wanted
        The id of an incident or event, or its first characters; or a group, for its part of its
        last incident. Default: the last incident; `holdfast incidents` lists them.
    json
        One JSON document instead of a tree.
    width
        Columns to use: default those of the terminal.
    """
    console = Console(highlight=False, width=width, force_terminal=True if width else None)
    events = await _all_events(which)
    found = why.explain(events, wanted)
    now = why.current_state(events, found)
    if json:
        console.out(msgspec.json.encode(why.to_json(found, now)).decode(), highlight=False)
    else:
        why.show(found, console, now)
    return 0


async def _all_events(which: Which) -> list[Envelope]:
    bus = await which.connect()
    try:
        return await event_log.read_events(bus, lambda _read, _all: None)
    finally:
        await bus.close()
