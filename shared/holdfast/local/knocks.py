"""Finds out whether a firewall lets a TCP port through, even if nothing listens there.

One machine knocks: it sends the first packet of a connection, and never completes it. The other
machine watches with a raw socket, which gets a packet only after the firewall has let it in. So no
port is ever occupied, no server sees a client, and a firewall's reset is told from the kernel's.
"""

import array
import contextlib
import errno
import random
import selectors
import socket
import struct
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace

KNOCK_WITHIN = 3.5
"""Seconds. The kernel sends a knock at least three times before it counts as lost."""
OPEN, REFUSED, REJECTED, SILENT = "open", "refused", "rejected", "silent"
MARKS = range(600, 1000)
"""A knock announces one of these segment sizes. Clients do not, and no router lowers them."""
_SO_ATTACH_FILTER, _IP_RECVERR, _IPV6_RECVERR = 26, 11, 25
_PROHIBITIONS = {(2, 3, code) for code in (2, 3, 9, 10, 13)} | {(3, 1, n) for n in (1, 4, 5, 6)}
"""Origin, type and code of the ICMP and ICMPv6 errors that only a firewall sends for TCP."""
_UNANSWERED = (errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EACCES)
_MSS_OPTION = 0x0204_0000
_MOST_PACKETS = 10_000


@dataclass(frozen=True)
class Attempt:
    """A knock from the place `source` at a port of the place `place`."""

    source: str
    place: str
    address: str
    port: int
    mark: int = MARKS[0]
    outcome: str = ""
    """What the source saw: OPEN, REFUSED by a reset, REJECTED by ICMP, or SILENT. Empty if it
    could not knock."""
    arrived: bool | None = None
    """Whether the knock passed the firewall; None if the place could not watch."""


def knock(attempts: list[Attempt]) -> list[Attempt]:
    """Make the attempts, all at once, and return them with their outcomes."""
    outcomes: dict[Attempt, str] = {}
    with contextlib.ExitStack() as links, selectors.DefaultSelector() as waiting:
        peers = {address: look_up(address) for address in {each.address for each in attempts}}
        for attempt in attempts:
            if (peer := peers[attempt.address]) is None:
                continue
            with contextlib.suppress(OSError):
                link = links.enter_context(socket.socket(peer[0]))
                _prepare(link, attempt.mark)
                error = link.connect_ex((peer[1], attempt.port))
                if error == errno.EINPROGRESS:
                    waiting.register(link, selectors.EVENT_WRITE, (attempt, link))
                    outcomes[attempt] = SILENT
                else:
                    outcomes[attempt] = _outcome(link, error)
        deadline = time.monotonic() + KNOCK_WITHIN
        while waiting.get_map() and (ready := waiting.select(deadline - time.monotonic())):
            for attempt, link in (key.data for key, _ in ready):
                error = link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                outcomes[attempt] = _outcome(link, error)
                waiting.unregister(link)
                link.close()
    return [replace(attempt, outcome=outcomes.get(attempt, "")) for attempt in attempts]


def look_up(address: str) -> tuple[socket.AddressFamily, str] | None:
    """Return the family and the IP address of a host, or None if its name is not known."""
    with contextlib.suppress(OSError, UnicodeError):
        family, *_, where = socket.getaddrinfo(address, 0, type=socket.SOCK_STREAM)[0]
        return family, str(where[0])
    return None


def _prepare(link: socket.socket, mark: int) -> None:
    link.setblocking(False)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, mark)
    # The handshake's last packet is held back, and closing sends a reset in its place. MariaDB
    # would block a host that keeps connecting, and DRBD would take it for its peer.
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    if link.family == socket.AF_INET6:
        link.setsockopt(socket.IPPROTO_IPV6, _IPV6_RECVERR, 1)
    else:
        link.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)


def _outcome(link: socket.socket, error: int) -> str:
    if not error:
        return OPEN
    with contextlib.suppress(OSError):  # an ICMP error gives the same errno as a reset
        _, extended_errors, _, _ = link.recvmsg(0, 512, socket.MSG_ERRQUEUE)
        if any(tuple(data[4:7]) in _PROHIBITIONS for _, _, data in extended_errors):
            return REJECTED
    return REFUSED if error == errno.ECONNREFUSED else SILENT if error in _UNANSWERED else ""


class Watch:
    """Notes the knocks that reach this machine. That needs the capability CAP_NET_RAW."""

    def __init__(self, sockets: contextlib.ExitStack) -> None:
        """The watch lasts until `sockets` is closed."""
        self._sockets: dict[socket.AddressFamily, socket.socket] = {}
        for family in (socket.AF_INET, socket.AF_INET6):
            with contextlib.suppress(OSError):
                raw = sockets.enter_context(
                    socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_TCP)
                )
                raw.setblocking(False)
                _take_only_knocks(raw)
                raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
                self._sockets[family] = raw
        # What came before the filter could fill the buffer.
        self._seen()

    def arrivals(self, attempts: list[Attempt]) -> list[Attempt]:
        """The attempts that were made meanwhile, each with whether it has arrived."""
        seen = self._seen()

        def arrived(attempt: Attempt) -> bool | None:
            family = socket.AF_INET6 if ":" in attempt.address else socket.AF_INET
            if (attempt.mark, attempt.port) in seen:
                return True
            return False if family in self._sockets else None

        return [replace(attempt, arrived=arrived(attempt)) for attempt in attempts]

    def _seen(self) -> set[tuple[int, int]]:
        return {found for raw in self._sockets.values() for found in _marks_and_ports(raw)}


def marked(attempts: list[Attempt]) -> list[Attempt]:
    """The attempts with marks, by which a watch tells the sources and the addresses apart."""
    ways = sorted({(attempt.source, attempt.address) for attempt in attempts})
    marks = dict(zip(ways, random.sample(MARKS, len(MARKS)), strict=False))
    return [replace(each, mark=marks.get((each.source, each.address), 0)) for each in attempts]


def _take_only_knocks(raw: socket.socket) -> None:
    """Attach a classic BPF program. Only an IPv4 socket gets the IP header."""
    instructions = [
        (0xB1 if raw.family == socket.AF_INET else 0x01, 0, 0, 0),  # X = offset of the TCP header
        (0x50, 0, 0, 13),  # its flags
        (0x54, 0, 0, 0x12),  # of which SYN and ACK
        (0x15, 0, 4, 0x02),  # must be SYN alone
        (0x40, 0, 0, 20),  # its first option
        (0x35, 0, 2, _MSS_OPTION + MARKS.start),  # must be a mark
        (0x35, 1, 0, _MSS_OPTION + MARKS.stop),
        (0x06, 0, 0, 128),  # take so many bytes
        (0x06, 0, 0, 0),  # or none
    ]
    program = array.array("B", b"".join(struct.pack("HBBI", *line) for line in instructions))
    described = struct.pack("HP", len(instructions), program.buffer_info()[0])
    raw.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, described)


def _marks_and_ports(raw: socket.socket) -> Iterator[tuple[int, int]]:
    for _ in range(_MOST_PACKETS):
        try:
            packet = raw.recv(128)
        except OSError:
            return
        segment = packet[(packet[0] & 15) * 4 :] if raw.family == socket.AF_INET else packet
        yield int.from_bytes(segment[22:24]), int.from_bytes(segment[2:4])
