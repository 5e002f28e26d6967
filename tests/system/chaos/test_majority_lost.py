"""nats-servers are lost: most of them move nothing; all of them, and the owner ends its group."""

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from holdfast.client.connection import Which
from holdfast.client.findings import degradations
from holdfast.clock import monotonic, wall_time
from holdfast.console.commands import maintenance
from holdfast.ledger.client import ExchangeError, exchange
from holdfast.timing import PROFILES
from holdfast.wire import StatusReply
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import STANDARD
from tests.support.follower import event
from tests.support.kills import assert_one_owner_at_a_time
from tests.support.waiting import gone, until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(180),
    pytest.mark.chaos,
    STANDARD,
]
TTL = PROFILES["standard"].ttl


@contextmanager
def held_down(cluster: RunningCluster, place: str) -> Iterator[None]:
    """The place's nats-server is killed and its frozen supervisor cannot start it again."""
    supervisor = int(cluster.local.place(place).last_boot()["session"])
    os.kill(supervisor, signal.SIGSTOP)
    try:
        cluster.send(place, "nats-server", signal.SIGKILL)
        yield
    finally:
        os.kill(supervisor, signal.SIGCONT)


def answers(url: str) -> bool:
    """Whether a ledger answers there at all."""
    try:
        exchange(url, "GET", "/healthz", timeout=0.5)
    except ExchangeError:
        return False
    return True


async def test_voters_that_still_hear_each_other_keep_the_group_where_it_is(
    cluster: RunningCluster,
) -> None:
    """JetStream has no majority, so nothing could start; the server that is left carries votes."""
    owner, before = await cluster.owner(), (await cluster.group()).epoch
    pid = await cluster.workload()
    began = wall_time()
    async with cluster.observed() as ledger:
        with ExitStack() as down:
            for place in [place for place in cluster.local.places if place != owner]:
                down.enter_context(held_down(cluster, place))
            deadline = monotonic() + 2 * TTL
            while monotonic() < deadline:
                assert await asyncio.to_thread(ledger.wait_acknowledged, 1, 5)
            assert not gone(pid)
        await cluster.healthy()
    assert (await cluster.group()).epoch == before
    assert await cluster.owner() == owner
    assert await cluster.workload() == pid
    assert not [seen for seen in cluster.follower.since(began) if event("lease_lost")(seen)]


async def test_while_the_network_is_worked_on_the_group_runs_on_without_any_server(
    cluster: RunningCluster,
) -> None:
    owner, before = await cluster.owner(), (await cluster.group()).epoch
    pid, which = await cluster.workload(), Which(state=cluster.local.state)
    assert await maintenance.on(lasts="5m", reason="a switch", network=True, which=which) == 0
    status = await cluster.status()
    assert status is not None
    assert min(node.lease_lasts for node in status.nodes) > 250.0
    async with cluster.observed():
        with ExitStack() as down:
            for place in cluster.local.places:
                down.enter_context(held_down(cluster, place))
            deadline = monotonic() + 3 * TTL
            while monotonic() < deadline:
                assert await asyncio.to_thread(answers, cluster.url)
                assert not gone(pid)
        await cluster.wait_active()
        assert await maintenance.off(network=True, which=which) == 0
        await cluster.healthy()

        def as_ever(status: StatusReply) -> bool:
            return all(0 < node.lease_lasts <= TTL for node in status.nodes)

        assert await cluster.status_where(as_ever, what="leases last a ttl again")
    assert await cluster.owner() == owner
    assert (await cluster.workload(), (await cluster.group()).epoch) == (pid, before)


async def test_without_a_majority_of_voters_the_group_ends_before_its_lease(
    cluster: RunningCluster,
) -> None:
    owner, before = await cluster.owner(), (await cluster.group()).epoch
    pid = await cluster.workload()
    async with cluster.observed():
        began = wall_time()
        with ExitStack() as down:
            for place in cluster.local.places:
                down.enter_context(held_down(cluster, place))
            # Nothing can be granted from here on, so the last promise ends within a ttl.
            lost_at = monotonic()
            await until(lambda: gone(pid), within=2 * TTL, what="the ledger is stopped")
            assert monotonic() - lost_at < TTL
            # Long enough for anybody who thought the lease was free to start it.
            deadline = monotonic() + 2 * TTL
            while monotonic() < deadline:
                assert not await asyncio.to_thread(answers, cluster.url), "it runs nowhere"
        group = await cluster.wait_active()
        assert group.epoch > before
        await cluster.healthy()
    lost = await cluster.seen("lease_lost", since=began, node=owner)
    stopped = await cluster.seen("group_stopped", since=began, node=owner, epoch=before)
    assert lost.envelope.time <= stopped.envelope.time
    for seen in cluster.follower.since(began):
        if event("resource_started", resource="web")(seen):
            assert seen.envelope.time > stopped.envelope.time
    await cluster.audit()
    assert_one_owner_at_a_time(cluster)


async def test_a_voter_without_its_nats_server_is_not_healthy(cluster: RunningCluster) -> None:
    owner, began = await cluster.owner(), wall_time()
    place = max(one for one in cluster.local.places if one != owner)
    with held_down(cluster, place):
        await cluster.seen("health_signal", since=began, probe="bus-store", state="failed")
        status = await cluster.status_where(lambda now: place in now.notices, "it is named")
        assert f"nats-server of {place}" in " ".join(degradations(status))
    await cluster.seen("health_signal", since=began, probe="bus-store", state="ok")
    await cluster.healthy()


async def test_a_lease_that_ends_while_recovery_is_away_is_the_cause(
    cluster: RunningCluster,
) -> None:
    """As when everything stalls, and systemd's watchdog then restarts recovery."""
    owner, began = await cluster.owner(), wall_time()
    with ExitStack() as stalled:
        for place in cluster.local.places:
            cluster.send(place, "failover_decider", signal.SIGSTOP)
            stalled.callback(cluster.send, place, "failover_decider", signal.SIGCONT)
        cluster.send(owner, "recovery", signal.SIGSTOP)
        await asyncio.sleep(TTL)
        cluster.send(owner, "recovery", signal.SIGKILL)
        lost = await cluster.seen("lease_lost", since=began, node=owner)
    cause = await cluster.seen("cause_diagnosed", since=began, node=owner)
    assert (cause.data["cause"], "lease ran out" in cause.data["reason"]) == ("host_lost", True)
    moved = await cluster.seen("move_completed", since=began)
    assert moved.envelope.correlationid == lost.envelope.correlationid
    assert not list(filter(event("recovery_started"), cluster.follower.since(began)))
    await cluster.healthy()
    await cluster.audit()
