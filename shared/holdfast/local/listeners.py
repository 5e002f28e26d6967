"""The ports on which processes listen."""

import contextlib
import os
import socket
from collections.abc import Iterable
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

lazy import psutil

from holdfast.local import pidfds

ANY = ("0.0.0.0", "::")
_DESTINATION = (
    (socket.IPPROTO_IP, socket.IP_PKTINFO),
    (socket.IPPROTO_IP, socket.IP_RECVORIGDSTADDR),
)
_DESTINATION_6 = ((socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO), (socket.IPPROTO_IPV6, 74))
_EPHEMERAL = Path("/proc/sys/net/ipv4/ip_local_port_range")


class Listener(NamedTuple):
    """A port that a service serves."""

    port: int
    protocol: str
    host: str

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}/{self.protocol}"

    @property
    def loopback(self) -> str:
        """The loopback address at which the port answers; empty if there is none."""
        if self.host in ANY:
            return "::1" if ":" in self.host else "127.0.0.1"
        return self.host if ip_address(self.host).is_loopback else ""

    def serves(self, address: str) -> bool:
        """Whether clients reach the port at that address of the host."""
        return self.host in (*ANY, address)


def blind_to_address(pids: Iterable[int]) -> set[int]:
    """Return the UDP ports at which these processes cannot tell which address a client has asked.

    Such a socket listens on every address, and does not ask the kernel for each datagram's
    destination. Its answers come from the host's own address, so most clients drop them.
    """
    pids = list(pids)
    served = [one for one in of_processes(pids) if one.protocol == "udp"]
    hears = {one.port: list[bool]() for one in served if one.host in ANY}
    for one in served:
        if not one.loopback:  # a socket of its own for each address answers from that
            hears.pop(one.port, None)
    try:
        for pid in pids:
            with contextlib.suppress(psutil.NoSuchProcess, ProcessLookupError):
                for link in psutil.Process(pid).net_connections("udp"):
                    if link.laddr and link.laddr.ip in ANY and link.laddr.port in hears:
                        hears[link.laddr.port].append(_hears_destination(pid, link.fd))
    except psutil.Error, OSError:
        return set()  # the kernel does not let us see the sockets
    return {port for port, sockets in hears.items() if sockets and not any(sockets)}


def _hears_destination(pid: int, number: int) -> bool:
    process = pidfds.of(pid)
    try:
        link = socket.socket(fileno=pidfds.descriptor(process, number))
    finally:
        os.close(process)
    with link:
        options = _DESTINATION + (_DESTINATION_6 if link.family == socket.AF_INET6 else ())
        return any(link.getsockopt(level, option) for level, option in options)


def of_processes(pids: Iterable[int]) -> list[Listener]:
    """The ports of these processes. Raises psutil.AccessDenied."""
    found = set[Listener]()
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            for one in psutil.Process(pid).net_connections("inet"):
                waits = one.status in (psutil.CONN_LISTEN, psutil.CONN_NONE)
                if waits and one.laddr and not one.raddr:
                    protocol = "udp" if one.type == socket.SOCK_DGRAM else "tcp"
                    host = one.laddr.ip.removeprefix("::ffff:")
                    found.add(Listener(one.laddr.port, protocol, host))
    # A port that the kernel chose is another one after a restart.
    low, high = map(int, _EPHEMERAL.read_text("ascii").split())
    return sorted(one for one in found if not low <= one.port <= high)
