"""The host that is lost runs the group on a volume, and leads the deciders and the streams."""

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from holdfast.bus.bus import BusError
from holdfast.bus.streams import OWNERSHIP_STREAM, VOLUMES_STREAM, move_stream_leaders
from holdfast.bus.subjects import EVENT_STREAM
from tests.support.buses import led
from tests.support.cluster import HOSTS, eventually
from tests.support.cluster_fixture import running
from tests.support.volume_cluster import VolumeCluster

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(600)]
ROUNDS = 5
"""A stall of the deciders can make a suspicion overtake what is prepared for it."""


async def _lose_the_owner(cluster: VolumeCluster) -> bool:
    """Whether both the fence device's answer and the election were asked for early."""
    await cluster.in_sync()
    lost = await cluster.owner()
    survivor = next(host for host in HOSTS if host != lost)
    await cluster.lead_from(lost)

    async def leads_streams() -> bool:
        with suppress(BusError):
            await move_stream_leaders(cluster.operator, {survivor, "witness"})
        names = (OWNERSHIP_STREAM, VOLUMES_STREAM, EVENT_STREAM)
        return {(await led(cluster.operator, one))["cluster"]["leader"] for one in names} == {lost}

    await eventually(leads_streams, f"{lost} leads the streams")
    async with cluster.observed() as ledger:
        assert await asyncio.to_thread(ledger.wait_acknowledged, 20, 60)
        began = await cluster.kill_host(lost)
        answer = await cluster.seen("fence_finished", since=began, outcome="off")
        await cluster.wait_active(on=survivor)
        assert await asyncio.to_thread(ledger.wait_acknowledged, 20, 60)
    await cluster.local.place(lost).start()
    await cluster.healthy()
    logs = "".join(log.read_text() for log in cluster.local.run_dir.rglob("failover_decider.log"))
    called = f"{lost} is silent: calling an election" in logs
    return called and "after two missed pulses" in answer.data["detail"]


async def test_the_takeover_is_prepared_and_loses_nothing(tmp_path: Path) -> None:
    cluster = VolumeCluster(tmp_path)
    async with running(cluster):
        for _ in range(ROUNDS):
            if await _lose_the_owner(cluster):
                break
        else:
            pytest.fail("nothing was prepared after two missed pulses")
        await cluster.audit()
