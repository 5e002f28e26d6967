"""As much of DHCP (RFC 2131) as gives a rehearsed guest one known address. Pure."""

import struct
from ipaddress import IPv4Address, IPv4Interface
from typing import NamedTuple

SERVER_PORT, CLIENT_PORT = 67, 68
_FIXED, _COOKIE, _SHORTEST = 236, bytes([99, 130, 83, 99]), 300
_PAD, _MASK, _ROUTER, _WANTED, _LEASE, _TYPE, _SERVER, _VENDOR = 0, 1, 3, 50, 51, 53, 54, 60
_END = 255
_DISCOVER, _OFFER, _REQUEST, _ACK, _NAK = b"\1", b"\2", b"\3", b"\5", b"\6"
_DAY = 86400


class Request(NamedTuple):
    """A client's DISCOVER or REQUEST."""

    mac: str
    fixed: bytes
    options: dict[int, bytes]


def parse(packet: bytes) -> Request | None:
    """None for any other packet, and for firmware that has found no disk and tries the network."""
    if packet[:3] != b"\1\1\6" or packet[_FIXED : _FIXED + 4] != _COOKIE:
        return None
    options, at = dict[int, bytes](), _FIXED + 4
    while at + 1 < len(packet) and (code := packet[at]) != _END:
        if code != _PAD:
            options[code] = packet[at + 2 : at + 2 + packet[at + 1]]
            at += 1 + packet[at + 1]
        at += 1
    firmware = options.get(_VENDOR, b"").startswith((b"PXEClient", b"HTTPClient"))
    if firmware or options.get(_TYPE) not in (_DISCOVER, _REQUEST):
        return None
    return Request(packet[28:34].hex(":"), packet[:_FIXED], options)


def reply(request: Request, address: IPv4Interface, router: IPv4Address) -> bytes:
    """To be broadcast. A client that asks for the address of an earlier lease is refused it."""
    wanted, yours = request.options.get(_WANTED, request.fixed[12:16]), address.ip.packed
    options = {_TYPE: _OFFER, _SERVER: router.packed}
    if request.options[_TYPE] == _REQUEST:
        options[_TYPE] = _ACK if wanted == yours else _NAK
    if options[_TYPE] == _NAK:
        yours = bytes(4)
    else:
        options |= {_LEASE: struct.pack("!I", _DAY), _MASK: address.netmask.packed}
        options[_ROUTER] = router.packed
    fixed = b"\2" + request.fixed[1:12] + bytes(4) + yours + bytes(8) + request.fixed[28:44]
    listed = b"".join(bytes([code, len(value)]) + value for code, value in options.items())
    return (fixed.ljust(_FIXED, b"\0") + _COOKIE + listed + bytes([_END])).ljust(_SHORTEST, b"\0")
