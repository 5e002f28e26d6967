"""The probes `copy` and `kept-data`: what a running data path cannot see of its own files."""

import asyncio
import os
import stat
from pathlib import Path

from holdfast.events import Health
from holdfast.local import disk_reserve, ticks
from holdfast.local.threads import SharedCall
from holdfast.local.writable import unwritable
from holdfast.probes import ProbeName
from holdfast.storage_replication.core.signals import Observation
from holdfast.storage_replication.disk.undo import KEPT
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.local_copy import INSTANCE, SUPERBLOCK, LocalCopy

EVERY = 10.0


def risk(copy: LocalCopy) -> str:
    """Why the copy would not last through a promotion, a restart or more writes; else empty."""
    data = Path(copy.config.members[copy.node].path)
    for path in (data, copy.folder / SUPERBLOCK, copy.folder / INSTANCE):
        if not path.exists():
            return (
                f"{path} is gone on {copy.node}: with the group on another node, run `holdfast "
                f"replace {copy.node}`"
            )
    if problem := unwritable(copy.folder):
        return f"on {copy.node}, {problem}"
    found = data.stat()
    holes = found.st_size - found.st_blocks * 512 if stat.S_ISREG(found.st_mode) else 0
    shares = found.st_dev == copy.folder.stat().st_dev
    if holes > 0 and (lacking := holes - disk_reserve.room(data, float(shares))) > 0:
        return (
            f"the disk of {data} on {copy.node} has no room for the whole volume, so that copy "
            f"fails when the volume fills: free {-(-lacking // 2**20)} MiB there, or enlarge it"
        )
    return ""


def kept(copy: LocalCopy) -> str:
    """Which files hold what resyncs could not explain; empty: none."""
    names = sorted(name for name in os.listdir(copy.folder) if name.startswith(KEPT))
    if not names:
        return ""
    return (
        f"a resync has replaced data that only the copy on {copy.node} had, and has kept it in "
        f"{copy.folder}/{', '.join(names[:5])}: "
        "delete that unless you need it (`holdfast manual volumes`)"
    )


async def run(agent: Agent) -> None:
    """Until cancelled. While no data path runs, the pulse says why, and the last result stands."""
    look = SharedCall(lambda: (risk(agent.copy), kept(agent.copy)))
    probes = {ProbeName.COPY: "its files are in order", ProbeName.KEPT_DATA: "nothing is kept"}
    while True:
        await asyncio.sleep(ticks.until(EVERY))
        record, problems = agent.record, ("", "")
        if record is not None and agent.copy.node in record.members:
            if agent.supervisor.state is None:
                continue
            try:
                problems = await look(EVERY)
            except OSError:  # the data path reports a disk that hangs or fails
                continue
        for (probe, well), problem in zip(probes.items(), problems, strict=True):
            epoch = record.epoch if record else 0
            seen = Observation(agent.volume, epoch, probe, Health.DEGRADED, well=well)
            agent.reports.observe(seen, problem)
