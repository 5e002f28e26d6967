"""An address on a real network of two machines: taken, kept, announced, and left."""

import asyncio
import ctypes
import fcntl
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

import pytest
from pyroute2 import AsyncIPRoute

from holdfast.events.fields import Health
from holdfast.kinds.address import network
from holdfast.kinds.address.kind import AddressKind, obstacle
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.address.watch import make
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Trial, Unable
from holdfast.local import netlink
from holdfast.local.netlink import Address, Link
from holdfast.local.stopping import end
from holdfast.recovery.shell.signals import Reconnections
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer
from tests.support.network_namespace import neighbours, present
from tests.support.recovery_host import PATIENCE, host
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network of its own"),
]

SERVICE = "10.77.0.10"
SIOCETHTOOL, ETHTOOL_SGSO = 0x8946, 0x24


@pytest.fixture
def other() -> Iterator[str]:
    with neighbours(["10.77.0.1/24", "fd77::1/64"], ["10.77.0.2/24", "fd77::2/64"]) as namespace:
        yield namespace


def action(verb: str = "start", known: ResourceState | None = None) -> RunAction:
    known = known or ResourceState(state="running", instance="epoch:1.1", starts=1)
    return RunAction(1, verb, "web", "address", 1, known, 5.0, "incident", "cause")


def kind(address: str = SERVICE, interface: str | None = None) -> AddressKind:
    return AddressKind(AddressResource(address=address, interface=interface))


def remove(address: str) -> None:
    network.remove(present(address)[0])


async def test_it_is_put_where_its_network_is_and_taken_away_again(other: str) -> None:
    service = kind()
    await service.start(action())
    (held,) = present(SERVICE)
    assert str(held.address) == f"{SERVICE}/24"
    assert service.alive(ResourceState(instance="epoch:1.1"))
    await service.start(action())  # once more changes nothing
    assert len(present(SERVICE)) == 1
    assert (await service.stop(action("stop"))).found
    assert present(SERVICE) == []
    assert not (await service.stop(action("stop"))).found


async def test_an_ipv6_address_can_be_used_when_it_is_started(other: str) -> None:
    service = kind("fd77::10")
    await service.start(action())
    with socket.socket(socket.AF_INET6) as listener:
        listener.bind(("fd77::10", 0))  # refused while the kernel still looks for duplicates
    await service.stop(action("stop"))


@pytest.mark.parametrize("taken", ["10.77.0.2", "fd77::2"])
async def test_an_address_that_another_machine_has_is_not_taken(other: str, taken: str) -> None:
    with pytest.raises(ActionFailed, match=f"{taken} is in use on lan0, by"):
        await kind(taken).start(action())
    assert present(taken) == []


async def test_it_must_be_free_only_while_its_group_runs_nowhere(other):
    free, taken = AddressResource(address=SERVICE), AddressResource(address="10.77.0.2")
    assert "is not free, the machine with" in await obstacle(taken, Trial("alpha", True, True))
    assert await obstacle(taken, Trial("alpha", False, True)) == ""
    assert await obstacle(free, Trial("alpha", True, True)) == ""


async def test_what_somebody_removes_is_put_back_at_once(other: str) -> None:
    service = kind()
    await service.start(action())
    remove(SERVICE)
    await until(lambda: bool(present(SERVICE)))
    await service.stop(action("stop"))


async def test_recovery_that_was_restarted_keeps_it_too(other: str) -> None:
    first, second = kind(), kind()
    await first.start(action())
    await first._let_go()  # what is left of it when its process is killed
    second.hold(ResourceState(state="running", instance="epoch:1.1"))
    remove(SERVICE)
    await until(lambda: bool(present(SERVICE)))
    await second.stop(action("stop"))


async def test_with_the_lease_it_goes_and_stays_away(other: str) -> None:
    service = kind()
    await service.start(action())
    await asyncio.to_thread(service.sever)
    assert present(SERVICE) == []
    await service.stop(action("stop"))


@pytest.mark.parametrize("when", ["it starts", "a lost place returns"])
async def test_the_neighbours_learn_where_it_is_now(other, when, monkeypatch) -> None:
    """The other machine has talked to it elsewhere: an old entry in its table."""
    monkeypatch.setattr("holdfast.kinds.address.maintainer.ANNOUNCE_AT", (600.0,))
    service = kind()
    returns = Reconnections(1.5, service.announce)
    returns.voted("witness", 10.0)
    async with AsyncIPRoute(netns=other) as there:
        if when != "it starts":
            await service.start(action())
            await until(lambda: service.kept is not None)
        (lan,) = await there.link_lookup(ifname="lan0")
        await there.neigh("replace", dst=SERVICE, ifindex=lan, lladdr="02:00:00:00:00:99", state=4)
        if when == "it starts":
            await service.start(action())
        else:
            returns.voted("witness", 12.0)
        mine = next(link.mac for link in netlink.links() if link.name == "lan0")
        known = ""
        async with asyncio.timeout(5):
            while known != mine.hex(":"):
                async for one in await there.get_neighbours(family=socket.AF_INET):
                    known = one.get("lladdr") if one.get("dst") == SERVICE else known
        await service.stop(action("stop"))


async def test_a_node_that_cannot_have_it_says_what_to_do(other: str) -> None:
    with pytest.raises(Unable, match=r"no interface .* network of 192\.0\.2\.9.*`interface`"):
        await kind("192.0.2.9").start(action())
    with pytest.raises(Unable, match=r"no interface lan7 .*there are lo, lan0"):
        await kind(SERVICE, "lan7").start(action())


async def test_whatever_the_kernel_tells_of_a_link_is_understood(other: str) -> None:
    with network.changes() as news:
        switch_offload("lan0", on=False)
        while isinstance(told := await news.next(timeout=5), Address):
            pass  # the link-local address has become usable meanwhile
        assert isinstance(told, Link)
        assert told.name == "lan0"


def switch_offload(name: str, *, on: bool) -> None:
    """As ethtool -K does; the kernel tells this with an event of its own."""
    value = struct.pack("II", ETHTOOL_SGSO, on)
    buffer = ctypes.create_string_buffer(value, len(value))
    request = struct.pack("16sP16x", name.encode(), ctypes.addressof(buffer))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, SIOCETHTOOL, request)


async def test_it_has_failed_when_it_stays_away_or_its_link_is_down(other: str) -> None:
    service = kind()
    await service.start(action())
    seen = list[Health]()
    watcher = make(AddressResource(address=SERVICE), ResourceState())
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    await until(lambda: bool(seen))
    assert set(seen) == {Health.OK}
    async with AsyncIPRoute(netns=other) as there:
        (lan,) = await there.link_lookup(ifname="lan0")
        await there.link("set", index=lan, state="down")
    await until(lambda: seen[-1] is Health.FAILED)
    await end(watching)
    await service.stop(action("stop"))


GROUP = f"""
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.address]
kind = "address"
address = "{SERVICE}/24"
"""


async def test_recovery_takes_it_keeps_it_over_a_restart_and_loses_it_with_the_lease(
    other: str, nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    bus = await make_bus([nats_server])
    async with host(bus, nats_server, tmp_path, GROUP, profile="tolerant") as alpha:
        assert (await alpha.done("start", 1, "a")).error == ""
        assert present(SERVICE)
        alpha.kill()
        assert present(SERVICE), "it outlives recovery"
        alpha.start()
        await alpha.group("active")
        remove(SERVICE)
        await until(lambda: bool(present(SERVICE)), what="the new recovery keeps it")
        alpha.voters.silent = set(alpha.voters.states)
        await until(lambda: not present(SERVICE), within=2 * PATIENCE)
