"""Finds out what a running unit does: on the owner, and in the same way inside a rehearsal."""

import asyncio
import os
import socket
from collections.abc import Iterable, Sequence
from ipaddress import ip_address, ip_interface
from itertools import islice
from typing import TypeGuard

import msgspec

from holdfast import clock
from holdfast.checks import certificates, databases, handshake, names, servers
from holdfast.checks.endpoints import answering
from holdfast.checks.servers import Speaks
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import Check, HandshakeCheck, HttpCheck, ResourceSection
from holdfast.kinds.setup import MOST_FILES, setup_of
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import compared, file_trees, image, listeners, written
from holdfast.local.listeners import ANY, Listener
from holdfast.wire.behaviour import Behaviour, Opening, Served
from holdfast.wire.surveys import Endpoint

# Recovery also runs without the extra `host`.
lazy from holdfast.kinds.systemd import family

MOST_PORTS, MOST_PATHS, MOST_WORDS, LONGEST_PATH = 24, 32, 5000, 200
LISTENS_FOR, ANSWERS_WITHIN, OPENS_WITHIN = 1.0, 10.0, 30.0
_GATEWAY_ERRORS, _SERVER_ERROR, _PRIVILEGED = (502, 503, 504), 500, 1024


class Surroundings(msgspec.Struct, frozen=True, kw_only=True):
    """What a unit's group has on one node."""

    moving: Sequence[str] = ()
    addresses: Sequence[str] = ()
    alone: bool = True
    """The group has no other service that this one could pass requests to."""


def surroundings(resources: Iterable[ResourceSection], moving: Sequence[str]) -> Surroundings:
    """Of a group with these resources. Pure."""
    found = list(resources)
    addresses = [one.address for one in found if isinstance(one, AddressResource)]
    return Surroundings(
        moving=moving,
        addresses=[str(ip_interface(one).ip) for one in addresses],
        alone=sum(map(is_service, found)) < 2,
    )


def is_service(config: ResourceSection) -> TypeGuard[SystemdResource]:
    """Whether the resource is one whose behaviour is compared."""
    return isinstance(config, SystemdResource) and config.name.endswith((".service", ".target"))


async def of_production(config: SystemdResource, group: Surroundings, *, asks: bool) -> Behaviour:
    """Without `asks` the ports are left out. May wait for a disk. Raises ActionFailed, OSError."""
    pids = await _pids(config)
    earlier = listeners.of_processes(pids) if asks else []
    await asyncio.sleep(LISTENS_FOR)  # a port may be open for one transfer or query only
    ports = _by_port(one for one in listeners.of_processes(pids) if one in earlier)
    spoken = {one.port for one in config.checks if isinstance(one, databases.DatabaseCheck)}

    async def served(port: int, protocol: str) -> Served:
        host, public = _reach(ports[port, protocol], group)
        asked = host and protocol == "tcp" and port not in spoken
        opening = Opening()
        if asked:
            reached = [one for one in ports[port, protocol] if host in (one.loopback, one.host)]
            own = await _checks_at(config.checks, reached or ports[port, protocol], group)
            opening = await _opening(host, port, own, pids)
        shown = await certificates.served(host, port) if opening.tls else None
        return Served(
            port=port, protocol=protocol, public=public, opening=opening, certificate=shown
        )

    files = (one.path for one in written.of_processes(pids) if one.nature == "data")
    held = {os.path.dirname(one): one for one in files if file_trees.is_below(one, group.moving)}
    return Behaviour(
        ports=await asyncio.gather(*(served(*one) for one in islice(ports, MOST_PORTS))),
        held=_some(held.values()),
        named=_some(await named(config, group)),
        host_name=config.host_name or socket.gethostname(),
    )


async def _opening(host: str, port: int, checks: list[Check], pids: set[int]) -> Opening:
    """Return how production's port answers the protocols that it is known to speak.

    Any other port is only listened to, since its server may store what it receives.
    """
    if any(isinstance(check, HttpCheck) for check in checks) or (
        await asyncio.to_thread(servers.spoken, pids, port) is Speaks.HTTP
    ):
        return await handshake.discover(host, port, may_greet=False)
    for check in checks:
        if isinstance(check, HandshakeCheck) and check.tls:
            like = Opening(tls=True, greeting="" if check.greeting else None)
            return await handshake.repeat(host, port, like, ANSWERS_WITHIN)
    return await handshake.greeting(host, port)


async def _checks_at(
    checks: Sequence[Check], sockets: Sequence[Listener], group: Surroundings
) -> list[Check]:
    """Return the checks that lead to these sockets, and not to the same port elsewhere."""
    found = []
    for check in checks:
        if (at := names.endpoint(check)) and at[1] == sockets[0].port:
            addresses = {address[0] for _, address in (await names.resolve(at[0], LISTENS_FOR))[0]}
            here = {
                one for one in addresses if one in group.addresses or ip_address(one).is_loopback
            }
            if any(one.host in addresses or (one.host in ANY and here) for one in sockets):
                found.append(check)
    return found


async def identify(endpoints: Sequence[Endpoint]) -> dict[int, Opening]:
    """Return how each port of a rehearsal's copy answers. One that never opens is left out."""
    deadline, openings = clock.monotonic() + OPENS_WITHIN, {}

    async def ask(at: Endpoint) -> None:
        while not await answering(at):
            if clock.monotonic() > deadline:
                return
            await asyncio.sleep(LISTENS_FOR / 4)
        openings[at.port] = await handshake.discover(at.address, at.port)

    await asyncio.gather(*map(ask, endpoints))
    return openings


async def compare_ports(
    config: SystemdResource, group: Surroundings, expected: Sequence[Served]
) -> tuple[str, list[str]]:
    """How the unit's ports differ from production's, and what cannot be compared."""
    ports, untried = _by_port(listeners.of_processes(await _pids(config))), []
    for one in expected:
        name, found = f"port {one.port}/{one.protocol}", ports.get((one.port, one.protocol), [])
        host, public = _reach(found, group)
        if not found and one.protocol == "udp" and one.port >= _PRIVILEGED and len(expected) > 1:
            untried.append(f"{name}, which production may have chosen by chance")
        elif not found or (one.public and not public):
            where = " at the group's address" * bool(found)
            return f"does not listen on {name}{where}, as production does", []
        elif host and one.opening != Opening() and one.opening.status < _SERVER_ERROR:
            opening = await handshake.repeat(host, one.port, one.opening, ANSWERS_WITHIN)
            if opening.status in _GATEWAY_ERRORS and group.alone:
                untried.append(f"the servers behind {name}")
            elif opening != one.opening:
                return f"answers on {name} with {opening}, and production with {one.opening}", []
        shown = await certificates.served(host, one.port) if host and one.certificate else None
        if shown and one.certificate and (lack := certificates.worse(shown, one.certificate)):
            return f"serves another certificate on {name} than production: {lack}", []
    return "", untried


async def named(config: SystemdResource, group: Surroundings) -> list[str]:
    """The data that the unit's configuration names, by its path or by its name alone."""
    return await asyncio.to_thread(_named, (await setup_of(config)).files, group)


def _named(configuration: list[str], group: Surroundings) -> list[str]:
    files = file_trees.files(configuration, group.moving)
    current = (real for _, real in islice(files, MOST_FILES) if not written.is_left_over(real))
    words = dict.fromkeys(word for real in current for word in compared.words_of(real))
    paths = {
        os.path.normpath(os.path.join(folder, word))
        for word in islice(words, MOST_WORDS)
        if "." in word.strip(".") or "/" in word
        for folder in group.moving
    }
    inside = (one for one in paths if file_trees.is_below(one, group.moving))
    return sorted(one for one in inside if os.path.lexists(image.host_root() + one))


async def _pids(config: SystemdResource) -> set[int]:
    return {pid for one in await family.of_daemons(config.name) for pid in one.pids()}


def _by_port(found: Iterable[Listener]) -> dict[tuple[int, str], list[Listener]]:
    ports = dict[tuple[int, str], list[Listener]]()
    for one in found:
        ports.setdefault((one.port, one.protocol), []).append(one)
    return ports


def _reach(found: Sequence[Listener], group: Surroundings) -> tuple[str, bool]:
    """An address of the port that every node has, and whether clients reach the port."""
    public = [address for address in group.addresses if any(one.serves(address) for one in found)]
    return next(filter(None, [*(one.loopback for one in found), *public]), ""), bool(public)


def _some(paths: Iterable[str]) -> list[str]:
    usable = (one for one in paths if len(one) <= LONGEST_PATH and one.isprintable())
    return sorted(usable, key=len)[:MOST_PATHS]
