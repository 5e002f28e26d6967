"""`holdfast incidents` and `holdfast why`: the list of incidents, and the explanation of one."""

import asyncio
from datetime import UTC, datetime, timedelta

from rich.padding import Padding
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import arguments, configurations
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Which, connected
from holdfast.client.terminal import Console, print_json
from holdfast.config.model import Telemetry
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, MalformedEvent, decode_envelope
from holdfast.events.sentences import seconds
from holdfast.history import event_log, why
from holdfast.history.feed import replay
from holdfast.history.incidents import Summary, summaries

DEFAULT_SINCE = timedelta(days=30)
CONFIGURATION_WITHIN = 3.0
SHORT_ID = 18
"""Characters of an id: its time and a few random ones, enough for `why`."""
_STYLES = {"cured": "green", "open": "bold red"}


async def incidents(
    group: str | None = None,
    /,
    *,
    since: str | None = None,
    limit: int = 50,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """List incidents with their time, group, cause, outage and outcome, newest first.

    Parameters
    ----------
    group
        List only the incidents of this group.
    since
        How far back to look, written as for `holdfast events`. The default is 30 days.
    limit
        The maximum number of incidents to list.
    json
        Print the list as JSON.
    """
    now = datetime.now(UTC)
    start = arguments.parse_since(since, now) if since else now - DEFAULT_SINCE
    async with connected(which.to_read()) as bus:
        found = [envelope async for raw in replay(bus, start) if (envelope := _decoded(raw))]
    listed = [one for one in summaries(found) if group in (None, one.group)][: max(0, limit)]
    console = Console()
    if json:
        print_json({"incidents": listed})
    elif listed:
        _show(listed, console)
        console.print("`holdfast why INCIDENT` explains one", style="dim")
    else:
        console.print("no incidents in this period")
    return 0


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
    head, *lines = ("  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows)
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
    """Explain an incident by showing which event caused which, with the rules and the evidence.

    Parameters
    ----------
    wanted
        The id of an incident or event, or its first characters. The name of a group shows that
        group's part in its last incident. The default is the last incident in `holdfast incidents`.
    json
        Print JSON instead of a tree.
    width
        The width of the output in columns. The default is the width of the terminal.
    """
    console = Console(width=width, force_terminal=True if width else None)
    events, telemetry = await _read(which.to_read())
    found = why.explain(events, wanted)
    now = why.current_state(events, found)
    if json:
        document = why.to_json(found, now, telemetry)
        print_json(document)
    else:
        why.show(found, console, now, telemetry)
    return 0


async def _read(target: Target) -> tuple[list[Envelope], Telemetry]:
    async with connected(target) as bus:
        events = await event_log.read_events(bus, lambda _read, _all: None)
        return events, await _telemetry(bus, target.cluster.telemetry)


async def _telemetry(bus: Bus, local: Telemetry) -> Telemetry:
    """The section in use, since the local file may be older; without a leader, the local one."""
    try:
        async with asyncio.timeout(CONFIGURATION_WITHIN):
            return (await configurations.fetch(bus)).cluster().telemetry
    except TimeoutError, HoldfastError:
        return local
