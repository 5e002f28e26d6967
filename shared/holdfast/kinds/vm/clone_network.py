"""Connects a clone's network cards to the sandbox of its rehearsal, and to nothing else.

Each tap device is moved into the sandbox's network namespace, onto a bridge that stands for the
node's link. The taps end with QEMU and the bridges with the namespace, so nothing is removed.
"""

import asyncio
import contextlib
import functools
import hashlib
import os
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path
from xml.etree import ElementTree

from holdfast.kinds.base import Unable
from holdfast.kinds.vm import dhcp
from holdfast.kinds.vm.clone import Card
from holdfast.kinds.vm.virsh import virsh
from holdfast.local import netlink, programs, threads
from holdfast.local.netlink import Interface

WITHIN = 10.0
_BRIDGE, _TABLE = "guests", 100


@dataclass(slots=True)
class Link:
    """One card in the sandbox."""

    card: Card
    bridge: str
    own: list[Interface]
    """The node's addresses on the real link."""
    others: list[Interface]
    """The node's addresses elsewhere."""
    lease: IPv4Interface | None = None
    """What the card gets by DHCP."""
    asked: bool = field(default=False, init=False)
    """The guest has used DHCP on it."""


async def plan(cards: Sequence[Card], targets: Sequence[IPv4Address]) -> list[Link]:
    """`targets`: the addresses that the guest's checks name. Raises Unable and ActionFailed."""
    names = {one.index: one.name for one in netlink.links()}
    addresses = [
        (names.get(one.link), one.address)
        for one in (*netlink.addresses(4), *netlink.addresses(6))
        if not (one.address.is_loopback or one.address.is_link_local)
    ]
    links = []
    for card in cards:
        real = await _bridge_of(card.link) if card.network else card.link
        own = [address for name, address in addresses if name == real]
        others = [address for name, address in addresses if name != real]
        bridge = _BRIDGE + hashlib.sha256(real.encode()).hexdigest()[:8]
        links.append(Link(card, bridge, own, others))
    assign(links, targets)
    return links


def assign(links: Sequence[Link], targets: Sequence[IPv4Address]) -> None:
    """Give each card the one target in its link's network; the first card gets any other. Pure."""
    left = set(targets) - {one.ip for link in links for one in (*link.own, *link.others)}
    for link in links:
        for own in link.own:
            inside = [one for one in left if one in own.network]
            left.difference_update(inside)
            if len(inside) == 1 and link.lease is None:
                link.lease = IPv4Interface((inside[0], own.network.prefixlen))
    if links and links[0].lease is None and len(left) == 1:
        links[0].lease = IPv4Interface((left.pop(), 24))


async def connect(links: Sequence[Link], namespace: Path) -> None:
    """While the guest is paused. Raises Unable."""
    for link in links:
        await asyncio.to_thread(_ip, "link", "set", "dev", link.card.tap, "netns", str(namespace))
        await _inside(namespace, functools.partial(_connect, link))


async def serve_dhcp(link: Link, namespace: Path, leased: Callable[[IPv4Address], None]) -> None:
    """Answer the card's requests until cancelled."""
    loop = asyncio.get_running_loop()
    with await _inside(namespace, lambda: _listen(link.bridge)) as server:
        while True:
            request = dhcp.parse(await loop.sock_recv(server, 1500))
            if request is None or request.mac != link.card.mac:
                continue
            if link.lease is not None:
                if not link.asked:
                    leased(link.lease.ip)
                with contextlib.suppress(OSError):  # the guest asks again
                    reply = dhcp.reply(request, link.lease, _router(link, link.lease))
                    server.sendto(reply, ("255.255.255.255", dhcp.CLIENT_PORT))
            link.asked = True


def _router(link: Link, lease: IPv4Interface) -> IPv4Address:
    own = [IPv4Address(one.ip) for one in link.own if one.ip in lease.network]
    network: IPv4Network = lease.network
    return next(one for one in (*own, network[1], network[-2]) if one != lease.ip)


async def _bridge_of(network: str) -> str:
    defined = ElementTree.fromstring(await virsh("net-dumpxml", "--network", network))
    if defined.find("forward[@mode='hostdev']") is not None:
        raise Unable(f"libvirt's network {network} passes a device of the node to the guest")
    bridge = defined.find("bridge")
    return network if bridge is None else bridge.get("name", network)


def _connect(link: Link) -> None:
    """In the sandbox. A table of its own goes before the routes that the sandbox has copied."""
    bridges = [one.name for one in netlink.links() if one.name.startswith(_BRIDGE)]
    table, device = ("table", str(_TABLE)), ("dev", link.bridge)
    if link.bridge not in bridges:
        _ip("link", "add", "name", link.bridge, "up", "type", "bridge")
        # A first link without an address of the node may be on any of the node's networks.
        for one in link.own or ([] if bridges else link.others):
            flags = ("noprefixroute", "nodad") if one.version == 6 else ("noprefixroute",)
            _ip("address", "replace", str(one), *device, *flags)
            source = ("src", str(one.ip)) if one.version == 4 else ()
            _ip("route", "replace", str(one.network), *device, *source, *table)
    if not bridges:
        # The first link also stands for the routers, behind which a guest may be.
        for version in {4, *(one.version for one in (*link.own, *link.others))}:
            _ip(f"-{version}", "rule", "add", "priority", str(_TABLE), *table)
            _ip(f"-{version}", "route", "add", "default", *device, *table)
        for setting in "forwarding", "proxy_arp_pvlan":
            Path("/proc/sys/net/ipv4/conf", link.bridge, setting).write_text("1")
        if link.own:  # a guest on the wrong bridge stays out of reach
            for network in {one.network for one in link.others} - {one.network for one in link.own}:
                _ip("route", "add", "throw", str(network), *table)
    _ip("link", "set", "dev", link.card.tap, "master", link.bridge, "up")


def _listen(bridge: str) -> socket.socket:
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # other cards share the bridge
    server.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, bridge.encode())
    server.bind(("", dhcp.SERVER_PORT))
    return server


def _ip(*arguments: str) -> None:
    ended = programs.run_blocking(["ip", *arguments], WITHIN)
    if ended.code == programs.NOT_FOUND:
        raise Unable("its network needs the program `ip` (Debian: iproute2)")
    if not ended.ok:
        raise Unable(f"its network cannot be built: `ip {' '.join(arguments)}`: {ended.diagnosis}")


async def _inside[T](namespace: Path, call: Callable[[], T]) -> T:
    """The call, in a thread that enters the network namespace and ends afterwards."""

    def entered() -> T:
        with namespace.open("rb") as file:
            os.setns(file.fileno(), os.CLONE_NEWNET)
        return call()

    try:
        return await asyncio.wrap_future(threads.in_thread(entered))
    except OSError as error:
        raise Unable(f"its network cannot be built: {error}") from error
