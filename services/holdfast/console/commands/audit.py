"""`holdfast audit`: check the event log and the deciders' decisions, and acknowledge a loss."""

import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, Any

import msgspec
from cyclopts import Parameter
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import decider_programs
from holdfast.client import heads as remembered
from holdfast.client.arguments import Reason, Timeout
from holdfast.client.connection import (
    CLUSTER_FILE,
    DEFAULT_CLUSTER,
    NoCluster,
    Which,
    connected,
    state_folder,
)
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.console.auditing import (
    acknowledge,
    live_basis,
    some_heads,
    stored_basis,
)
from holdfast.console.frame.endings import Unchanged
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.history import audit, event_log
from holdfast.local.disk_reserve import require_near_state
from holdfast.local.printing import write_exact

SAME, DIFFERENT, UNREADABLE = 0, 1, 2
"""Exit codes of `holdfast audit replay`."""
DECIDER = b"/failover_decider"
MAX_SHOWN = 10
ONE_MACHINE = (
    "Not proved: anything against a user who can write this cluster's folder. "
    "It holds the store, the keys and the heads of all places"
)


async def audit_replay(
    *,
    journal: Path | None = None,
    file: Path | None = None,
    offline: bool = False,
    json: bool = False,
    timeout: Timeout = 3600.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Replay the deciders' recorded inputs, and compare rules, targets and epochs.

    The decisions are also compared with the event log, from the running cluster or from a file.
    What a version before 2.0.0 recorded is listed and compared with the log, but not replayed.

    The command exits with 0 if the results are the same, 1 if they differ, and 2 if something
    cannot be read or nothing was replayed.

    Parameters
    ----------
    journal
        An `*.inputs` file, or a folder of them. The default is those of all places in the state
        folder.
    file
        Compare with this output of `holdfast events --json` instead of the cluster's event log.
    offline
        Do not compare with the event log.
    json
        Print the report as one line of JSON.
    timeout
        How long the replay may take, such as 90s or 2h.
    """
    console = Console()
    where = str(journal or state_folder(which.state))
    async with _exported_events(which, file, asked=not offline and journal is None) as events:
        compared = ["--events", str(events)] if events else []
        code, report = await decider_programs.run("replay", where, *compared, timeout=timeout)
    if json:
        print_json(report)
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
        skipped = {one["version"] for one in journal["segments"] if not one["replayed"]}
        for version in sorted(skipped):
            text = f"the segments of version {version} are not replayed: use that version for them"
            console.print(Text(text, "yellow"))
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
            Text(str(differences), "bold red" if differences else "green")
            if segment["replayed"]
            else "-",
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
    segments = [segment for segment in segments if segment["replayed"]]
    steps = sum(segment["steps"] for segment in segments)
    decisions = sum(segment["made"] + segment["refused"] for segment in segments)
    counted = f"{steps} steps, {decisions} decisions"
    if not report["same"]:
        return Text(f"Not the same: {counted}", "bold red")
    if not segments:
        return Text("Nothing was replayed", "yellow")
    if not report["readable"]:
        return Text(f"The same as far as it could be read: {counted}", "yellow")
    if any(segment["reworded"] for segment in segments):
        return Text(f"The same rules, targets and epochs: {counted}", "bold green")
    return Text(f"The same, byte for byte: {counted}", "bold green")


async def audit_verify(
    *,
    json: bool = False,
    file: Path | None = None,
    heads: Path | None = None,
    signed: Annotated[bool | None, Parameter(negative="--no-signed")] = None,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Check the event log for damage, forgery, gaps, forks and actions without a cause.

    Every chain of events must be signed with its service's key. To find missing ends, each chain is
    compared with its head, the latest event that the notifiers remember. The log must hold a signed
    request for the configuration in use.

    The command exits with 0 if nothing is wrong, 1 if something is, and 2 if the log cannot be
    read.

    Parameters
    ----------
    json
        Print the report as one line of JSON.
    file
        Verify this output of `holdfast events --json` instead of the cluster's event log.
    heads
        Compare with this file, which `holdfast audit heads` wrote before the export.
    signed
        Unsigned events, missing keys and missing heads fail the audit, unless you give
        `--no-signed`. An export of a version before 2.0.0 needs keys and heads only with
        `--signed`.
    """
    console = Console()
    saved = remembered.read(heads) if heads else []
    if file is not None:
        basis = stored_basis(_secrets(which), saved)
        return await audit.verify(file, console, basis, as_json=json, signed=signed)
    where = which.find()
    async with connected(where) as bus:
        basis = await live_basis(bus, where, saved)
        if not json and (where.secrets.parent / CLUSTER_FILE).exists():
            console.print(Text(ONE_MACHINE, "yellow"))
        return await audit.verify(bus, console, basis, as_json=json, signed=signed)


async def audit_heads(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Print the signed heads of the event log's chains, for `audit verify --heads`.

    A head identifies the latest event of a chain. Save the heads before you export the event log.

    The command exits with 0 if the heads are printed, and 2 if no place remembers any.

    Parameters
    ----------
    json
        Print an error as JSON, too. The heads are always printed as JSON.
    """
    where = which.find()
    async with connected(where) as bus:
        found = some_heads(await remembered.ask(bus, where.cluster.places()))
    write_exact(msgspec.json.encode(found) + b"\n")
    return 0


@framed
async def audit_acknowledge(
    place: str, /, *more: str, reason: Reason, which: Which = DEFAULT_CLUSTER
) -> int:
    """Acknowledge that events are missing because a place lost its disk or was restored.

    Your signed request is kept in the event log. It covers exactly the place's gaps, forks,
    restarted chains and missing or unsigned ends that `audit verify --signed` finds now, and the
    missing causes. It does not cover altered events or later losses.

    The command exits with 0 if the loss is acknowledged or there is none, and 2 after an error.

    Parameters
    ----------
    place
        The place whose events were lost.
    more
        Further places.
    reason
        What happened. The event log keeps this text, and every `audit verify` shows it.
    """
    if not reason:
        raise HoldfastError("it is empty", place="--reason", cure="say what happened")
    if not await acknowledge(which.find(), [place, *more], reason):
        raise Unchanged
    return 0


def _secrets(which: Which) -> Path | None:
    """None where no cluster is at hand. For a file, `--secrets` needs no cluster file."""
    if which.secrets is not None:
        if not which.secrets.is_dir():
            cure = "name the folder with public_keys.json, pins.json and operators.json"
            raise HoldfastError("there is no such folder", place=str(which.secrets), cure=cure)
        return which.secrets
    try:
        return which.find().secrets
    except HoldfastError:
        return None
