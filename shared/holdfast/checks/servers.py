"""Finds out which program holds a port, and so what it speaks, without a connection to it.

A port's number proves nothing, nor do the other programs of its service: a server that stores
whatever it receives can listen anywhere.
"""

import contextlib
import os
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from pathlib import Path

from holdfast.checks import proxies
from holdfast.local import proctable


class Speaks(Enum):
    """The protocol of a port."""

    HTTP = auto()
    """With or without TLS."""
    POSTGRESQL = auto()
    MYSQL = auto()
    REDIS = auto()
    DNS = auto()
    NTP = auto()


_ON_EVERY_TCP_PORT = {
    **dict.fromkeys(("apache2", "httpd", "lighttpd"), Speaks.HTTP),
    **dict.fromkeys(("postgres", "postmaster"), Speaks.POSTGRESQL),
    **dict.fromkeys(("mariadbd", "mysqld"), Speaks.MYSQL),
    **dict.fromkeys(("redis-server", "valkey-server"), Speaks.REDIS),
}
_NAME_SERVERS = ("named", "dnsmasq", "unbound", "nsd", "knotd", "kresd", "pdns_server", "coredns")
_ON_ONE_UDP_PORT = {
    **{(program, 53): Speaks.DNS for program in _NAME_SERVERS},
    **{(program, 123): Speaks.NTP for program in ("chronyd", "ntpd")},
}
_WAITING = {"tcp": "0A", "udp": "07"}
"""The state of a server's socket in /proc/net."""


def spoken(pids: Iterable[int], port: int, protocol: str = "tcp") -> Speaks | None:
    """Return what these processes are known to speak at a port of their own network namespace.

    This may wait for a disk.
    """
    holders = {
        process.name: pid
        for pid in sorted(_holders(pids, port, protocol), reverse=True)
        if (process := proctable.read(pid))
    }
    if len(holders) != 1:
        return None
    ((program, pid),) = holders.items()
    if protocol != "tcp":
        return _ON_ONE_UDP_PORT.get((program, port))
    if port in proxies.http_ports(program, pid):
        return Speaks.HTTP
    return _ON_EVERY_TCP_PORT.get(program)


def _holders(pids: Iterable[int], port: int, protocol: str) -> Iterator[int]:
    by_namespace = dict[str, set[str]]()
    for pid in pids:
        with contextlib.suppress(OSError):
            namespace = os.readlink(f"/proc/{pid}/ns/net")
            if namespace not in by_namespace:
                by_namespace[namespace] = set(_sockets(pid, port, protocol))
            if (sockets := by_namespace[namespace]) and not sockets.isdisjoint(_open_files(pid)):
                yield pid


def _sockets(pid: int, port: int, protocol: str) -> Iterator[str]:
    for table in (protocol, f"{protocol}6"):
        with contextlib.suppress(FileNotFoundError), open(f"/proc/{pid}/net/{table}") as lines:
            for fields in map(str.split, lines):
                if fields[1].endswith(f":{port:04X}") and fields[3] == _WAITING.get(protocol):
                    yield f"socket:[{fields[9]}]"


def _open_files(pid: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            yield os.readlink(descriptor)
