"""Runs the decider's `whatif` and `replay` as subprocesses: no service imports another."""

import asyncio
import sys
import tempfile
from typing import Any

import msgspec
import orjson
from rich.text import Text

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.leader import status_where
from holdfast.client.terminal import Console
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.local import programs
from holdfast.wire import Refused, SnapshotReply, SnapshotRequest, TryReply, TryRequest

ASK_TIMEOUT = 3.0
MOST_REPORT = 1024**3
TRY_WITHIN = 8.0
"""Seconds: the leader keeps an answer for only a little longer."""


class ProgramFailed(HoldfastError):
    """It did not end with a report."""


async def run(
    name: str, *arguments: str, given: bytes | None = None, timeout: float
) -> tuple[int, dict[str, Any]]:
    """Exit code and report of `python -m holdfast.failover_decider.<name>`, `given` on its stdin.

    `timeout` in seconds. Raises ProgramFailed, also for an error that it reports.
    """
    words = [sys.executable, "-m", f"holdfast.failover_decider.{name}", *arguments]
    ended = await programs.run(words, timeout, given=given or b"", merged=False, most=MOST_REPORT)
    if ended.late:
        cure = "allow more time with --timeout"
        if name == "replay":
            cure += ", or name one `*.inputs` file with --journal"
        raise ProgramFailed(f"not finished within {timeout:.0f} s", place=name, cure=cure)
    sys.stderr.write(ended.errors.decode(errors="replace"))
    try:
        report = orjson.loads(ended.output)
    except orjson.JSONDecodeError as error:
        problem, cure = f"it ended without a report ({ended.how})", "this is a defect: report it"
        raise ProgramFailed(problem, place=name, cure=cure) from error
    if "error" in report:
        raise ProgramFailed(report["error"], place=report["place"], cure=report["cure"])
    assert ended.code is not None
    return ended.code, report


async def predict(bus: Bus, cluster: ClusterFile, text: bytes, timeout: float) -> dict[str, Any]:
    """What would happen if this cluster file were applied. Raises HoldfastError."""
    snapshots = await read_snapshots(bus, cluster, Console(stderr=True))
    with tempfile.NamedTemporaryFile(suffix=".toml") as file:  # nobody else may read it
        file.write(text)
        file.flush()
        given = msgspec.json.encode(snapshots)
        _, answer = await run("whatif", "config", file.name, given=given, timeout=timeout)
    return answer


async def run_preflights(bus: Bus, words: list[str]) -> None:
    """Have the nodes asked, as before the real move. The leader's state then has the answers."""
    if len(words) < 2 or words[0] not in ("switchover", "stop", "drain"):
        return
    status = await status_where(bus, lambda _: True, ASK_TIMEOUT)
    asked = [
        bus.request(subjects.admin("decider"), request, TryReply | Refused, timeout=TRY_WITHIN)
        for one in (status.groups if status else ())
        if words[1] == (one.owner if words[0] == "drain" else one.group)
        for request in [TryRequest(group=one.group)]
    ]
    await asyncio.gather(*asked, return_exceptions=True)  # a real move goes on without an answer


async def read_snapshots(bus: Bus, cluster: ClusterFile, console: Console) -> list[SnapshotReply]:
    """What every voter's decider knows, if it answers."""
    replies = await asyncio.gather(*(_ask(bus, voter) for voter in cluster.cluster.all_voters()))
    for reply in replies:
        if isinstance(reply, Refused):
            console.print(Text(reply.reason, "yellow"))
    return [reply for reply in replies if isinstance(reply, SnapshotReply)]


async def _ask(bus: Bus, voter: str) -> SnapshotReply | Refused | None:
    """What one decider knows; None if it does not answer."""
    request = SnapshotRequest(place=voter)
    try:
        reply: SnapshotReply | Refused = await bus.request(
            subjects.admin("decider"), request, SnapshotReply | Refused, timeout=ASK_TIMEOUT
        )
    except BusError:
        return None
    return reply
