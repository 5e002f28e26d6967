"""Rehearsals on a whole cluster: one that is held at a step, and what one may leave behind."""

import asyncio
import contextlib
import os
from pathlib import Path

import msgspec

from holdfast.console.rehearsing import rehearse
from holdfast.local import cgroup
from holdfast.local.rehearsing import FOLDER, SLICE
from holdfast.recovery.shell.rehearsals.record import Record
from tests.support.cluster import GROUP, HOSTS
from tests.support.waiting import until

CAN_REHEARSE = os.geteuid() == 0 and cgroup.top() is not None
NEEDS = "needs root and cgroup v2"
RUN_STEP = "run the command"


async def standby(cluster):
    owner = await cluster.owner()
    return next(host for host in HOSTS if host != owner)


async def reaching(cluster, node, step, run="sleep 600"):
    """The task of a rehearsal, as soon as a step whose name has `step` in it begins."""
    reached = asyncio.Event()
    task = asyncio.create_task(
        rehearse(cluster.operator, GROUP, node, run, lambda name: step in name and reached.set())
    )
    await until(lambda: reached.is_set() or task.done(), within=120, what=f"the step {step}")
    assert reached.is_set(), task.result()
    return task


def leftovers(cluster, node):
    """Whatever of the node's rehearsals is on this machine, on which others may rehearse too."""
    ids = {
        seen.envelope.id
        for seen in cluster.follower.seen
        if seen.name == "rehearsal_started" and seen.data["node"] == node
    }
    state = cluster.local.run_dir / node / "recovery"
    names = [*FOLDER.glob("*"), *state.glob("rehearsal/*"), *cgroup.top().glob(f"{SLICE}*")]
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            names.append(f"{process}: {(process / 'cmdline').read_bytes()[:300]}")
    names += Path("/proc/self/mountinfo").read_text().splitlines()
    found = [str(name) for name in names if any(one[-12:] in str(name) for one in ids)]
    found += map(str, cluster.folder.glob(f"{node}*.view-*"))
    if pending := Record(state).content.pending:
        found.append(msgspec.json.encode(pending).decode())
    return found


async def nothing_left(cluster, node):
    try:
        await until(lambda: not leftovers(cluster, node), what="the rehearsal is removed")
    except AssertionError, TimeoutError:
        raise AssertionError(f"left behind: {leftovers(cluster, node)}") from None
