"""A witness behind 40 ms with jitter and 1 % loss, in a cluster with TLS and a replicated volume.

FAR_MINUTES is how long nothing may happen, and FAR_FAILOVERS the number of power cuts with and
without the link. Times, memory and traffic are printed (`-s`), not judged.
"""

import asyncio
import os
import statistics
import sys
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import nullcontext
from pathlib import Path

import pytest
import pytest_asyncio

from holdfast.clock import monotonic, wall_time
from tests.support.cluster import HOSTS
from tests.support.follower import Seen, event
from tests.support.volume_cluster import on_a_volume
from tests.system.network import far_link
from tests.system.network.cluster import WITNESS
from tests.system.network.running import lab_cluster
from tests.system.network.scenario import OUTCOMES, scenario
from tests.system.network.volume import REPLICATION, NetworkVolumeCluster

SECONDS = 60 * float(os.environ.get("FAR_MINUTES", "0.5"))
FAILOVERS = int(os.environ.get("FAR_FAILOVERS", "1"))
pytestmark = [
    pytest.mark.network,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(300 + SECONDS + 240 * FAILOVERS),
]
ALONE = max(SECONDS / 20, 15.0)
"""Seconds without the standby: more than two leases."""
ECHOES = 100
MIB = 2**20
HARM = event(
    "node_suspected",
    "lease_lost",
    "lease_revoked",
    "leader_lost",
    "decision_made",
    "fence_started",
    "resource_stopped",
    "volume_member_lost",
    "service_started",
)


class OneNetwork(NetworkVolumeCluster):
    """The witness has no second path, which would go round the link."""

    def edited(self, text: str) -> str:
        """With the volume on `lan`."""
        return on_a_volume(text, self.folder, (REPLICATION, REPLICATION))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[OneNetwork]:
    """Hosts with a fence device each, at the standard profile."""
    async with lab_cluster(tmp_path_factory, fencing="device", kind=OneNetwork) as made:
        assert isinstance(made, OneNetwork)
        yield made


def record(text: str) -> None:
    sys.stdout.write(f"\n{text} (load {os.getloadavg()[1]:.1f})\n")
    sys.stdout.flush()


def memory(pids: Iterable[int]) -> int:
    """Return the bytes that these processes would occupy on a machine of their own.

    Private memory counts in full, and each mapped part of a file once. The proportional set size
    would share those parts with the hosts, which run on the same kernel here.
    """
    private, files = 0, Counter[tuple[str, ...]]()
    for pid in pids:
        for line in Path(f"/proc/{pid}/smaps").read_text().splitlines():
            words = line.split()
            if not words[0].endswith(":"):
                part = tuple(words[2:5])
            elif words[0] == "Rss:":
                resident = int(words[1])
            elif words[0] == "Anonymous:":
                private += int(words[1])
                files[part] = max(files[part], resident - int(words[1]))
    return 1024 * (private + files.total())


async def watch(cluster: OneNetwork, seconds: float, what: str) -> list[Seen]:
    """Let the time pass, record what the witness used, and return the events."""
    began, start = wall_time(), monotonic()
    pids = [service.pid for service in cluster.local.place(WITNESS).services().values()]
    before, used = far_link.traffic(cluster.lab, WITNESS), [memory(pids)]
    while (left := start + seconds - monotonic()) > 0:
        await asyncio.sleep(min(left, 10.0))
        used.append(memory(pids))
    after, lasted = far_link.traffic(cluster.lab, WITNESS), monotonic() - start
    received, sent = ((new - old) / lasted / 1000 for old, new in zip(before, after, strict=True))
    events = cluster.follower.since(began)
    said = Counter(f"{seen.name} {seen.data.get('probe', '')}".strip() for seen in events)
    record(
        f"{what}, {lasted:.0f} s: the witness received {received:.1f} and sent {sent:.1f} kB/s, "
        f"and used {used[0] / MIB:.0f} MiB at first, {used[-1] / MIB:.0f} at last and "
        f"{max(used) / MIB:.0f} at most; events: {dict(said)}"
    )
    return events


async def test_nothing_stops_or_moves(cluster: OneNetwork) -> None:
    await cluster.in_sync()
    await cluster.lead_from(HOSTS[0])
    ledger = await cluster.workload()
    with far_link.far_away(cluster.lab, WITNESS, cluster.folder):
        times = await asyncio.to_thread(
            far_link.round_trips, cluster.lab, HOSTS[0], WITNESS, ECHOES
        )
        record(
            f"{len(times)} of {ECHOES} echoes returned, in {1000 * min(times):.0f} to "
            f"{1000 * max(times):.0f} ms, median {1000 * statistics.median(times):.0f}"
        )
        assert statistics.median(times) > 1.5 * far_link.ONE_WAY, "the link is not in the path"
        events = await watch(cluster, SECONDS / 2, "a host leads")
        await cluster.lead_from(WITNESS)
        events += await watch(cluster, SECONDS / 2, "the witness leads")
        assert not any(map(HARM, events)), "\n".join(map(str, events))
        assert await cluster.workload() == ledger
        assert not (await cluster.status_where(bool, "a leader")).silent_voters


async def test_an_owner_keeps_its_lease_by_the_far_vote_alone(cluster: OneNetwork) -> None:
    await cluster.restore()
    owner = await cluster.owner()
    standby = next(host for host in HOSTS if host != owner)
    await cluster.lead_from(owner)
    ledger = await cluster.workload()
    with far_link.far_away(cluster.lab, WITNESS, cluster.folder):
        began = await cluster.kill_host(standby)
        await cluster.seen("node_suspected", since=began, node=standby)
        await cluster.seen("volume_set_changed", since=began, member=standby)
        await asyncio.sleep(ALONE)
        assert await cluster.workload() == ledger
        lost = event("lease_lost", "leader_lost", "resource_stopped")
        assert not [str(seen) for seen in cluster.follower.since(began) if lost(seen)]
        await cluster.restore()
        await cluster.in_sync()


async def power_cut(cluster: OneNetwork, leader: str, *, far: bool) -> float:
    """Cut the owner's power, and return the client's longest wait. `leader` is a role."""
    await cluster.restore()
    await cluster.in_sync()
    owner = await cluster.owner()
    standby = next(host for host in HOSTS if host != owner)
    await cluster.lead_from({"owner": owner, "standby": standby}.get(leader, WITNESS))
    name = f"power cut, the {leader} leads, the witness is {'far' if far else 'near'}"
    with far_link.far_away(cluster.lab, WITNESS, cluster.folder) if far else nullcontext():
        async with scenario(cluster, name, expect=1) as scene:
            cluster.lab.isolate(owner)  # a host without power closes no connection
            await cluster.kill_host(owner)
            await scene.moved()
    return OUTCOMES[-1].longest_outage


async def test_a_lost_host_is_replaced(cluster: OneNetwork) -> None:
    for number in range(FAILOVERS):
        leader = ("owner", WITNESS, "standby")[number % 3]
        near, far = [await power_cut(cluster, leader, far=far) for far in (False, True)]
        record(f"power cut, the {leader} leads: {near:.2f} s near, {far:.2f} s far")
