"""What the host names of a cluster file are on this machine.

Debian's installer writes a host's own name as 127.0.1.1 into /etc/hosts. A nats-server that is told
to listen at that name then does so where no other host reaches it.
"""

import socket
import threading
import time
from collections.abc import Iterator
from ipaddress import ip_address
from queue import Empty, Queue

from holdfast.config import claims
from holdfast.config.addresses import as_ip, every
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError, Problem

PATIENCE = 3.0
"""Seconds for all names together; a resolver without an answer takes longer."""


def look_up(names: set[str]) -> dict[str, list[str]]:
    """The addresses of each name; none if it is not known here. Without an entry: no answer."""
    answers: Queue[tuple[str, list[str]]] = Queue()
    for name in names:
        # Daemons, for nothing ends a resolver that waits.
        threading.Thread(target=lambda one=name: answers.put((one, _ask(one))), daemon=True).start()
    found: dict[str, list[str]] = {}
    deadline = time.monotonic() + PATIENCE
    while len(found) < len(names):
        try:
            name, addresses = answers.get(timeout=max(0.0, deadline - time.monotonic()))
        except Empty:
            break
        found[name] = addresses
    return found


def claim_problems(cluster: ClusterFile) -> list[Problem]:
    """The claims that are refused, also by what the names of the hosts are here."""
    given = {address for _, address in claims.host_addresses(cluster)}
    return claims.problems(cluster, look_up({one for one in given if as_ip(one) is None}))


def refuse_claims(cluster: ClusterFile, file: str) -> None:
    """For a cluster that does not exist yet. Raises ConfigError."""
    if found := claim_problems(cluster):
        raise ConfigError(file, found)


def own_names(cluster: ClusterFile, known: dict[str, list[str]]) -> Iterator[Problem]:
    """Names that are this machine itself, in a cluster that is on several. Pure."""
    given = dict(every(cluster))
    where = {key: known.get(address, [address]) for key, address in given.items()}
    local = {key for key, found in where.items() if found and all(map(_is_loopback, found))}
    for key in given:
        if key in local and len(local) < len(given) and as_ip(given[key]) is None:
            yield Problem(
                key=key,
                problem=f"`{given[key]}` is {where[key][0]} here, a loopback address, as Debian "
                "writes a host's own name into /etc/hosts: no other place would reach it",
                cure="write the host's IP address here, or beside its name in /etc/hosts",
            )


def unknown(known: dict[str, list[str]]) -> Iterator[str]:
    """Names that have no address here. Pure."""
    for name, addresses in known.items():
        if not addresses:
            yield f"`{name}` is not known on this machine: every place must be able to look it up"


def names_of(cluster: ClusterFile) -> set[str]:
    """The addresses that are names."""
    return {address for _, address in every(cluster) if as_ip(address) is None}


def _ask(name: str) -> list[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return []
    return list(dict.fromkeys(str(one[4][0]) for one in found))


def _is_loopback(address: str) -> bool:
    try:
        return ip_address(address.partition("%")[0]).is_loopback
    except ValueError:
        return False
