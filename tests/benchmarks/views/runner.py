"""pgbench on a local cluster: alone, during exports, and during cuts."""

import asyncio
import os
import re
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path

from tests.benchmarks.machine import facts
from tests.benchmarks.views.report import Measurement
from tests.support.cluster import HOSTS, eventually
from tests.support.cluster_fixture import running
from tests.support.second_volume import SECOND, add_second_volume, ask, cut
from tests.system.postgres.cluster import GROUP, VOLUME, DatabaseCluster

SIZE, SCALE, CLIENTS = 2 << 30, 40, 4
CUTS = 30
MIB = 1 << 20
WITHIN = 300.0


class Cluster(DatabaseCluster):
    """With a second volume in the database's group."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, SIZE)
        add_second_volume(self.local.config, GROUP, folder)

    async def in_sync(self) -> None:
        """All four copies."""
        await self.status_where(
            lambda status: [one.pulse.standing for one in status.volumes] == ["in_sync"] * 4,
            "all copies are in sync",
        )


async def measure(folder: Path, runs: int, seconds: int) -> Measurement:
    """Shows each figure as it is taken."""
    taken = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
    found = Measurement(taken=taken, machine=facts(), seconds=seconds, clients=CLIENTS, scale=SCALE)
    cluster = Cluster(folder)
    async with running(cluster):
        (standby,) = set(HOSTS) - {await cluster.owner()}
        await _pgbench(cluster, "--initialize", "--quiet", f"--scale={SCALE}")
        found.holds = await _holds(cluster, standby, seconds)  # also warms the database up
        _say(f"longest hold: {max(found.holds):.3f} s")
        for _ in range(runs):
            await _settle(cluster, standby)
            found.alone.append(await _rate(cluster, seconds))
            await _settle(cluster, standby)
            async with _exporting(cluster) as (export, file):
                began = time.monotonic()
                found.exported.append(await _rate(cluster, seconds))
                assert export.returncode is None, "the export has ended before its window"
                found.busy_export.append(file.stat().st_size / MIB / (time.monotonic() - began))
            _say(f"{found.alone[-1]:.0f} alone, {found.exported[-1]:.0f} during an export")
        await _settle(cluster, standby)
        async with _exporting(cluster) as (export, file):
            began = time.monotonic()
            assert await asyncio.wait_for(export.wait(), WITHIN) == 0
            found.idle_export = file.stat().st_size / MIB / (time.monotonic() - began)
    return found


async def _holds(cluster: Cluster, standby: str, seconds: int) -> list[float]:
    load, holds = asyncio.create_task(_rate(cluster, seconds)), []
    while not load.done():
        reply, close = await cut(cluster, standby, [VOLUME, SECOND])
        holds.append(reply.paused)
        await ask(cluster, standby, close)
        await asyncio.wait([load], timeout=seconds / CUTS)
    await load
    return holds


@asynccontextmanager
async def _exporting(cluster: Cluster) -> AsyncIterator[tuple[asyncio.subprocess.Process, Path]]:
    """From the export's first byte on."""
    file = cluster.folder / "export"
    with file.open("wb") as output:
        command = cluster.holdfast("volume", "export", GROUP, "-")
        export = await asyncio.create_subprocess_exec(*command, stdout=output)

    async def begun() -> bool:
        assert not export.returncode, "the export has failed"
        return file.stat().st_size > 0

    try:
        await eventually(begun, "the export has begun")
        yield export, file
    finally:
        if export.returncode is None:
            export.terminate()
        await export.wait()
        file.unlink()


async def _settle(cluster: Cluster, standby: str) -> None:
    """No view is left, nothing is dirty, and the standby's copy is not cached."""

    async def closed() -> bool:
        return not list((cluster.folder / standby).glob("*.view-*"))

    await eventually(closed, "the last view has ended")
    await cluster.server.ask("checkpoint", WITHIN)
    with cluster.copies[HOSTS.index(standby)].open("rb") as copy:
        await asyncio.to_thread(os.fdatasync, copy)
        os.posix_fadvise(copy.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


async def _rate(cluster: Cluster, seconds: int) -> float:
    said = await _pgbench(cluster, "--no-vacuum", f"--client={CLIENTS}", f"--time={seconds}")
    return float(re.findall(r"^tps = (\S+)", said, re.MULTILINE)[0])


async def _pgbench(cluster: Cluster, *arguments: str) -> str:
    code, said = await cluster.server.tool("pgbench", *arguments, within=WITHIN)
    assert code == 0, said
    return said


def _say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()
