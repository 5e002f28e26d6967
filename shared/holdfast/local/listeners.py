"""The ports on which processes listen."""

import contextlib
import socket
from collections.abc import Iterable
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

ANY = ("0.0.0.0", "::")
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


def of_processes(pids: Iterable[int]) -> list[Listener]:
    """The ports of these processes. Raises psutil.AccessDenied."""
    import psutil  # recovery also runs without the extra `host`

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
