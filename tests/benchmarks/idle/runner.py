"""Both clusters at once, each in a lab of its own, so that the machine is the same for both."""

import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from holdfast.clock import monotonic
from tests.benchmarks.failover.contestant import HOSTS, NODES, WITNESS
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.pacemaker import Pacemaker
from tests.benchmarks.idle import counters, results
from tests.support.lab import Lab, inside

BYSTANDERS = 1000
STATUS_CALLS = 11
STATUS_WITHIN = 30.0
Cluster = Holdfast | Pacemaker


@contextlib.asynccontextmanager
async def clusters() -> AsyncIterator[tuple[Holdfast, Pacemaker]]:
    """Both, whole, with the bystanders on their hosts. Nothing of them is left afterwards."""
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="holdfast-bench-")))
        os.chmod(folder, 0o755)  # Pacemaker's programs give up root
        ours, theirs = (stack.enter_context(Lab.make(NODES)) for _ in range(2))
        stack.enter_context(inside(ours.observer))
        for name in ("holdfast", "pacemaker"):
            (folder / name).mkdir()
        both = Holdfast.fenced(ours, folder / "holdfast"), Pacemaker(theirs, folder / "pacemaker")
        for cluster in both:
            stack.push_async_callback(cluster.stop)
            add_bystanders(cluster)
        async with asyncio.TaskGroup() as starts:
            for cluster in both:
                starts.create_task(cluster.start())
        yield both


def add_bystanders(cluster: Cluster) -> None:
    """Let each host boot with processes that only sleep, and with the mark of systemd-logind."""
    for host in HOSTS:
        with (cluster.nodes[host].folder / "start").open("a") as start:
            start.write("mkdir -p /run/systemd/seats\n")
            start.write(f"for _ in {{1..{BYSTANDERS}}}; do {counters.BYSTANDER} infinity & done\n")


async def measure(both: Sequence[Cluster], windows: int, window: float) -> list[results.Result]:
    """Raises RuntimeError if a cluster was not idle: its service has moved, or was restarted."""
    before = [await _workload(cluster) for cluster in both]
    readings = {(cluster, name): [] for cluster in both for name in NODES}
    for number in range(windows + 1):
        await asyncio.sleep(window if number else 0)
        for (cluster, name), taken in readings.items():
            taken.append(counters.read(cluster.nodes[name], bus=isinstance(cluster, Holdfast)))
    if before != [await _workload(cluster) for cluster in both]:
        raise RuntimeError("a service was moved or restarted meanwhile: is the machine busy?")
    found = []
    for cluster, (owner, _) in zip(both, before, strict=True):
        (standby,) = set(HOSTS) - {owner}
        places = [
            results.place(role, await cluster.led(name), readings[cluster, name])
            for role, name in zip(results.ROLES, (owner, standby, WITNESS), strict=True)
        ]
        found.append(
            results.Result(title=cluster.title, versions=cluster.versions(), places=places)
        )
    return found


async def _workload(cluster: Cluster) -> tuple[str, list[int]]:
    owner = await cluster.owner()
    return owner, cluster.nodes[owner].processes(counters.SERVICE)


def time_status(cluster: Holdfast) -> list[float]:
    """Seconds from the start of `holdfast status` to its end, again and again."""
    folder = cluster.data.parent
    command = [str(Path(sys.executable).with_name("holdfast")), "status"]
    command += ["--config", str(folder / "cluster.toml"), "--secrets", str(folder / "secrets")]
    took = []
    for _ in range(STATUS_CALLS):
        began = monotonic()
        done = subprocess.run(command, capture_output=True, text=True, timeout=STATUS_WITHIN)
        took.append(monotonic() - began)
        if done.returncode not in (0, 1):
            raise RuntimeError(f"holdfast status failed: {done.stderr}")
    return took
