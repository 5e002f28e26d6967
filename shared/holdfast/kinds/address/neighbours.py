"""Announces an address and detects duplicates: ARP (RFC 826, 5227), ICMPv6 (RFC 4861)."""

import asyncio
import ctypes
import socket
import struct
from ipaddress import IPv4Address, IPv6Address

from holdfast.kinds.base import Unable
from holdfast.local.netlink import Interface, Link

ASK_AT = (0.0, 0.1, 0.2)
"""Seconds at which the neighbours are asked whether they have an address."""
ANSWER_WITHIN = 0.15
"""After the last question. A host on the same network answers within a millisecond."""

_ETHERNET, _ARP, _IPV4, _IPV6 = 1, 0x0806, 0x0800, 0x86DD
_REQUEST, _REPLY = 1, 2
_EVERYBODY = b"\xff" * 6
_NOBODY = IPv4Address(0)
_ARP_FORMAT = struct.Struct("!HHBBH6s4s6s4s")
_ADVERTISEMENT, _OVERRIDE, _LINK_ADDRESS = 136, 0x20000000, 2
_SOLICITATION = 135
_SOLICITED_NODES = IPv6Address("ff02::1:ff00:0").packed[:13]
_ATTACH_FILTER = 26
_ONLY_ADVERTISEMENTS = b"".join(
    struct.pack("HBBI", *instruction)
    for instruction in (
        (0x30, 0, 0, 54),  # classic BPF: load the ICMPv6 type,
        (0x15, 0, 1, _ADVERTISEMENT),  # compare it,
        (0x06, 0, 0, 2048),  # accept,
        (0x06, 0, 0, 0),  # or drop
    )
)


def arp(operation: int, mac: bytes, sender: IPv4Address, target: IPv4Address) -> bytes:
    """An ARP message to everybody, as an Ethernet frame."""
    body = _ARP_FORMAT.pack(
        _ETHERNET, _IPV4, 6, 4, operation, mac, sender.packed, b"\0" * 6, target.packed
    )
    return _EVERYBODY + mac + struct.pack("!H", _ARP) + body


def claimant(frame: bytes, address: IPv4Address, mac: bytes) -> bytes | None:
    """Who says in this frame that the address is his; None: nobody, or we ourselves."""
    if len(frame) < 14 + _ARP_FORMAT.size:
        return None
    fields = _ARP_FORMAT.unpack_from(frame, 14)
    kind, protocol, sender_mac, sender = fields[0], fields[1], fields[5], fields[6]
    if (kind, protocol, sender) != (_ETHERNET, _IPV4, address.packed) or sender_mac == mac:
        return None
    return bytes(sender_mac)


def question(mac: bytes, address: IPv4Address | IPv6Address, to: bytes | None) -> bytes:
    """A frame that asks who has an address, without claiming it. `to`: one machine, or all."""
    if isinstance(address, IPv4Address):
        return (to or _EVERYBODY) + arp(_REQUEST, mac, _NOBODY, address)[6:]
    group = _SOLICITED_NODES + address.packed[13:]
    ends = bytes(16) + group
    body = struct.pack("!BBHI", _SOLICITATION, 0, 0, 0) + address.packed
    summed = ends + struct.pack("!II", len(body), socket.IPPROTO_ICMPV6) + body
    checksum = -int.from_bytes(summed, "big") % 0xFFFF  # the one's complement sum of RFC 1071
    head = struct.pack("!HIHBB", _IPV6, 6 << 28, len(body), socket.IPPROTO_ICMPV6, 255)
    packet = head + ends + body[:2] + struct.pack("!H", checksum) + body[4:]
    return (to or b"\x33\x33" + group[12:]) + mac + packet


def advertiser(frame: bytes, address: IPv6Address, mac: bytes) -> bytes | None:
    """The machine that advertises an IPv6 address in this frame; None: no other one does."""
    about = frame[20:21], frame[54:55], frame[62:78]
    if about != (bytes([socket.IPPROTO_ICMPV6]), bytes([_ADVERTISEMENT]), address.packed):
        return None
    named = len(frame) >= 86 and frame[78:80] == bytes([_LINK_ADDRESS, 1])
    sender = frame[80:86] if named else frame[6:12]
    return None if sender == mac else sender


def advertisement(mac: bytes, address: IPv6Address) -> bytes:
    """An unsolicited neighbour advertisement that replaces what neighbours knew."""
    head = struct.pack("!BBHI", _ADVERTISEMENT, 0, 0, _OVERRIDE)
    return head + address.packed + struct.pack("!BB", _LINK_ADDRESS, 1) + mac


def announce(link: Link, address: Interface) -> None:
    """Tell everybody on the link that the address is here now. Never waits."""
    if not link.ethernet:
        return
    ip = address.ip
    try:
        if isinstance(ip, IPv4Address):
            with _packets(link, _ARP) as out:
                for operation in (_REQUEST, _REPLY):  # some heed only the one, some the other
                    out.send(arp(operation, link.mac, ip, ip))
        else:
            with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as out6:
                out6.setblocking(False)
                out6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
                out6.bind((str(ip), 0))
                out6.sendto(advertisement(link.mac, ip), ("ff02::1", 0, 0, link.index))
    except OSError:
        return  # the link is down: it is said again when that is up


async def duplicate(link: Link, address: Interface) -> str:
    """The hardware address of another machine that has this address; "" if none answers.

    A switch that suppresses ARP (RFC 9161) answers from its table, also for a machine that is gone.
    It forwards a question to one hardware address, so only the answer to that one counts.
    """
    if not link.ethernet:
        return ""
    named = await _ask(link, address.ip, None)
    confirmed = named and await _ask(link, address.ip, named)
    return confirmed.hex(":") if confirmed else ""


async def _ask(link: Link, ip: IPv4Address | IPv6Address, to: bytes | None) -> bytes | None:
    loop = asyncio.get_running_loop()
    try:
        packets = _packets(link, _ARP if ip.version == 4 else _IPV6)
    except PermissionError:
        raise Unable(
            "recovery needs CAP_NET_RAW, or to run as root, to ask for duplicates"
        ) from None
    with packets:
        answered: asyncio.Future[bytes] = loop.create_future()

        def hear() -> None:
            frame = packets.recv(2048)
            if isinstance(ip, IPv4Address):
                found = claimant(frame, ip, link.mac)
            else:
                found = advertiser(frame, ip, link.mac)
            if found and not answered.done():
                answered.set_result(found)

        loop.add_reader(packets, hear)
        try:
            waited = 0.0
            for at in (*ASK_AT[1:], ASK_AT[-1] + ANSWER_WITHIN):
                packets.send(question(link.mac, ip, to))
                await asyncio.wait({answered}, timeout=at - waited)
                waited = at
                if answered.done():
                    return answered.result()
            return None
        except OSError:
            return None  # the link went down: nobody can be asked, and nobody reached
        finally:
            loop.remove_reader(packets)


def _packets(link: Link, protocol: int) -> socket.socket:
    packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    packets.setblocking(False)
    if protocol == _IPV6:  # on a busy link the answer would else be dropped among other packets
        program = ctypes.create_string_buffer(_ONLY_ADVERTISEMENTS)
        about = struct.pack("HP", len(_ONLY_ADVERTISEMENTS) // 8, ctypes.addressof(program))
        packets.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, about)
    packets.bind((link.name, protocol))
    return packets
