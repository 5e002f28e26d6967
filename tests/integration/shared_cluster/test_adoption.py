"""The workload outlives Holdfast (I10), and a frozen Holdfast never makes two owners."""

import asyncio
import os
import re
import signal
from functools import partial
from operator import contains
from pathlib import Path

import pytest

from holdfast.clock import monotonic, wall_time
from holdfast.local.heartbeat import POLL_INTERVAL
from holdfast.timing import PROFILES
from tests.support.cluster import HOSTS, SETTLE, RunningCluster
from tests.support.kills import assert_one_owner_at_a_time
from tests.support.waiting import gone, until

pytestmark = pytest.mark.asyncio(loop_scope="package")

SERVICES = ("monitor", "recovery", "storage_replication", "failover_decider")
WRITES = 10
TOLERANT = PROFILES["tolerant"]
STARTS = 2.0
"""Seconds until a service that has been started acts."""
LEASED = TOLERANT.ttl - TOLERANT.margin - TOLERANT.stop_before - TOLERANT.renew_every - STARTS
"""Seconds in which hands that froze just before a renewal must be started again."""


async def unmoved(cluster: RunningCluster, owner: str, epoch: int, pid: int) -> None:
    """The same process of the same start, and it is watched again."""
    await cluster.healthy()
    group = await cluster.wait_active(on=owner)
    assert group.epoch == epoch
    assert await cluster.workload() == pid
    assert not gone(pid)


@pytest.mark.parametrize("service", [*SERVICES, "nats-server"])
async def test_a_killed_service_leaves_the_workload_alone(
    cluster: RunningCluster, service: str
) -> None:
    owner, group, pid = await cluster.owner(), await cluster.group(), await cluster.workload()
    async with cluster.observed() as ledger:
        began = wall_time()
        old = cluster.send(owner, service, signal.SIGKILL)
        await cluster.restarted(owner, service, old)
        if service == "recovery":
            await adopted(cluster, owner, pid, began)
        await unmoved(cluster, owner, group.epoch, pid)
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)


async def test_all_services_stop_in_order_and_come_back(cluster: RunningCluster) -> None:
    owner, group, pid = await cluster.owner(), await cluster.group(), await cluster.workload()
    async with cluster.observed() as ledger:
        began = wall_time()
        old = {service: cluster.send(owner, service, signal.SIGTERM) for service in SERVICES}
        for service, stopped in old.items():
            await cluster.restarted(owner, service, stopped)
            for name in ("service_stopped", "service_started"):
                await cluster.seen(name, since=began, service=service, place=owner)
        await adopted(cluster, owner, pid, began)
        await unmoved(cluster, owner, group.epoch, pid)
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)


async def adopted(cluster: RunningCluster, owner: str, pid: int, since: str) -> None:
    """The new recovery service found the workload running, and said so."""
    seen = await cluster.seen(
        "resource_started", since=since, node=owner, resource="web", adopted=True
    )
    assert seen.data["instance"].startswith(f"{pid}:")


def has_cap_ipc_lock():
    effective = re.search(r"CapEff:\s+(\w+)", Path("/proc/self/status").read_text())[1]
    return bool(int(effective, 16) & 1 << 14)


@pytest.mark.slow
@pytest.mark.skipif(not has_cap_ipc_lock(), reason="locking memory needs CAP_IPC_LOCK")
async def test_services_lock_their_code_and_workloads_do_not(cluster):
    def locked(pid):
        return int(re.search(r"Locked:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())[1])

    owner = await cluster.owner()
    assert [one for one in SERVICES if not locked(cluster.pid(owner, one))] == []
    assert not locked(await cluster.workload())


@pytest.mark.slow
async def test_services_that_stand_still_are_started_again(cluster: RunningCluster) -> None:
    """Of each kind one, where no lease of a group is in danger."""
    owner, group, pid = await cluster.owner(), await cluster.group(), await cluster.workload()
    other = next(host for host in HOSTS if host != owner)
    places = {**dict.fromkeys(SERVICES, other), "notifier": "witness", "nats-server": other}
    async with cluster.observed() as ledger:
        began = wall_time()
        old = {name: cluster.send(place, name, signal.SIGSTOP) for name, place in places.items()}
        for name, place in places.items():
            await cluster.restarted(place, name, old[name])
            said = f"{place}: {name} hangs: killing it"
            await until(partial(contains, cluster.reports, said), what=said)
            if name != "nats-server":
                await cluster.seen("service_started", since=began, service=name, place=place)
        await unmoved(cluster, owner, group.epoch, pid)
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)


@pytest.mark.chaos
async def test_frozen_hands_are_back_before_their_lease_ends(cluster: RunningCluster) -> None:
    owner, group, pid = await cluster.owner(), await cluster.group(), await cluster.workload()
    async with cluster.observed() as ledger:
        began, at = wall_time(), monotonic()
        old = cluster.send(owner, "recovery", signal.SIGSTOP)
        await cluster.restarted(owner, "recovery", old)
        back = monotonic() - at
        if back < LEASED:
            await adopted(cluster, owner, pid, began)
            await unmoved(cluster, owner, group.epoch, pid)
        else:  # a busy machine: what they stopped was started again, and that was all
            await cluster.healthy()
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)
    assert back > TOLERANT.frozen_after - POLL_INTERVAL, "counted from its last heartbeat"
    assert_one_owner_at_a_time(cluster)


@pytest.mark.chaos
async def test_frozen_hands_are_fenced_once_their_lease_is_over(cluster: RunningCluster) -> None:
    owner, before = await cluster.owner(), (await cluster.group()).epoch
    other = next(host for host in HOSTS if host != owner)
    pid = await cluster.workload()
    async with cluster.observed() as ledger:
        began = wall_time()
        os.kill(int(cluster.local.place(owner).last_boot()["session"]), signal.SIGSTOP)  # no help
        cluster.send(owner, "recovery", signal.SIGSTOP)
        await cluster.seen(
            "fence_finished", since=began, node=owner, action="off", outcome="off", timeout=60
        )
        assert gone(pid)
        group = await cluster.wait_active(on=other)
        assert group.epoch == before + 1
        revoked = await cluster.seen("lease_revoked", since=began, node=owner)
        started = await cluster.seen("resource_started", since=began, node=other, resource="web")
        assert revoked.envelope.time < started.envelope.time, "first the proof, then the start"
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)
        await cluster.local.place(owner).start()
        await cluster.healthy()
    await cluster.audit()
    assert_one_owner_at_a_time(cluster)
