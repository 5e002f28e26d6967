"""`holdfast audit verify` and `audit replay`: check the event log and the deciders' decisions."""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import decider_programs
from holdfast.client.arguments import Timeout
from holdfast.client.configurations import Revision
from holdfast.client.connection import DEFAULT_CLUSTER, NoCluster, Which, state_folder
from holdfast.client.tables import Table
from holdfast.client.terminal import Console
from holdfast.console.config.verified import MEMORY, Verifier, known_operators
from holdfast.errors import HoldfastError
from holdfast.history import audit, event_log
from holdfast.keys import operators
from holdfast.keys.operators import Operators
from holdfast.local.disk_reserve import require_near_state

SAME, DIFFERENT, UNREADABLE = 0, 1, 2
"""Exit codes of `holdfast audit replay`."""
DECIDER = b"/failover_decider"
MAX_SHOWN = 10
LEADER_WITHIN = 15.0
"""Seconds; longer than an election takes."""


async def audit_replay(
    *,
    journal: Path | None = None,
    file: Path | None = None,
    offline: bool = False,
    json: bool = False,
    timeout: Timeout = 3600.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Replay the deciders' recorded inputs, and compare the results byte for byte.

    The decisions are compared with the public record, too: that of the running cluster, or a file.
    Exit code 0: the same, 1: a difference, 2: something could not be read.

    Parameters
    ----------
    journal
        One `*.inputs` file, or a folder of them: default all places below the state folder.
    file
        A file that `holdfast events --json` wrote: compare with it instead of the cluster's stream.
    offline
        Do not compare with the record.
    json
        The report as one line of JSON.
    timeout
        How long it may take: seconds, or a duration such as 2h.
    """
    console = Console(highlight=False)
    where = str(journal or state_folder(which.state))
    async with _exported_events(which, file, asked=not offline and journal is None) as events:
        compared = ["--events", str(events)] if events else []
        code, report = await decider_programs.run("replay", where, *compared, timeout=timeout)
    if json:
        console.out(msgspec.json.encode(report).decode(), highlight=False)
    else:
        show(report, console)
    return code


@contextlib.asynccontextmanager
async def _exported_events(
    which: Which, file: Path | None, *, asked: bool
) -> AsyncIterator[Path | None]:
    """A file with the deciders' events, if there is a record to compare with."""
    if file is not None or not asked:
        yield file
        return
    try:
        bus = await which.connect()
    except NoCluster:
        yield None  # these are the files of a cluster that does not run from here
        return
    with tempfile.TemporaryDirectory(prefix="holdfast-replay-") as folder:
        path = Path(folder) / "events.jsonl"
        try:
            await _export(bus, path)
        except OSError as error:
            problem = f"the events cannot be saved for the replay: {error.strerror}"
            cure = "free space there, set TMPDIR to a folder on another disk, or give --offline"
            raise HoldfastError(problem, place=tempfile.gettempdir(), cure=cure) from error
        finally:
            await bus.close()
        yield path


async def _export(bus: Bus, path: Path) -> None:
    span = await event_log.extent(bus)
    with path.open("wb") as out:
        async for stored in event_log.read_stream(bus, span, lambda _done, _all: None):
            if DECIDER in stored.raw:
                require_near_state(path, len(stored.raw))
                out.write(stored.raw + b"\n")


def show(report: dict[str, Any], console: Console) -> None:
    """Print segments, differences, the comparison with the record, and the verdict."""
    for journal in report["journals"]:
        console.print(_segments(journal))
        for problem in journal["unreadable"]:
            console.print(Text(problem, "red"))
        for segment in journal["segments"]:
            _differences(segment, console)
        if journal["record"] is not None:
            _compared(journal["record"], console)
    console.print(_verdict(report))


def _segments(journal: dict[str, Any]) -> Table:
    table = Table(
        box=None, pad_edge=False, padding=(0, 2, 0, 0), title=journal["journal"], title_style="dim"
    )
    for name in ("segment", "place", "from", "seconds", "steps", "made", "refused", "differences"):
        table.add_column(name, justify="left" if name in ("place", "from") else "right")
    table.add_column("ends", overflow="fold")
    for segment in journal["segments"]:
        differences = segment["differences"]
        table.add_row(
            str(segment["number"]),
            segment["place"],
            segment["wall"][:19].replace("T", " "),
            f"{segment['seconds']:.0f}",
            *(str(segment[name]) for name in ("steps", "made", "refused")),
            Text(str(differences), "bold red" if differences else "green"),
            Text(segment["ended"]),
        )
    return table


def _differences(segment: dict[str, Any], console: Console) -> None:
    if segment["problem"]:
        console.print(Text(f"segment {segment['number']}: {segment['problem']}", "red"))
    first = segment["first"]
    if first is None:
        return
    where = f"segment {segment['number']}, step {first['step']}, at {first['now']:.3f} s"
    console.print(Text(f"first difference: {where}", "bold red"))
    kind, *given = first["input"]
    encoded = msgspec.json.encode(given[0]).decode() if given else ""
    console.print(Text.assemble((f"  given {kind} ", "bold"), encoded[:2000]))
    for title, lines in (("then", first["then"]), ("now", first["replayed"])):
        for line in lines or ["nothing follows"]:
            console.print(Text.assemble((f"  {title:5}", "bold"), line[:2000]))
    if segment["version"]:
        console.print(Text(f"  recorded by version {segment['version']}", "dim"))


def _compared(compared: dict[str, Any], console: Console) -> None:
    console.print(f"{compared['compared']} decisions are on the public record as they were made")
    for name, meaning in (
        ("missing", "decided, but not on the record"),
        ("altered", "the recorded event differs from the decision"),
        ("unexplained", "on the record, but no recorded input led to it"),
    ):
        for event in compared[name][:MAX_SHOWN]:
            console.print(Text(f"{meaning}: {event}", "bold red"))
    if compared["waiting"]:
        console.print(Text(f"{len(compared['waiting'])} not published yet", "dim"))


def _verdict(report: dict[str, Any]) -> Text:
    segments = [segment for journal in report["journals"] for segment in journal["segments"]]
    steps = sum(segment["steps"] for segment in segments)
    decisions = sum(segment["made"] + segment["refused"] for segment in segments)
    counted = f"{steps} steps, {decisions} decisions"
    if not report["same"]:
        return Text(f"Not the same: {counted}", "bold red")
    if not report["readable"]:
        return Text(f"The same as far as it could be read: {counted}", "yellow")
    return Text(f"The same, byte for byte: {counted}", "bold green")


async def audit_verify(
    *,
    json: bool = False,
    file: Path | None = None,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Verify the record: hashes, gaps, forks, the cause of every action, and operators' signatures.

    Signatures are checked against the operators that the secrets folder names, if it is there.
    The configuration in use must have a signed request in the record.
    It cannot find a chain that was hashed anew, or the loss of last events that no other names.
    Exit code 0: nothing was found, 1: something is wrong, 2: the record could not be read.

    Parameters
    ----------
    json
        The report as one line of JSON.
    file
        Verify a file that `holdfast events --json` wrote instead of the cluster's stream.
    """
    console = Console(highlight=False)
    if file is not None:
        return await audit.verify(file, console, as_json=json, operators=_operators(which))
    where = which.find()
    bus = await where.connect()
    try:
        in_use = await _in_use(Verifier(bus, where))
        known = _operators(which)
        return await audit.verify(bus, console, as_json=json, operators=known, in_use=in_use)
    finally:
        await bus.close()


async def _in_use(verifier: Verifier) -> Revision | None:
    """The record can be verified without a leader, too."""
    try:
        async with asyncio.timeout(LEADER_WITHIN):
            return await verifier.examine()
    except (TimeoutError, HoldfastError):
        note = "no leader tells the configuration in use, so that is not compared with the record"
        Console(stderr=True, soft_wrap=True).print(Text(note, "yellow"))
        return None


def _operators(which: Which) -> Operators | None:
    """None where no cluster and no list of its operators is at hand."""
    try:
        secrets = which.find().secrets
    except HoldfastError:
        return None
    if any((secrets / name).exists() for name in (operators.FILE, operators.REGISTER, MEMORY)):
        known = known_operators(secrets)
        if known.serial or (secrets / operators.REGISTER).exists():
            return known
    return None
