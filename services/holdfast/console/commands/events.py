"""`holdfast events`: past and live events."""

import asyncio
import contextlib
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import arguments
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which, connected
from holdfast.client.reader import live_events
from holdfast.client.terminal import Console
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, MalformedEvent, decode_envelope
from holdfast.events.audit import group_of
from holdfast.events.sentences import describe
from holdfast.history.feed import TRY_AGAIN, Live, replay
from holdfast.local.printing import write_exact
from holdfast.parsing.times import shown

DEFAULT_SINCE = timedelta(minutes=15)


async def events(
    *,
    follow: Annotated[bool, Parameter(name=["--follow", "-f"])] = False,
    json: bool = False,
    since: str | None = None,
    group: str = "",
    reader: Path | None = None,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show the events of the last 15 minutes or of another period, or follow new events.

    Parameters
    ----------
    follow
        Follow new events until Ctrl-C. Past ones are shown only with `--since`.
    json
        Print one CloudEvent per line, exactly as it was published.
    since
        Show events from this time on, such as 10m, "2 hours ago", yesterday, "monday 14:30",
        2026-01-31T12:00:00Z, a time from this command's output, or `all`. A time without a zone is
        local.
    group
        Show only events about this group.
    reader
        With `--follow`, use the cluster's `reader` folder instead of the operator's keys.
    """
    printer = _Printer(json=json, group=group)
    if reader is not None:
        if since or not follow:
            cure = "give --follow without --since, or use the operator's keys"
            raise HoldfastError("a reader gets new events only", place="--reader", cure=cure)
        async with contextlib.aclosing(live_events(reader, _listening)) as heard:
            async for raw in heard:
                printer.show(raw)
    now = datetime.now(UTC)
    start = arguments.parse_since(since, now) if since else now - DEFAULT_SINCE
    if start is not None and start > now and not follow:
        sys.stderr.write(
            f"--since {since}: that time is in the future, so there is nothing to show\n"
        )
    async with connected(which.to_read()) as bus:
        live = Live(bus)
        if follow:
            await live.open()
        if since or not follow:
            await _show_past(bus, start, printer, wait=follow)
        if follow:
            async for raw in live.events():
                printer.show(raw)
    if group and not printer.found:
        sys.stderr.write(f"--group {group}: it has no events in this period\n")
    return 0


def _listening(server: str) -> None:
    sys.stderr.write(f"listening at {server}\n")


async def _show_past(bus: Bus, start: datetime | None, printer: _Printer, *, wait: bool) -> None:
    """`wait`: until the record can be read. A new cluster has none before its first leader."""
    told = False
    while True:
        try:
            async for raw in replay(bus, start):
                printer.show(raw)
            return
        except Unreachable as error:
            if not wait:
                raise
            if not told:
                sys.stderr.write(f"{error.problem}; waiting for it\n")
            told = True
        await asyncio.sleep(TRY_AGAIN)


class _Printer:
    """Prints each event once: at the seam of past and present an event comes from both sides."""

    def __init__(self, *, json: bool, group: str = "") -> None:
        self._json, self._group = json, group
        self.found = False
        self._shown: dict[str, None] = {}
        self._console = Console(soft_wrap=True)

    def show(self, raw: bytes) -> None:
        try:
            envelope = decode_envelope(raw, place="event")
        except MalformedEvent as error:
            self._console.print(Text(f"unreadable event: {error.problem}", style="red"))
            return
        if envelope.id in self._shown or not self._wanted(envelope):
            return
        self.found = True
        self._shown[envelope.id] = None
        if len(self._shown) > 50_000:
            del self._shown[next(iter(self._shown))]
        self._print(raw, envelope)

    def _wanted(self, envelope: Envelope) -> bool:
        # Stored events may name their group in the subject alone.
        return not self._group or self._group == (envelope.group or group_of(envelope, None))

    def _print(self, raw: bytes, envelope: Envelope) -> None:
        if self._json:
            write_exact(raw + b"\n")  # its hash is of these very bytes
            return
        name = envelope.type.split(".")[1]
        line = Text(f"{_time(envelope)} ", style="dim")
        line.append(f"{envelope.source.split('/', 2)[-1]:32} ", style="cyan")
        line.append(f"{name:20} ", style="bold")
        line.append(describe(envelope), style="default")
        self._console.print(line)


def _time(envelope: Envelope) -> str:
    try:
        return shown(datetime.fromisoformat(envelope.time), datetime.now(UTC))
    except ValueError, OverflowError:
        return "at no time"
