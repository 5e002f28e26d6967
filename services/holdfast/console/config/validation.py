"""Checks a cluster file on this machine: its text, and the addresses of its host names.

Debian's installer writes a host's own name as 127.0.1.1 into /etc/hosts. A nats-server that is told
to listen at that name then does so where no other host reaches it.
"""

import socket
import threading
import time
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from queue import Empty, Queue

import msgspec

from holdfast.config import ClusterFile, claims, machines, volume_check
from holdfast.config.addresses import as_ip, every
from holdfast.config.addresses import weaknesses as address_weaknesses
from holdfast.config.capacity import refused, voter_weaknesses, weaknesses
from holdfast.config.load import MAX_BYTES, understood
from holdfast.config.problem import ConfigError, Problem
from holdfast.errors import HoldfastError
from holdfast.local.machine import addresses as own_addresses
from holdfast.local.machine import is_virtual

RESOLVE_WITHIN = 3.0
"""Seconds for all names together; a resolver without an answer takes longer."""


class New(msgspec.Struct, frozen=True, kw_only=True):
    """What is to be applied. `notes`: what is weak about it."""

    name: str
    text: bytes
    cluster: ClusterFile
    notes: list[str] = []
    in_file: bool = False
    """The operator keeps this text in a file of his own."""


def read_new(file: Path) -> New:
    """Raises HoldfastError, with every problem of the file.

    The files of passwords that it names are on the places, not here.
    """
    try:
        with file.open("rb") as opened:
            text = opened.read(MAX_BYTES + 1)
    except OSError as error:
        cure = "give the path of a cluster file that you may read"
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(file), cure=cure) from error
    cluster, read = understood(text, str(file), new=True)
    notes = [*read.notes, *volume_check.weaknesses(cluster), *machines.weaknesses(cluster)]
    if cluster.cluster.admission != "enforce":
        notes += weaknesses(cluster)
    return New(name=str(file), text=text, cluster=cluster, notes=notes, in_file=True)


class Judged(msgspec.Struct, frozen=True, kw_only=True):
    """`claims`: the keys of the problems that are conflicts of claims."""

    problems: list[Problem]
    claims: list[str]
    weaknesses: list[str]


def judge(cluster: ClusterFile) -> Judged:
    """What `config check` finds in a file that can be read, apart from its fence devices."""
    known, claimed = resolve(names_of(cluster)), claim_problems(cluster)
    return Judged(
        problems=[*refused(cluster), *own_names(cluster, known), *claimed],
        claims=[one.key for one in claimed],
        weaknesses=[
            *weaknesses(cluster),
            *voter_weaknesses(cluster),
            *machines.weaknesses(cluster, detected=virtual_here(cluster)),
            *volume_check.weaknesses(cluster),
            *address_weaknesses(cluster),
            *unknown_names(known),
        ],
    )


def resolve(names: set[str]) -> dict[str, list[str]]:
    """The addresses of each name; none if it is not known here. Without an entry: no answer."""
    answers: Queue[tuple[str, list[str]]] = Queue()
    for name in names:
        # Daemons, for nothing ends a resolver that waits.
        threading.Thread(
            target=lambda one=name: answers.put((one, _addresses(one))), daemon=True
        ).start()
    found: dict[str, list[str]] = {}
    deadline = time.monotonic() + RESOLVE_WITHIN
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
    return claims.problems(cluster, resolve({one for one in given if as_ip(one) is None}))


def refuse_claims(cluster: ClusterFile, file: str) -> None:
    """For a cluster that does not exist yet. Raises ConfigError."""
    if found := claim_problems(cluster):
        raise ConfigError(file, found)


def refuse_watchdogs(cluster: ClusterFile, file: str) -> None:
    """For a new cluster: a node known to be virtual needs a choice for its watchdog.

    Raises ConfigError.
    """
    here = virtual_here(cluster)
    virtual = [one for one in cluster.nodes if one in here or machines.known_virtual(cluster, one)]
    if found := list(filter(None, (machines.refused_when_new(cluster, one) for one in virtual))):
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


def unknown_names(known: dict[str, list[str]]) -> Iterator[str]:
    """Names that have no address here. Pure."""
    for name, addresses in known.items():
        if not addresses:
            yield f"`{name}` is not known on this machine: every place must be able to look it up"


def virtual_here(cluster: ClusterFile) -> list[str]:
    """The node that has this machine's host name or address, if this is a virtual machine."""
    if not is_virtual():
        return []
    host, own = socket.gethostname().partition(".")[0], set(own_addresses())
    return [
        name
        for name, node in cluster.nodes.items()
        if name == host or own & {*node.all_addresses()}
    ]


def names_of(cluster: ClusterFile) -> set[str]:
    """The addresses that are names."""
    return {address for _, address in every(cluster) if as_ip(address) is None}


def _addresses(name: str) -> list[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return list(dict.fromkeys(str(one[4][0]) for one in found))


def _is_loopback(address: str) -> bool:
    try:
        return ip_address(address.partition("%")[0]).is_loopback
    except ValueError:
        return False
