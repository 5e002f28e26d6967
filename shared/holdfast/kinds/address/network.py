"""Addresses and links of this machine, by netlink."""

import asyncio
import errno
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from typing import Any, TypeVar

from pyroute2 import AsyncIPRoute
from pyroute2.netlink.exceptions import NetlinkDumpInterrupted, NetlinkError
from pyroute2.netlink.rtnl import (
    RTM_DELADDR,
    RTM_DELLINK,
    RTM_NEWADDR,
    RTM_NEWLINK,
    RTMGRP_IPV4_IFADDR,
    RTMGRP_IPV6_IFADDR,
    RTMGRP_LINK,
)

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.local import netlink

T = TypeVar("T")
Interface = IPv4Interface | IPv6Interface
TENTATIVE, DAD_FAILED = 0x40, 0x08
MARK = 18502
"""The metric of a service address, which tells it from the host's own. Every kernel since 4.18
stores a metric for both families; a label is for IPv4 only, and a protocol needs 5.18."""
DUMP_TRIES = 20
_SECONDARY, _NO_DAD, _NO_PREFIX_ROUTE = 0x01, 0x02, 0x200
_UP, _LOOPBACK, _NO_ARP = 0x1, 0x8, 0x80
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
FALLBACK_POLL = 30.0
"""Seconds without news after which it is looked all the same: the kernel drops what overflows."""


class Interrupted(OSError):
    """The kernel gave no consistent list: nothing is known about what is in it."""


@dataclass(frozen=True, slots=True)
class Link:
    """A network interface."""

    index: int
    name: str
    mac: bytes
    up: bool
    carrier: bool
    arp: bool
    """Whether neighbours find addresses on it by asking (no loopback, no tunnel)."""

    @property
    def ethernet(self) -> bool:
        """Whether neighbours can be asked and told with Ethernet frames."""
        return self.arp and len(self.mac) == 6


@dataclass(frozen=True, slots=True)
class Assigned:
    """An address on an interface."""

    link: int
    address: Interface
    flags: int = 0
    marked: bool = False
    """Whether Holdfast added it, or took it over, as a service address."""

    @property
    def secondary(self) -> bool:
        """Whether another IPv4 address of the same subnet was on the interface before it."""
        return self.address.version == 4 and bool(self.flags & _SECONDARY)


def homes(assigned: Iterable[Assigned], address: Interface) -> list[Assigned]:
    """The host's own addresses in whose subnet a service address lies. Pure."""
    return [
        one
        for one in assigned
        if not one.marked and one.address.ip != address.ip and address.ip in one.address.network
    ]


def choose(
    links: Iterable[Link], assigned: Iterable[Assigned], wanted: str, name: str | None
) -> tuple[Link, Interface]:
    """Where an address belongs, and with which prefix. Pure. Raises Unable with what to do."""
    links = list(links)
    ip = ip_interface(wanted)
    mine = [one for one in assigned if one.address.ip != ip.ip]
    near = sorted(
        (one for one in mine if ip.version == one.address.version and ip.ip in one.address.network),
        key=lambda one: -one.address.network.prefixlen,
    )
    if name is None:
        if not near:
            raise Unable(
                f"no interface of this node has an address in the network of {ip.ip}: "
                "give the node one, or name the `interface`"
            )
        link = next(link for link in links if link.index == near[0].link)
    else:
        named = [link for link in links if link.name == name]
        if not named:
            there = ", ".join(link.name for link in links)
            raise Unable(f"there is no interface {name} on this node (there are {there})")
        link = named[0]
    if "/" not in wanted:
        same = [one for one in near if one.link == link.index]
        length = same[0].address.network.prefixlen if same else ip.max_prefixlen
        ip = ip_interface(f"{ip.ip}/{length}")
    return link, ip


class Network:
    """One netlink connection; use it as a context manager."""

    def __init__(self) -> None:
        self._netlink = AsyncIPRoute()

    async def __aenter__(self) -> "Network":
        await self._netlink.__aenter__()
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._netlink.__aexit__(*error)

    async def links(self) -> list[Link]:
        """Every interface. Raises Interrupted."""
        return [link_of(one) for one in await _dump(lambda netlink: netlink.get_links())]

    async def assigned(self, wanted: str) -> list[Assigned]:
        """Every address of the family of `wanted`, in the kernel's order. Raises Interrupted."""
        family = _FAMILIES[ip_interface(wanted).version]
        found = await _dump(lambda netlink: netlink.get_addr(family=family))
        return [assigned_of(one) for one in found if one["family"] == family]

    async def where(self, wanted: str) -> list[Assigned]:
        """On which interfaces an address is, whatever its prefix and whoever added it."""
        ip = ip_interface(wanted).ip
        return [one for one in await self.assigned(wanted) if one.address.ip == ip]

    async def add(self, link: Link, address: Interface) -> None:
        """Put a service address on an interface; one that is there already is marked."""
        routed = any(
            one.link == link.index and one.address.network.prefixlen <= address.network.prefixlen
            for one in homes(await self.assigned(str(address)), address)
        )
        # A route of its own would make the address the source of the host's connections, and its
        # removal could take the host's route along. So would an IPv6 address that is preferred.
        more = {"flags": _NO_PREFIX_ROUTE if routed else 0}
        if address.version == 6:
            more["preferred_lft"] = 0
            more["flags"] |= _NO_DAD if link.ethernet else 0  # `neighbours` looks for duplicates
        try:
            await self._netlink.addr(
                "replace",
                index=link.index,
                address=str(address.ip),
                prefixlen=address.network.prefixlen,
                rt_priority=MARK,
                **more,
            )
        except NetlinkError as error:
            raise _refused(f"{address} cannot be put on {link.name}", error) from error

    async def remove(self, assigned: Assigned) -> None:
        """Take an address off, and no other with it; one that is gone is gone."""
        try:
            is_primary = assigned.address.version == 4 and not assigned.secondary
            if is_primary and (code := netlink.promote_secondaries(assigned.link)):
                raise NetlinkError(code, os.strerror(code))
            await self._netlink.addr(
                "del",
                index=assigned.link,
                address=str(assigned.address.ip),
                prefixlen=assigned.address.network.prefixlen,
            )
        except NetlinkError as error:
            if error.code not in (errno.EADDRNOTAVAIL, errno.ENODEV):
                raise _refused(f"{assigned.address} cannot be removed", error) from error


def anywhere(wanted: str) -> list[Assigned]:
    """`Network.where` for any thread. Takes some milliseconds. Raises OSError."""
    return _in_thread(lambda network: network.where(wanted))


def remove_now(wanted: str, *, unmarked: bool = False) -> None:
    """Take a service address off every interface, from any thread. Raises OSError.

    `unmarked`: the caller knows that the address is not the host's own.
    """

    async def remove(network: Network) -> None:
        for one in await network.where(wanted):
            if one.marked or unmarked:
                await network.remove(one)

    _in_thread(remove)


async def _dump(request: Callable[[AsyncIPRoute], Awaitable[Any]]) -> list[Any]:
    """One consistent list. Each try has its own socket: the rest of an interrupted dump would
    stay in a shared one."""
    for _ in range(DUMP_TRIES):
        try:
            async with AsyncIPRoute() as netlink:
                return [one async for one in await request(netlink)]
        except NetlinkDumpInterrupted:
            continue
        except NetlinkError as error:
            raise Interrupted(f"the kernel does not list the network: {error}") from error
    raise Interrupted(
        f"interfaces or addresses changed during each of {DUMP_TRIES} attempts to list them"
    )


def _in_thread(work: Callable[[Network], Awaitable[T]]) -> T:
    """In a thread of its own, since the caller's may have an event loop already."""

    async def run() -> T:
        async with Network() as network:
            return await work(network)

    try:
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(lambda: asyncio.run(run())).result()
    except ActionFailed as error:
        raise OSError(str(error)) from error


def link_of(message: Any) -> Link:
    """A link as netlink tells it."""
    flags = message["flags"]
    return Link(
        index=message["index"],
        name=message.get("ifname") or "",
        mac=bytes.fromhex((message.get("address") or "").replace(":", "")),
        up=bool(flags & _UP),
        carrier=bool(message.get("carrier", 1)),
        arp=not flags & (_LOOPBACK | _NO_ARP),
    )


def assigned_of(message: Any) -> Assigned:
    """An address as netlink tells it."""
    text = message.get("local") or message.get("address")
    return Assigned(
        link=message["index"],
        address=ip_interface(f"{text}/{message['prefixlen']}"),
        flags=message.get("flags") or 0,
        marked=message.get("rt_priority") == MARK,
    )


def _refused(what: str, error: NetlinkError) -> ActionFailed:
    if error.code == errno.EPERM:
        return Unable(f"{what}: recovery needs CAP_NET_ADMIN, or to run as root")
    return ActionFailed(f"{what}: {error.args[-1]}")


@asynccontextmanager
async def changes() -> AsyncIterator["Changes"]:
    """From here on nothing is missed."""
    netlink = AsyncIPRoute()
    async with netlink:
        await netlink.bind(groups=RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR)
        yield Changes(netlink)


class Changes:
    """What the kernel said since, in order."""

    def __init__(self, netlink: AsyncIPRoute) -> None:
        self._netlink = netlink

    async def next(self, timeout: float = FALLBACK_POLL) -> Assigned | Link | None:
        """What changed next, as it is now, or was if it is gone; None after `timeout` seconds."""
        try:
            async with asyncio.timeout(timeout):
                while True:
                    async for message in self._netlink.get():
                        kind = message["header"]["type"]  # `event` may be an attribute of the link
                        if kind in (RTM_NEWADDR, RTM_DELADDR):
                            return assigned_of(message)
                        if kind in (RTM_NEWLINK, RTM_DELLINK):
                            return link_of(message)
        except TimeoutError:
            return None
