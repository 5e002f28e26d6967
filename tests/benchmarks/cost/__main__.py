"""`python -m tests.benchmarks.cost [--runs N] [--out FOLDER]`; needs root and 4 GB of TMPDIR."""

import argparse
import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

from holdfast.kinds.filesystem.section import FilesystemResource
from tests.benchmarks.cost.loads import LOADS, MIB, SCALE, SECONDS, database
from tests.benchmarks.machine import facts
from tests.benchmarks.recording import record
from tests.support.cluster_fixture import running
from tests.support.mounting import Mounted
from tests.system.postgres.cluster import DatabaseCluster
from tests.system.volumes.tools import DEADLINE, run

SIZE = 3 << 30
PAGE = """\
# What a replicated volume costs a service

Made by `make bench WHAT=cost`, from the data in [cost.json](cost.json); do not edit.

Taken {taken}. Machine: {machine}.

| load | plain disk, a second (least to most) | Holdfast, two copies | nbdkit, one copy |
|---|---|---|---|
{rows}

## How it is measured
- The last two columns are medians of {runs} rounds, divided by that of the plain disk. In each
  round a load runs on all three in turn, for at most {seconds} s.
- Both are ext4, [attached](../volumes.md#how-a-volume-is-attached) through **{way}**. For FUSE,
  Holdfast serves the file itself, and nbdkit needs nbdfuse. nbdkit is written in C and replicates
  nothing, so it shows what a disk in user space costs.
- The cluster runs on one machine, without TLS. Both copies share its cores and the plain disk.
  A real network adds its round trip to each commit.
- pgbench runs its simple update at scale {scale}. fio runs the other loads, on {mib} MiB.
"""


def page(measured):
    rows = []
    for load, rates in measured["rates"].items():
        plain, *others = map(median, rates.values())
        ratios = " | ".join(f"{one / plain:.2f}" for one in others)
        spread = f"{min(rates['plain'])} to {max(rates['plain'])}"
        rows.append(f"| {load} | {plain:.0f} ({spread}) | {ratios} |")
    machine = "; ".join(f"{name} {value}" for name, value in measured["facts"].items())
    fixed = {"seconds": SECONDS, "scale": SCALE, "mib": MIB}
    return PAGE.format(rows="\n".join(rows), machine=machine, **fixed, **measured)


@contextlib.contextmanager
def on_nbdkit(image):
    socket, point = image.with_suffix(".sock"), image.with_suffix("")
    run("truncate", "--size", SIZE, image)
    run("mkfs.ext4", "-q", image)
    server = subprocess.Popen(["nbdkit", "--foreground", "--unix", socket, "file", image])
    mounted = Mounted(FilesystemResource(mountpoint=str(point), volume="nbdkit"), socket)
    try:
        mounted.ok("start")
        yield point
    finally:
        mounted.does("stop")
        server.kill()
        server.wait(DEADLINE)


async def measure(folder, runs):
    found = {"taken": f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC", "facts": facts(), "runs": runs}
    image, rates = folder / "nbdkit.raw", {}
    async with running(DatabaseCluster(folder, SIZE, default_limits=True)) as cluster:
        with on_nbdkit(image) as peer, contextlib.ExitStack() as stack:
            volume, files = folder / await cluster.owner() / "root", [image, *cluster.copies]
            folders = {"plain": folder, "Holdfast": volume, "nbdkit": peer}
            for one in folders.values():
                await asyncio.to_thread(stack.enter_context, database(one))
            for title, load in LOADS.items():
                rates[title] = {name: [] for name in folders}
                for name in [*folders] * runs:
                    rate = await asyncio.to_thread(load, folders[name], files)
                    rates[title][name].append(round(rate))
                sys.stdout.write(f"{title}: {rates[title]}\n")
        assert not [one for one in cluster.follower.seen if one.name == "volume_member_lost"]
        status = await cluster.status_where(bool, "a status")
    return found | {"rates": rates, "way": max(one.pulse.attached_by for one in status.volumes)}


def main():
    parser = argparse.ArgumentParser(prog="tests.benchmarks.cost")
    parser.add_argument("--runs", type=int, default=5, help="rounds (5)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    if options.runs < 1 or os.geteuid() != 0:
        parser.error("it needs root, and at least one round")
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as made:
        Path(made).chmod(0o711)
        return record(measure(Path(made), options.runs), page, options.out / "cost")


if __name__ == "__main__":
    sys.exit(main())
