"""Resolves the host names of checks, and keeps their addresses while the name server is down.

The last answer for each name is kept, so a dead server is still found during such an outage.
"""

import asyncio
import contextlib
import functools
import socket
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlsplit

from holdfast.config.model import Check, ClusterFile, HttpCheck, TcpCheck
from holdfast.local.threads import SharedCall

MAX_NAMES = 1024
REFRESH_EVERY = 60.0
REFRESH_WITHIN = 30.0

Addresses = list[tuple[socket.AddressFamily, tuple[Any, ...]]]
"""Family and socket address; the port is 0."""


class _Name:
    def __init__(self, host: str) -> None:
        self.look_up = SharedCall(lambda: _addresses(host))
        self.last: Addresses = []


_name = functools.lru_cache(MAX_NAMES)(_Name)


async def resolve(host: str, within: float) -> tuple[Addresses, list[str]]:
    """The addresses of a host and no doubts; or the last known ones, if any, and what is wrong."""
    with contextlib.suppress(OSError, ValueError):
        return _addresses(host, socket.AI_NUMERICHOST), []
    name = _name(host)
    try:
        name.last = await name.look_up(within)
    except TimeoutError:
        why = f"no name server answered within {within:g} s"
    except (OSError, ValueError) as error:
        why = str(getattr(error, "strerror", None) or error)
    else:
        return name.last, []
    used = f", so its last address {name.last[0][1][0]} was used" if name.last else ""
    return name.last, [f"the name {host} cannot be resolved ({why}){used}: `getent hosts {host}`"]


async def keep_known(cluster: Callable[[], ClusterFile], node: str) -> None:
    """Look up the names of all groups that may run on `node`, until cancelled.

    A group that moves here during an outage of the name server can then be checked.
    """
    while True:
        hosts = set(_hosts(cluster(), node))
        await asyncio.gather(*(resolve(host, REFRESH_WITHIN) for host in hosts))
        await asyncio.sleep(REFRESH_EVERY)


def endpoint(check: Check) -> tuple[str, int] | None:
    """Host and port that a check connects to, if it connects."""
    match check:
        case TcpCheck(host=host, port=port):
            return host, port
        case HttpCheck(url=url):
            parts = urlsplit(url)
            return parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
        case _:
            return None


def _hosts(cluster: ClusterFile, node: str) -> Iterator[str]:
    for group in cluster.groups.values():
        if node in group.nodes:
            for resource in group.resources.values():
                yield from (host for host, _ in filter(None, map(endpoint, resource.checks)))


def _addresses(host: str, flags: int = 0) -> Addresses:
    found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM, flags=flags)
    return [(family, address) for family, *_, address in found]
