"""`python -m tests.benchmarks.rehearsal [--runs N] [--out FOLDER]`; needs root."""

import argparse
import asyncio
import statistics
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from holdfast.clock import wall_time
from holdfast.timing import wall_seconds
from tests.benchmarks.machine import facts
from tests.support.cluster_fixture import running
from tests.support.rehearsing import CAN_REHEARSE, NEEDS, RUN_STEP, nothing_left, reaching, standby
from tests.support.volume_cluster import VolumeCluster

LOAD = f"{sys.executable} -c 'held = b\"x\" * (256 << 20)\nwhile True: pass'"
PAGE = """\
# A failover during a rehearsal

<!-- Written by `make bench WHAT=rehearsal`. -->
The owner of the sample ledger, on a replicated volume, is killed {runs} times in each case.
In one case the standby is [rehearsing](../rehearse.md) the ledger, with a `--run` that holds
256 MiB and keeps a core busy. The cases alternate. The three places are processes on one machine,
with the profile `standard`. Times are seconds: the median, and the range.

| | without a rehearsal | during a rehearsal |
|---|---|---|
{rows}

Taken on {taken}. Machine: {machine}.
"""
FIGURES = (
    "from the power cut until the group's checks pass",
    "of that, from the start order on",
    "of that, until recovery accepts the order",
)


def main() -> None:
    """Measure, and write the page."""
    parser = argparse.ArgumentParser(prog="tests.benchmarks.rehearsal")
    parser.add_argument("--runs", type=int, default=5, help="failovers of each case (5)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("at least one run")
    if not CAN_REHEARSE:
        parser.error(NEEDS)
    machine = "; ".join(f"{name} {value}" for name, value in facts().items())
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
        cases = asyncio.run(_measure(Path(folder), options.runs))
    rows = (
        f"| {name} | {' | '.join(_cell([run[index] for run in case]) for case in cases)} |"
        for index, name in enumerate(FIGURES)
    )
    taken = datetime.now(UTC).strftime("%Y-%m-%d")
    page = PAGE.format(runs=options.runs, rows="\n".join(rows), taken=taken, machine=machine)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "rehearsal.md").write_text(page)
    sys.stdout.write(page)


def _cell(times: list[float]) -> str:
    return f"{statistics.median(times):.2f} ({min(times):.2f} to {max(times):.2f})"


async def _measure(folder: Path, runs: int) -> list[list[list[float]]]:
    cases: list[list[list[float]]] = [[], []]
    async with running(VolumeCluster(folder)) as cluster:
        for run in range(runs):
            # In this order each case meets both directions of the move.
            for rehearsing in (False, True) if run % 2 else (True, False):
                cases[rehearsing].append(times := await _fail_over(cluster, rehearsing))
                sys.stdout.write(f"rehearsing: {rehearsing}, seconds: {times}\n")
    return cases


async def _fail_over(cluster: VolumeCluster, rehearsing: bool) -> list[float]:
    await cluster.in_sync()
    lost, node = await cluster.owner(), await standby(cluster)
    await cluster.lead_from("witness")
    await cluster.keep_streams_off(lost)
    rehearsal = await reaching(cluster, node, RUN_STEP, LOAD) if rehearsing else None
    await asyncio.sleep(2)  # in which the load builds up
    began = wall_time()
    await cluster.kill_host(lost)
    sent, accepted, verified = [
        (await cluster.seen(name, since=began, node=node)).envelope.time
        for name in ("order_sent", "order_accepted", "group_verified")
    ]
    if rehearsal is not None:
        result = (await rehearsal).result
        assert "was ordered to start" in result.reason, result
        await nothing_left(cluster, node)
    await cluster.local.place(lost).start()
    await cluster.healthy()
    await cluster.quiescent()
    spans = (began, verified), (sent, verified), (sent, accepted)
    return [round(wall_seconds(*span), 3) for span in spans]


if __name__ == "__main__":
    main()
