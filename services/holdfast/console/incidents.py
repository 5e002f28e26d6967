"""`holdfast incidents`: what went wrong or was done, newest first; the way into `why`."""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

import msgspec
from rich.console import Console
from rich.table import Table
from rich.text import Text

from holdfast.console import times
from holdfast.console.feed import replay
from holdfast.console.whereabouts import HERE, Which
from holdfast.events import Envelope, MalformedEvent, decode_envelope
from holdfast.events.audit import group_of, read
from holdfast.events.hands import RecoveryExhausted, RecoverySucceeded
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import DecisionRefused, GroupHeld, MoveCompleted, MoveFailed
from holdfast.events.registry import EventData
from holdfast.events.sentences import describe, seconds
from holdfast.events.system import OperatorRequest

DEFAULT_SINCE = timedelta(days=30)
SHORT_ID = 18
"""Characters of an id: its time and a few random ones, enough for `why`."""


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """One group's part in one incident."""

    incident: str
    began: str
    group: str
    what: str
    """What it began with, in a sentence."""
    outage: float | None
    """Seconds for which the group was not served; None: it is not, or was not, served again."""
    outcome: str
    """cured, ordered, open, or cured later: by what another incident tells of."""


async def incidents(
    group: str | None = None,
    /,
    *,
    since: str | None = None,
    limit: int = 50,
    json: bool = False,
    which: Which = HERE,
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
    start = times.since(since, now) if since else now - DEFAULT_SINCE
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
        console.print(_table(listed))
        console.print("`holdfast why INCIDENT` explains one", style="dim")
    else:
        console.print("no incidents in this period")
    return 0


def summaries(record: Iterable[Envelope]) -> list[Summary]:
    """Every group's part in every incident, newest first. Pure."""
    by_incident: dict[str, dict[str, Envelope]] = {}
    for envelope in record:
        by_incident.setdefault(envelope.correlationid, {})[envelope.id] = envelope
    found: list[Summary] = []
    for incident, events in by_incident.items():
        steps = sorted(events.values(), key=_when)
        told = [(step, read(step)) for step in steps]
        groups = dict.fromkeys(group for step, data in told if (group := group_of(step, data)))
        for group in groups:
            own = [data for step, data in told if group_of(step, data) == group]
            began = next((s for s, data in told if _begins(s, data, group)), steps[0])
            if (made := _summary(incident, began, group, own)) is not None:
                found.append(made)
    found.sort(key=lambda one: (one.began, one.incident), reverse=True)
    served: set[str] = set()
    """Groups that a later incident brought back."""
    for index, one in enumerate(found):
        if one.outcome == "open" and one.group in served:
            found[index] = msgspec.structs.replace(one, outcome="cured later")
        if one.outcome == "cured":
            served.add(one.group)
    return found


def _summary(
    incident: str, began: Envelope, group: str, own: list[EventData | None]
) -> Summary | None:
    """None if nothing was done or refused: a signal alone is no incident."""
    outage, outcome = 0.0, ""
    for data in own:
        match data:
            case MoveCompleted(kind="stop"):
                outcome = "ordered"
            case MoveCompleted():
                outage, outcome = outage + data.total, "cured"
            case RecoverySucceeded():
                outage, outcome = outage + data.took, "cured"
            case GroupHeld() if _was_stopped(own):
                outcome = "ordered"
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


def _begins(step: Envelope, data: EventData | None, group: str) -> bool:
    """Whether this is what people would say it began with: the first signal or request."""
    about = group_of(step, data) in (None, group)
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


def _table(listed: list[Summary]) -> Table:
    table = Table("began", "group", "what", "outage", "outcome", "incident")
    styles = {"cured": "green", "open": "bold red"}
    for one in listed:
        table.add_row(
            times.told(one.began),
            one.group,
            Text(one.what),
            seconds(one.outage) if one.outage is not None else "",
            Text(one.outcome, styles.get(one.outcome, "")),
            one.incident[:SHORT_ID],
        )
    table.columns[-1].no_wrap = table.columns[0].no_wrap = True
    return table
