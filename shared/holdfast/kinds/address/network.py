"""Service addresses on this machine: where one belongs, adding and removing it, and changes."""

import asyncio
import errno
import socket
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import ip_interface

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.local import netlink
from holdfast.local.netlink import Address, Interface, Link

MARK = 18502
"""The metric of a service address, which tells it from the host's own. Every kernel since 4.18
stores a metric for both families; a label is for IPv4 only, and a protocol needs 5.18."""
FALLBACK_POLL = 30.0
"""Seconds without a change after which the state is read all the same."""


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
        return self.address.version == 4 and bool(self.flags & netlink.SECONDARY)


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


def assigned(wanted: str) -> list[Assigned]:
    """Every address of the family of `wanted`, in the kernel's order. Raises Interrupted."""
    return [
        Assigned(one.link, one.address, one.flags, marked=one.metric == MARK)
        for one in netlink.addresses(ip_interface(wanted).version)
    ]


def where(wanted: str) -> list[Assigned]:
    """On which interfaces an address is, whatever its prefix. Raises Interrupted."""
    ip = ip_interface(wanted).ip
    return [one for one in assigned(wanted) if one.address.ip == ip]


def add(link: Link, address: Interface) -> None:
    """Put a service address on an interface; one that is there already is marked."""
    routed = any(
        one.link == link.index and one.address.network.prefixlen <= address.network.prefixlen
        for one in homes(assigned(str(address)), address)
    )
    # A route of its own would make the address the source of the host's connections, and its
    # removal could take the host's route along. So would an IPv6 address that is preferred.
    flags = netlink.NO_PREFIX_ROUTE if routed else 0
    if address.version == 6 and link.ethernet:
        flags |= netlink.NO_DAD  # `neighbours` looks for duplicates
    try:
        netlink.add_address(
            Address(link.index, address, flags, MARK), deprecated=address.version == 6
        )
    except OSError as error:
        raise _refused(f"{address} cannot be put on {link.name}", error) from error


def remove(one: Assigned) -> None:
    """Take an address off, and no other with it; one that is gone is gone."""
    try:
        if one.address.version == 4 and not one.secondary:
            netlink.promote_secondaries(one.link)
        netlink.delete_address(one.link, one.address)
    except OSError as error:
        if error.errno not in (errno.EADDRNOTAVAIL, errno.ENODEV):
            raise _refused(f"{one.address} cannot be removed", error) from error


def remove_now(wanted: str, *, unmarked: bool = False) -> None:
    """Take a service address off every interface, from any thread. Raises OSError.

    `unmarked`: the caller knows that the address is not the host's own.
    """
    try:
        for one in where(wanted):
            if one.marked or unmarked:
                remove(one)
    except ActionFailed as error:
        raise OSError(str(error)) from error


def _refused(what: str, error: OSError) -> ActionFailed:
    if error.errno == errno.EPERM:
        return Unable(f"{what}: recovery needs CAP_NET_ADMIN, or to run as root")
    return ActionFailed(f"{what}: {error.strerror}")


@contextmanager
def changes() -> Iterator[Changes]:
    """Subscribe to changes of links and addresses: from here on none is missed."""
    with netlink.subscribe(netlink.LINK_EVENTS | netlink.ADDRESS_EVENTS) as kernel:
        yield Changes(kernel)


class Changes:
    """The changes that the kernel has reported, in order."""

    def __init__(self, kernel: socket.socket) -> None:
        self._kernel = kernel
        self._unread: deque[Address | Link] = deque()

    async def next(self, timeout: float = FALLBACK_POLL) -> Address | Link | None:
        """What changed next, as it is now, or was if it is gone.

        None after `timeout` seconds, or when the kernel has dropped changes: read the state anew.
        """
        loop = asyncio.get_running_loop()
        await asyncio.sleep(0)  # a flood of changes must not starve the other tasks
        try:
            async with asyncio.timeout(timeout):
                while not self._unread:
                    data = await loop.sock_recv(self._kernel, netlink.RECEIVE_BYTES)
                    self._unread += netlink.parse(data)
        except TimeoutError:
            return None
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            return None
        return self._unread.popleft()
