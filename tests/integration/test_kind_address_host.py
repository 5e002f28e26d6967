"""A service address beside the host's own, while the host's network changes."""

import asyncio
import json
import os
import socket
from ipaddress import ip_interface
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.address import maintainer, neighbours, watch
from holdfast.kinds.address.kind import AddressKind, missing
from holdfast.kinds.address.network import remove_now, where
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Unable
from holdfast.local import netlink
from holdfast.local.stopping import end
from tests.support.network_namespace import neighbours as machines
from tests.support.network_namespace import present
from tests.support.waiting import until
from tests.system.volumes.tools import need, run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network of its own"),
]

RUNNING = ResourceState(state="running", instance="epoch:1.1", token="t", starts=1)
ACTION = RunAction(1, "start", "web", "address", 1, RUNNING, 5.0, "incident", "cause")
OWN, SERVICE = "10.77.0.1/24", "10.77.0.10/24"
BOTH = pytest.mark.parametrize(("own", "service"), [(OWN, SERVICE), ("fd77::1/64", "fd77::10/64")])


@pytest.fixture(autouse=True)
def other(monkeypatch):
    need("ip")
    monkeypatch.setattr(maintainer, "TRY_AGAIN", 0.05)
    monkeypatch.setattr(neighbours, "ASK_AT", (0.0, 0.02))
    with machines([OWN, "fd77::1/64"], ["10.77.0.2/24", "fd77::2/64"]) as namespace:
        for scope in ("all", "default", "lan0"):
            promote(scope, "0")
        yield namespace


@pytest.fixture
def former(other):
    """A third machine."""
    ip(f"netns add {other}-former")
    yield f"{other}-former"
    ip(f"netns delete {other}-former")


def promote(scope, value):
    Path(f"/proc/sys/net/ipv4/conf/{scope}/promote_secondaries").write_text(value)


def ip(*commands):
    for command in commands:
        run("ip", *command.split())


def add(address, link="lan0"):
    ip(f"address add {address} dev {link}{' nodad' if ':' in address else ''}")


def source(service):
    """From which address the host calls the neighbour of a service address."""
    family, to = (socket.AF_INET6, "fd77::2") if ":" in service else (socket.AF_INET, "10.77.0.2")
    with socket.socket(family, socket.SOCK_DGRAM) as caller:
        caller.connect((to, 9))
        return ip_interface(caller.getsockname()[0]).ip


def kind(address=SERVICE, *more, interface=None):
    return AddressKind(AddressResource(address=address, interface=interface), *more)


async def looked(monkeypatch):
    """Until the maintainer has made a whole round that began after this call."""
    rounds, mend = [], maintainer.Maintainer._mend

    def counted(self):
        rounds.append(mend(self))
        return rounds[-1]

    with monkeypatch.context() as patch:
        patch.setattr(maintainer.Maintainer, "_mend", counted)
        await until(lambda: bool(rounds))


@BOTH
@pytest.mark.parametrize("how", ["address flush dev lan0", "link delete lan0"])
async def test_it_returns_after_the_hosts_own_address(own, service, how, monkeypatch):
    it = kind(service, interface="lan0")
    await it.start(ACTION)
    ip(how)
    if "delete" in how:
        ip("link add lan0 type veth peer name far", "link set far up", "link set lan0 up")
    await looked(monkeypatch)
    assert not where(service)
    add(own)
    await until(lambda: bool(present(service)))
    assert source(service) == ip_interface(own).ip
    await it.stop(ACTION)
    assert source(service) == ip_interface(own).ip
    assert not where(service)


@BOTH
async def test_it_does_not_stand_in_for_the_hosts_own_address(own, service):
    promote("lan0", "1")
    it = kind(service)
    await it.start(ACTION)
    ip(f"address delete {own} dev lan0")
    await until(lambda: not where(service))
    ip("link add br0 type veth peer name far", "link set far up", "link set br0 up")
    add(own, "br0")
    await until(lambda: [one.link for one in present(service)] == [socket.if_nametoindex("br0")])
    await it.stop(ACTION)


@pytest.mark.parametrize("service", ["10.77.0.10/25", "10.77.0.10/32", "fd77::10/96"])
async def test_a_longer_prefix_does_not_make_it_the_source(service):
    before, it = source(service), kind(service)
    await it.start(ACTION)
    assert source(service) == before
    await it.stop(ACTION)


@pytest.mark.parametrize("how", ["stop", "sever", "keep"])
async def test_an_adopted_address_that_is_the_primary_one_takes_nothing_along(how):
    ip("-4 address flush dev lan0")
    add(SERVICE)
    add(OWN)
    it = kind()
    it.hold(RUNNING)
    if how == "keep":
        await until(lambda: any(one.secondary for one in present(SERVICE)))
    elif how == "sever":
        it.sever()
        assert not where(SERVICE)
    await it.stop(ACTION)
    assert not where(SERVICE)
    assert source(SERVICE) == ip_interface(OWN).ip


async def test_service_addresses_in_a_subnet_of_their_own_do_not_take_each_other_along():
    first, second = (kind(f"192.0.2.{n}/24", interface="lan0") for n in (10, 11))
    await first.start(ACTION)
    await second.start(ACTION)
    remove_now("192.0.2.10")
    assert present("192.0.2.11")
    await first.stop(ACTION)
    await second.stop(ACTION)


@pytest.mark.parametrize("own", [OWN, "10.77.0.50/24", "10.77.0.50/32", "fd77::1/64"])
async def test_the_hosts_own_address_is_neither_taken_nor_removed(own, tmp_path):
    if not where(own):
        add(own)
    refused = ResourceState(state="starting", token="t", starts=1)
    for known in (ResourceState(), refused):  # the second time after a restart of recovery
        it = kind(own, tmp_path / "record")
        it.hold(known)
        with pytest.raises(Unable, match="is an address of this node itself"):
            await it.start(ACTION)
        it.sever()
        remove_now(own)
        assert not (await it.stop(ACTION)).found
        assert where(own)
        assert not present(own)


@BOTH
async def test_a_copy_that_somebody_adds_later_is_removed_unless_the_host_needs_it(
    own, service, tmp_path
):
    kind(service, tmp_path / "record")
    add(service)
    assert (await kind(service, tmp_path / "record").stop(ACTION)).found
    ip(f"address delete {own} dev lan0")
    add(service)
    assert not (await kind(service, tmp_path / "record").stop(ACTION)).found


async def test_it_is_not_put_back_in_maintenance(monkeypatch):
    maintenance = True
    it = kind(SERVICE, None, lambda: maintenance)
    await it.start(ACTION)
    remove_now(SERVICE)
    await looked(monkeypatch)
    assert not where(SERVICE)
    maintenance = False
    await until(lambda: bool(present(SERVICE)))
    await it.stop(ACTION)


async def test_an_interrupted_dump_is_repeated_and_else_tells_nothing(monkeypatch, caplog):
    interruptions, messages = 0, netlink._messages

    def marked(data):
        """The kernel's own reply, with the flag that it sets when a list changes meanwhile."""
        nonlocal interruptions
        for kind, flags, body in messages(data):
            if interruptions and kind == 20 and flags & 0x2:  # RTM_NEWADDR, NLM_F_MULTI
                interruptions -= 1
                flags |= 0x10  # NLM_F_DUMP_INTR
            yield kind, flags, body

    monkeypatch.setattr(netlink, "_messages", marked)
    monkeypatch.setattr(netlink, "DUMP_TRIES", 3)
    config, it, seen = AddressResource(address=SERVICE), kind(), []
    interruptions = 2
    await it.start(ACTION)
    interruptions = -1
    watching = asyncio.create_task(watch.make(config, RUNNING).run(lambda h, _: seen.append(h)))
    ip(f"address delete {SERVICE} dev lan0")
    await until(lambda: bool(seen) and "cannot be kept now" in caplog.text)
    await end(watching)
    assert set(seen) == {Health.UNKNOWN}
    assert await missing(config) == ""
    assert it.alive(RUNNING)
    interruptions = 0
    await until(lambda: bool(present(SERVICE)))
    await it.stop(ACTION)


@pytest.mark.parametrize("service", [SERVICE, "fd77::10/64"])
async def test_a_switch_that_answers_for_a_former_owner_is_not_believed(service, other, former):
    """The switch is a bridge. Its interface `table` answers broadcasts for the former owner.

    The bridge's own `neigh_suppress` does not serve: many kernels drop probes with it.
    """
    mac, nodad = "52:54:00:00:00:01", " nodad" if ":" in service else ""
    for command in (
        "link add br0 up arp off type bridge mcast_snooping 0",
        f"link add port type veth peer name former address {mac} netns {former}",
        f"link add inner type veth peer name table address {mac}",
        "link set lan0 master br0",
        "link set port master br0 up",
        "link set inner master br0 up",
        "link set inner type bridge_slave learning off",
        "link set table up",
        f"address add {service} dev table{nodad}",
    ):
        ip(f"-n {other} {command}")
    ip(f"-n {former} link set former up")
    run("bridge", "-n", other, "fdb", "replace", mac, "dev", "port", "master", "static")
    link = next(one for one in netlink.links() if one.name == "lan0")
    async with asyncio.timeout(10):
        while await neighbours._ask(link, ip_interface(service).ip, None) is None:
            pass  # the bridge forwards once it has seen the carrier
    it = kind(service)
    await it.start(ACTION)
    await it.stop(ACTION)
    ip(f"-n {former} address add {service} dev former{nodad}")
    with pytest.raises(ActionFailed, match=f"the machine with {mac}"):
        await it.start(ACTION)


async def test_an_address_that_is_away_has_longer_than_a_link_that_is_down(monkeypatch):
    monkeypatch.setattr(watch, "LINK_BACK_WITHIN", 0.0)
    monkeypatch.setattr(watch, "PUT_BACK_WITHIN", 600.0)
    seen, watcher = [], watch.make(AddressResource(address=SERVICE), RUNNING)
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    await until(lambda: bool(seen))
    assert set(seen) == {Health.DEGRADED}
    ip("link set lan0 down")
    add(SERVICE)
    await until(lambda: seen[-1] is Health.FAILED)
    await end(watching)


@pytest.mark.parametrize("version", [4, 6])
def test_a_long_list_is_read_whole_and_as_iproute2_reads_it(version, tmp_path):
    commands = ["address add 10.9.9.1 peer 10.9.9.2 dev lan0 metric 7"]
    for number in range(200):
        commands += [
            f"link add a{number} type veth peer name b{number}",
            f"address add 10.8.{number}.1/24 dev a{number}",
            f"address add fd08:{number}::1/64 dev b{number} nodad metric {number}",
        ]
    (tmp_path / "batch").write_text("\n".join(commands))
    run("ip", "-batch", str(tmp_path / "batch"))
    shown = json.loads(run("ip", "-json", "address"))
    assert {(one.index, one.name, one.mac.hex(":"), one.enabled) for one in netlink.links()} == {
        (one["ifindex"], one["ifname"], one["address"], "UP" in one["flags"]) for one in shown
    }
    assert {(one.link, str(one.address), one.metric) for one in netlink.addresses(version)} == {
        (
            link["ifindex"],
            str(ip_interface(f"{one['local']}/{one['prefixlen']}")),
            one.get("metric", 0),
        )
        for link in shown
        for one in link["addr_info"]
        if one["family"] == {4: "inet", 6: "inet6"}[version]
    }
