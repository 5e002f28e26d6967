"""One closed port on one network: the owner runs on, and `status` names the port."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator

import pytest
import pytest_asyncio

from holdfast.config.examination import RESCUE_PORT
from holdfast.config.model import Bus
from holdfast.timing import PROFILES
from tests.support.cluster import eventually
from tests.support.follower import event
from tests.support.lab import LAN, Lab
from tests.support.volume_cluster import on_a_volume
from tests.system.network.cluster import PLACES, WITNESS
from tests.system.network.running import lab_cluster
from tests.system.network.scenario import SETTLE, WRITES, scenario
from tests.system.network.volume import REPLICATION, NetworkVolumeCluster

pytestmark = [
    pytest.mark.network,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(300),
]
PAST_TTL = 2 * PROFILES["standard"].ttl
CLIENTS, ROUTES = Bus().client_port, Bus().route_port
NAMED_WITHIN = 75.0


class OneNetwork(NetworkVolumeCluster):
    """The volume is replicated over the only network."""

    def edited(self, text: str) -> str:
        return on_a_volume(text, self.folder, (REPLICATION, REPLICATION))

    async def said(self) -> str:
        """What `holdfast status` prints, on one line."""
        return " ".join((await self.command("status"))[1].split())

    async def whole(self) -> None:
        """Wait until no finding of an earlier test is left, and each service is at home."""

        async def healthy() -> bool:
            return (await self.command("status"))[0] == 0

        await self.restore()
        await eventually(healthy, "the status is healthy", timeout=SETTLE)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[OneNetwork]:
    async with lab_cluster(tmp_path_factory, fencing="device", kind=OneNetwork) as made:
        assert isinstance(made, OneNetwork)
        yield made


@contextlib.contextmanager
def closed(lab: Lab, port: int, way: str, owner: str, other: str) -> Iterator[None]:
    inwards, outwards = (f"{side} {LAN} tcp dport {port}" for side in ("iifname", "oifname"))
    peer = lab.address(other)
    walls = {
        "into the owner": [(owner, inwards, "")],
        "into the owner and its loopback": [(owner, f"iifname != out tcp dport {port}", "")],
        "out of the owner": [(owner, "", outwards)],
        "both ways at the owner": [(owner, inwards, outwards)],
        "both ways at the leader": [(other, inwards, outwards)],
        "between owner and leader": [
            (owner, f"ip saddr {peer} {inwards}", f"ip daddr {peer} {outwards}")
        ],
        "everywhere": [(place, inwards, "") for place in PLACES],
    }
    with contextlib.ExitStack() as stack:
        for place, incoming, outgoing in walls[way]:
            stack.enter_context(lab.firewall(place, incoming=incoming, outgoing=outgoing))
        yield


@pytest.mark.parametrize(
    ("port", "way", "named"),
    [
        # `status` takes most of a minute, so it is awaited only where it has a different job.
        (ROUTES, "both ways at the owner", True),
        (ROUTES, "into the owner", False),
        (ROUTES, "out of the owner", False),
        (ROUTES, "both ways at the leader", False),
        (ROUTES, "between owner and leader", True),
        (ROUTES, "everywhere", True),
        (CLIENTS, "into the owner", False),
        (CLIENTS, "into the owner and its loopback", True),
        (CLIENTS, "out of the owner", False),
        (CLIENTS, "everywhere", False),
        (REPLICATION, "into the owner", False),
        (REPLICATION, "out of the owner", False),
        (REPLICATION, "everywhere", True),
        (RESCUE_PORT, "into the owner", False),
        (RESCUE_PORT, "out of the owner", True),
    ],
)
async def test_a_closed_port_leaves_the_owner_alone(
    cluster: OneNetwork, port: int, way: str, named: bool
) -> None:
    await cluster.whole()
    await cluster.lead_from(next(iter({*PLACES} - {WITNESS, await cluster.owner()})))

    async def names_it() -> bool:
        return f"at TCP port {port} " in await cluster.said()

    async with scenario(cluster, f"port {port} closed {way}", expect=0) as scene:
        with closed(cluster.lab, port, way, scene.owner, scene.other):
            await scene.last(PAST_TTL)
            assert await asyncio.to_thread(scene.client.wait_acknowledged, WRITES, SETTLE)
            if named:
                await eventually(names_it, "the status names the port", timeout=NAMED_WITHIN)
    harm = event("lease_lost", "lease_revoked", "decision_made")
    assert not [str(seen) for seen in cluster.follower.since(scene.began) if harm(seen)]


async def test_a_host_without_routes_still_takes_orders(cluster: OneNetwork) -> None:
    await cluster.whole()

    async def names_it() -> bool:
        return "exchanges no messages with" in await cluster.said()

    async with scenario(cluster, "switchover from a host without routes", expect=1) as scene:
        with closed(cluster.lab, ROUTES, "both ways at the owner", scene.owner, scene.other):
            await eventually(names_it, "the status names the server", timeout=NAMED_WITHIN)
            code, said = await cluster.command("switchover", "ledger", "--to", scene.other)
            assert code == 0, said
            await scene.moved()
    assert not list(filter(event("lease_revoked"), cluster.follower.since(scene.began)))
