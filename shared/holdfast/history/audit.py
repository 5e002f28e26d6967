"""Verifies the event log for `holdfast audit verify`, and prints the report."""

import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec
from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.bus.streams import EVENT_BYTES
from holdfast.client.configurations import Revision
from holdfast.client.tables import Table
from holdfast.events.audit import CURES, Audit, Kind, Report
from holdfast.history import event_log
from holdfast.keys.heads import ServiceKeys
from holdfast.keys.operators import Operators
from holdfast.wire.audit import Heads

SOUND, UNSOUND, UNREADABLE = 0, 1, 2
"""Exit codes of `holdfast audit verify`."""
MAX_SHOWN = 50
MEBIBYTE = 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Basis:
    """What the verifier brings, beside the record: see `holdfast.events.audit.Audit`."""

    operators: Operators | None = None
    keys: ServiceKeys | None = None
    heads: Sequence[Heads] = ()
    in_use: Revision | None = None
    """A configuration that the record must explain."""


NOTHING = Basis()


async def verify(
    source: Bus | Path,
    console: Console,
    basis: Basis = NOTHING,
    *,
    as_json: bool = False,
    signed: bool | None = None,
) -> int:
    """Audit the stream or a file, print the verdict, return the exit code.

    `signed`: whether a missing proof is a finding. With None it is, except that an export of a
    version before 2.0.0 needs no keys or heads.
    """
    try:
        with _progress(console, shown=not as_json and console.is_terminal) as progress:
            report = await audit(source, progress, basis, signed=signed)
    except event_log.EventLogUnreadable as error:
        if as_json:
            reply = {"error": error.problem, "place": error.place, "cure": error.cure}
            console.out(msgspec.json.encode(reply).decode(), highlight=False)
        else:
            console.print(Text(str(error), "red"))
        return UNREADABLE
    if as_json:
        console.out(to_json(report), highlight=False)
    else:
        show(report, console)
    return SOUND if report.passed else UNSOUND


async def audit(
    source: Bus | Path, progress: event_log.Progress, basis: Basis, *, signed: bool | None
) -> Report:
    """Read and audit the whole record. Raises RecordUnreadable."""
    if isinstance(source, Path):
        whole = all(one.whole for one in basis.heads)
        messages: AsyncIterator[event_log.Stored] = event_log.read_file(source, progress)
    else:
        span = await event_log.extent(source)
        whole = span.whole
        messages = event_log.read_stream(source, span, progress)
    verdict = Audit(whole=whole, operators=basis.operators, keys=basis.keys, heads=basis.heads)
    async for stored in messages:
        verdict.add_raw(stored.raw, place=stored.place)
    if (in_use := basis.in_use) is not None and in_use.number:
        verdict.explain(in_use.number, in_use.digest, in_use.doubt)
    return verdict.report(
        signed=signed is not False,
        least_size=EVENT_BYTES // 2,
        excuse_earlier=signed is None and isinstance(source, Path),
    )


def to_json(report: Report) -> str:
    """The report for programs, on one line."""
    return msgspec.json.encode({"passed": report.passed, **msgspec.to_builtins(report)}).decode()


def show(report: Report, console: Console) -> None:
    """Print producers, findings with their cures, and the verdict."""
    console.print(_producers(report))
    if report.findings:
        console.print(_findings(report))
        hidden = len(report.findings) - MAX_SHOWN
        if hidden > 0:
            console.print(Text(f"... and {hidden} more; --json has them all", "dim"))
        for kind in Kind:
            if any(finding.kind is kind for finding in report.findings):
                console.print(Text.assemble((f"{kind}: ", "bold"), CURES[kind]))
    for given in (one for one in report.acknowledged if one.findings):
        about = ", ".join(sorted({f"{one.kind} of {one.source}" for one in given.findings}))
        who = f"{given.operator} acknowledged a loss at {_time(given.time)}: {given.reason}"
        console.print(Text(f"{who} ({about})"))
    for note in _unproven(report):
        console.print(Text(note, "yellow"))
    for place, time in report.heads.items():
        console.print(Text(f"Compared with the heads that {place} remembered at {_time(time)}"))
    if report.words:
        whose = "by an operator's key" if report.operators_known else "by unknown keys"
        console.print(f"{report.words} operator signatures verified, {whose}")
    console.print(_verdict(report))


def _unproven(report: Report) -> Iterator[str]:
    if not report.whole:
        yield (
            f"The record has dropped its oldest events; the {report.size // MEBIBYTE} MiB that are "
            f"left are verified. It is full at {EVENT_BYTES // MEBIBYTE} MiB"
        )
    for producer in report.producers:
        if producer.unsigned:
            runs = ", ".join(f"{first}-{last}" for first, last in producer.unsigned[:MAX_SHOWN])
            yield f"Not signed: {producer.source}, numbers {runs}"
    if report.unproven_texts:
        yield (
            f"Not proved: the text, severity and group of {len(report.unproven_texts)} events of "
            "earlier versions, which this version words differently. Read their `data` instead; "
            "--json has their ids"
        )
    if not report.keys_known:
        yield (
            "Not proved: whose keys signed the chains. Copy public_keys.json and pins.json from "
            "the folder of `holdfast init` into yours, or name their folder with --secrets"
        )
    if not report.heads:
        yield (
            "Not proved: that no tail, producer or signature was removed. That takes the heads "
            "of a notifier; for a file, give --heads"
        )


def _time(time: str) -> str:
    return time[:19].replace("T", " ")


def _producers(report: Report) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0))
    table.add_column("producer", overflow="fold")
    table.add_column("events", justify="right")
    table.add_column("first", style="dim", no_wrap=True)
    table.add_column("last", style="dim", no_wrap=True)
    table.add_column("chain")
    for producer in report.producers:
        table.add_row(
            producer.source,
            str(producer.events),
            _time(producer.first),
            _time(producer.last),
            Text("ok", "green") if producer.ok else Text("broken", "bold red"),
        )
    return table


def _findings(report: Report) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), title_justify="left")
    table.add_column("finding", style="red", no_wrap=True)
    table.add_column("where", overflow="fold")
    table.add_column("what", overflow="fold")
    for finding in report.findings[:MAX_SHOWN]:
        where = f"{finding.source}\n{finding.event}".rstrip()
        table.add_row(str(finding.kind), Text(where), Text(finding.detail))
    return table


def _verdict(report: Report) -> Text:
    counted = f"{report.events} events, {report.incidents} incidents"
    if report.passed:
        signed = report.keys_known and not any(one.unsigned for one in report.producers)
        lost = any(one.findings for one in report.acknowledged)
        chains = "but for what is acknowledged, no" if lost else "no"
        text = (
            f"The record is verified: {counted}, {chains} chain has a gap, every action has a cause"
        )
        signed = signed and not report.unproven_texts
        text += ", every event is signed" if signed else "; not all is proved by signatures"
        return Text(text, "bold green" if signed and report.heads else "bold yellow")
    return Text(f"{len(report.findings)} findings in {counted}", "bold red")


@contextlib.contextmanager
def _progress(console: Console, *, shown: bool) -> Iterator[event_log.Progress]:
    columns = (TextColumn("verifying"), BarColumn(), TimeRemainingColumn())
    with Progress(*columns, console=console, transient=True, disable=not shown) as bar:
        task = bar.add_task("verifying", total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)
