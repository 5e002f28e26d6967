"""Interfaces, addresses and routes of this machine, by rtnetlink(7).

The kernel handles a request inside `send` and each part of a list inside `recv`, so no call here
waits for a reply. Any thread may call them, also while the event loop hangs.
"""

import errno
import os
import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_interface

import msgspec

Interface = IPv4Interface | IPv6Interface
LINK_EVENTS, ADDRESS_EVENTS = 0x1, 0x110  # RTMGRP_LINK; RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR
SECONDARY, NO_DAD, DAD_FAILED, TENTATIVE, NO_PREFIX_ROUTE = 0x1, 0x2, 0x8, 0x40, 0x200  # IFA_F_*
RECEIVE_BYTES = 64 * 1024
DUMP_TRIES = 20

_HEADER = struct.Struct("=IHHII")  # length, type, flags, sequence, port
_IFINFO = struct.Struct("=BxHiII")  # family, device type, index, flags, changed flags
_IFADDR = struct.Struct("=BBBBI")  # family, prefix length, flags, scope, index
_RTMSG = struct.Struct("=BBxxBBBBI")  # family, prefix length, table, protocol, scope, type, flags
_NDMSG = struct.Struct("=BxxxiHBB")  # family, index, state, flags, type
_ATTRIBUTE = struct.Struct("=HH")  # length, type
_U32 = struct.Struct("=I")

_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_RTM_NEWLINK, _RTM_DELLINK, _RTM_GETLINK, _RTM_SETLINK = 16, 17, 18, 19
_RTM_NEWADDR, _RTM_DELADDR, _RTM_GETADDR = 20, 21, 22
_RTM_NEWROUTE, _RTM_GETROUTE, _RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PREFSRC = 24, 26, 1, 4, 5, 7
_RT_TABLE_MAIN, _RTPROT_BOOT, _RTN_UNICAST, _RTNH_F_ONLINK = 254, 3, 1, 0x4
_RTM_GETNEIGH, _NDA_DST, _NDA_CACHEINFO, _NUD_INCOMPLETE, _NUD_FAILED = 30, 1, 3, 0x1, 0x20
_NLM_F_REQUEST, _NLM_F_ACK, _NLM_F_DUMP_INTR = 0x1, 0x4, 0x10
_NLM_F_REPLACE, _NLM_F_DUMP, _NLM_F_CREATE = 0x100, 0x300, 0x400
_IFF_UP, _IFF_LOOPBACK, _IFF_NOARP, _IFF_LOWER_UP = 0x1, 0x8, 0x80, 0x10000
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MASTER, _IFLA_LINKINFO, _IFLA_INFO_KIND = 1, 3, 10, 18, 1
_IFLA_INFO_DATA, _VETH_INFO_PEER = 2, 1
_IFLA_AF_SPEC, _IFLA_INET_CONF, _PROMOTE_SECONDARIES = 26, 1, 20
_IFA_ADDRESS, _IFA_LOCAL, _IFA_CACHEINFO, _IFA_FLAGS, _IFA_RT_PRIORITY = 1, 2, 6, 8, 9
_TYPE_MASK = 0x3FFF  # the two highest bits of an attribute's type are flags
_FOREVER = 0xFFFFFFFF


class Interrupted(OSError):
    """The kernel gave no consistent list: nothing is known about what is in it."""


class Link(msgspec.Struct, frozen=True, kw_only=True):
    """An interface as the kernel last described it. `kind` is empty for a physical one."""

    name: str
    index: int = 0
    mac: bytes = b""
    enabled: bool = False
    carrier: bool = False
    loopback: bool = False
    arp: bool = True
    removed: bool = False
    enslaved: bool = False
    kind: str = ""

    @property
    def up(self) -> bool:
        """Switched on, and connected to something."""
        return self.enabled and self.carrier and not self.removed

    @property
    def ethernet(self) -> bool:
        """Whether neighbours find its addresses by Ethernet frames (no loopback, no tunnel)."""
        return self.arp and not self.loopback and len(self.mac) == 6


class Address(msgspec.Struct, frozen=True):
    """An address on the interface with the index `link`."""

    link: int
    address: Interface
    flags: int = 0
    metric: int = 0


class Route(msgspec.Struct, frozen=True):
    """The way of a packet: the index of its interface, and two packed addresses or b""."""

    link: int
    gateway: bytes
    source: bytes


class Neighbour(msgspec.Struct, frozen=True):
    """An entry of the neighbour table: its state (NUD_*), and the seconds since it was needed."""

    state: int
    unused: float

    @property
    def resolved(self) -> bool:
        """Whether the neighbour has answered: the state is none of NONE, INCOMPLETE and FAILED."""
        return bool(self.state & ~(_NUD_INCOMPLETE | _NUD_FAILED))


LIST_ENDS = Link(name="")
"""Stands for the end of the reply to `list_request`."""


def subscribe(events: int) -> socket.socket:
    """A non-blocking socket on which the kernel reports changes, for `parse`. Raises OSError."""
    kernel = _open()
    try:
        kernel.bind((0, events))
    except OSError:
        kernel.close()
        raise
    return kernel


def list_request() -> bytes:
    """The request for all interfaces."""
    return _request(_RTM_GETLINK, _NLM_F_DUMP, _IFINFO.pack(socket.AF_UNSPEC, 0, 0, 0, 0))


def links() -> list[Link]:
    """Every interface. Raises Interrupted."""
    return [one for one in _dump(list_request()) if isinstance(one, Link)]


def addresses(version: int) -> list[Address]:
    """Every address of one IP version, in the kernel's order. Raises Interrupted."""
    request = _request(_RTM_GETADDR, _NLM_F_DUMP, _IFADDR.pack(_FAMILIES[version], 0, 0, 0, 0))
    # A kernel without IPv6 replies with the addresses of all other families.
    found = [one for one in _dump(request) if isinstance(one, Address)]
    return [one for one in found if one.address.version == version]


def neighbour(index: int, address: IPv4Address | IPv6Address) -> Neighbour | None:
    """The kernel's entry for an address on a link, if any. Nothing is sent on that link.

    Raises OSError, with EOPNOTSUPP before Linux 5.0.
    """
    body = _NDMSG.pack(_FAMILIES[address.version], index, 0, 0, 0)
    body += _attribute(_NDA_DST, address.packed)
    try:
        with _open() as kernel:
            kernel.send(_request(_RTM_GETNEIGH, 0, body))
            _, _, reply = next(_messages(_receive(kernel)))
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENODEV):
            return None
        raise
    times = _attributes(reply[_NDMSG.size :]).get(_NDA_CACHEINFO, bytes(16))
    _, used, _, _ = struct.unpack_from("=4I", times)
    return Neighbour(_NDMSG.unpack_from(reply)[2], used / os.sysconf("SC_CLK_TCK"))


def route_to(address: IPv4Address | IPv6Address) -> Route:
    """The route that the kernel would choose. Nothing is sent. Raises OSError if it has none."""
    body = _RTMSG.pack(_FAMILIES[address.version], address.max_prefixlen, 0, 0, 0, 0, 0)
    with _open() as kernel:
        kernel.send(_request(_RTM_GETROUTE, 0, body + _attribute(_RTA_DST, address.packed)))
        _, _, reply = next(_messages(_receive(kernel)))
    found = _attributes(reply[_RTMSG.size :])
    (link,) = _U32.unpack(found.get(_RTA_OIF, bytes(4)))
    return Route(link, found.get(_RTA_GATEWAY, b""), found.get(_RTA_PREFSRC, b""))


def add_default_route(version: int, route: Route) -> None:
    """The gateway need not lie in a network of the interface. Raises OSError."""
    flags = _RTNH_F_ONLINK if route.gateway else 0
    body = _RTMSG.pack(_FAMILIES[version], 0, _RT_TABLE_MAIN, _RTPROT_BOOT, 0, _RTN_UNICAST, flags)
    body += _attribute(_RTA_OIF, _U32.pack(route.link))
    for kind, value in ((_RTA_GATEWAY, route.gateway), (_RTA_PREFSRC, route.source)):
        body += _attribute(kind, value) if value else b""
    _change(_RTM_NEWROUTE, _NLM_F_CREATE, body)


def add_address(new: Address, *, deprecated: bool = False) -> None:
    """Add an address, or change the flags and metric of one that is there. Raises OSError."""
    body = _address_body(new.link, new.address)
    body += _attribute(_IFA_RT_PRIORITY, _U32.pack(new.metric))
    body += _attribute(_IFA_FLAGS, _U32.pack(new.flags))
    if deprecated:
        body += _attribute(_IFA_CACHEINFO, struct.pack("=4I", 0, _FOREVER, 0, 0))
    _change(_RTM_NEWADDR, _NLM_F_CREATE | _NLM_F_REPLACE, body)


def delete_address(index: int, address: Interface) -> None:
    """Take an address off an interface. Raises OSError."""
    _change(_RTM_DELADDR, 0, _address_body(index, address))


def add_veth(name: str, peer: str) -> None:
    """Make two interfaces that are connected to each other. Raises OSError."""

    def named(text: str) -> bytes:
        head = _IFINFO.pack(socket.AF_UNSPEC, 0, 0, 0, 0)
        return head + _attribute(_IFLA_IFNAME, text.encode().ljust(16, b"\0"))

    info = _attribute(_IFLA_INFO_KIND, b"veth")
    info += _attribute(_IFLA_INFO_DATA, _attribute(_VETH_INFO_PEER, named(peer)))
    _change(_RTM_NEWLINK, _NLM_F_CREATE, named(name) + _attribute(_IFLA_LINKINFO, info))


def enable(index: int) -> None:
    """Switch an interface on. Raises OSError."""
    _change(_RTM_SETLINK, 0, _IFINFO.pack(socket.AF_UNSPEC, 0, index, _IFF_UP, _IFF_UP))


def promote_secondaries(index: int) -> None:
    """Let an interface keep its secondary addresses when their primary one is removed.

    By netlink, since /proc/sys is read-only in a container. Raises OSError.
    """
    setting = _U32.pack(1)
    for kind in (_PROMOTE_SECONDARIES, _IFLA_INET_CONF, socket.AF_INET, _IFLA_AF_SPEC):
        setting = _attribute(kind, setting)
    _change(_RTM_SETLINK, 0, _IFINFO.pack(socket.AF_UNSPEC, 0, index, 0, 0) + setting)


def parse(data: bytes) -> list[Link | Address]:
    """The links and addresses in one datagram. Raises ValueError when it is not netlink.

    A bridge reports its ports, and IPv6 its settings, in link messages of a family of their own.
    Those are skipped: they lack most of what describes the link.
    """
    found: list[Link | Address] = []
    try:
        for kind, _, body in _messages(data):
            if kind == _NLMSG_DONE:
                found.append(LIST_ENDS)
            elif kind in (_RTM_NEWLINK, _RTM_DELLINK) and body[0] == socket.AF_UNSPEC:
                found.append(_link(body, removed=kind == _RTM_DELLINK))
            elif kind in (_RTM_NEWADDR, _RTM_DELADDR) and body[0] in _FAMILIES.values():
                found.append(_address(body))
    except (struct.error, LookupError) as error:
        raise ValueError(f"not a netlink message: {error!r}") from error
    return found


def _open() -> socket.socket:
    kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
    return socket.socket(socket.AF_NETLINK, kind, socket.NETLINK_ROUTE)


def _change(kind: int, flags: int, body: bytes) -> None:
    with _open() as kernel:
        kernel.send(_request(kind, flags | _NLM_F_ACK, body))
        _receive(kernel)


def _dump(request: bytes) -> list[Link | Address]:
    """One consistent list. Each try has its own socket, which takes the unread rest along."""
    for _ in range(DUMP_TRIES):
        found: list[Link | Address] = []
        try:
            with _open() as kernel:
                kernel.send(request)
                while not found or found[-1] is not LIST_ENDS:
                    found += parse(_receive(kernel))
        except InterruptedError:
            continue
        except (OSError, ValueError) as error:
            raise Interrupted(f"the kernel does not list the network: {error}") from error
        return found[:-1]
    raise Interrupted(
        f"interfaces or addresses changed during each of {DUMP_TRIES} attempts to list them"
    )


def _receive(kernel: socket.socket) -> bytes:
    """The next datagram. Raises the error that it reports; InterruptedError if a list changed."""
    data = kernel.recv(RECEIVE_BYTES)
    for kind, flags, body in _messages(data):
        code = errno.EINTR if flags & _NLM_F_DUMP_INTR else 0
        if kind in (_NLMSG_ERROR, _NLMSG_DONE):
            code = code or -int.from_bytes(body[:4], sys.byteorder, signed=True)
        if code:
            raise OSError(code, os.strerror(code))
    return data


def _request(kind: int, flags: int, body: bytes) -> bytes:
    return _HEADER.pack(_HEADER.size + len(body), kind, _NLM_F_REQUEST | flags, 1, 0) + body


def _attribute(kind: int, value: bytes) -> bytes:
    """All values that are sent are multiples of four bytes, so none needs padding."""
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value


def _address_body(index: int, address: Interface) -> bytes:
    head = _IFADDR.pack(_FAMILIES[address.version], address.network.prefixlen, 0, 0, index)
    kinds = (_IFA_ADDRESS, _IFA_LOCAL) if address.version == 4 else (_IFA_ADDRESS,)
    return head + b"".join(_attribute(kind, address.ip.packed) for kind in kinds)


def _messages(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    while data:
        length, kind, flags, *_ = _HEADER.unpack_from(data)
        if not _HEADER.size <= length <= len(data):
            raise ValueError(f"a netlink message of {length} bytes in {len(data)}")
        yield kind, flags, data[_HEADER.size : length]
        data = data[_aligned(length) :]


def _link(body: bytes, *, removed: bool) -> Link:
    _, _, index, flags, _ = _IFINFO.unpack_from(body)
    attributes = _attributes(body[_IFINFO.size :])
    info = _attributes(attributes.get(_IFLA_LINKINFO, b""))
    return Link(
        name=_text(attributes[_IFLA_IFNAME]),
        index=index,
        mac=attributes.get(_IFLA_ADDRESS, b""),
        enabled=bool(flags & _IFF_UP),
        carrier=bool(flags & _IFF_LOWER_UP),
        loopback=bool(flags & _IFF_LOOPBACK),
        arp=not flags & _IFF_NOARP,
        removed=removed,
        enslaved=_IFLA_MASTER in attributes,
        kind=_text(info.get(_IFLA_INFO_KIND, b"")),
    )


def _address(body: bytes) -> Address:
    _, prefix, flags, _, index = _IFADDR.unpack_from(body)
    attributes = _attributes(body[_IFADDR.size :])
    # On a point-to-point link IFA_ADDRESS is the peer's.
    packed = attributes.get(_IFA_LOCAL) or attributes[_IFA_ADDRESS]
    (flags,) = _U32.unpack(attributes.get(_IFA_FLAGS, _U32.pack(flags)))
    (metric,) = _U32.unpack(attributes.get(_IFA_RT_PRIORITY, _U32.pack(0)))
    return Address(index, ip_interface((packed, prefix)), flags, metric)


def _attributes(data: bytes) -> dict[int, bytes]:
    found: dict[int, bytes] = {}
    while len(data) >= _ATTRIBUTE.size:
        length, kind = _ATTRIBUTE.unpack_from(data)
        if not _ATTRIBUTE.size <= length <= len(data):
            raise ValueError(f"a netlink attribute of {length} bytes in {len(data)}")
        found[kind & _TYPE_MASK] = data[_ATTRIBUTE.size : length]
        data = data[_aligned(length) :]
    return found


def _aligned(length: int) -> int:
    return (length + 3) & ~3


def _text(value: bytes) -> str:
    return value.split(b"\0", 1)[0].decode("utf-8", "replace")
