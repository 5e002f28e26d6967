"""Adds checks to a protected service, for ports whose protocol nothing on its host has told.

Production must not be tried with protocols that it may not speak. A standby tries them on a
rehearsal's copy of the service, whose writes are thrown away.
"""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError
from tomlkit.items import Array

from holdfast import checks
from holdfast.checks.names import endpoint
from holdfast.config.model import Group
from holdfast.console import rehearsing
from holdfast.console.config.validation import New
from holdfast.console.frame.endings import confirm
from holdfast.console.protect import port_check, preflight
from holdfast.console.protect.changing import GroupChange
from holdfast.console.protect.draft import KEEP, NAME, Found, as_new, inline_keys
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import printable
from holdfast.kinds.section import Check, HandshakeCheck, HttpCheck, TcpCheck
from holdfast.parsing.text import decoded_loosely
from holdfast.wire.behaviour import Opening
from holdfast.wire.surveys import MOST, Endpoint

OWNER_KNOWN_WITHIN = 10.0


async def identify(change: GroupChange, units: list[Found]) -> dict[str, list[Check]]:
    """Add the checks that a copy shows to be safe, and return each unit's checks by its title.

    A failure is only printed, since the service is protected without these checks.
    """
    group = (await change.in_use()).cluster().groups[change.group]
    present = {unit.title: _present(group, unit) for unit in units}
    unknown = {unit.title: _unknown(unit, present[unit.title]) for unit in units}
    if not (ports := [port for its in unknown.values() for port in its][:MOST]):
        return present
    try:
        openings, added = await _openings(change, group, ports), dict[str, list[Check]]()
    except asyncio.CancelledError:
        _warn_untried(change, ports)
        raise
    for unit in units:
        answered = {port: openings.get(port.port, Opening()) for port in unknown[unit.title]}
        pages = await port_check.http_checks([p for p in answered if answered[p].status], unit)
        # A followed proxy may pass a connection on, to a server that bans such clients.
        shallow = not group.follows and all(type(one) is TcpCheck for one in present[unit.title])
        added[unit.title] = pages or (await _handshake(answered) if shallow else [])
        if not pages and (untried := [port for port in answered if port.port not in openings]):
            _warn_untried(change, untried)
    try:
        await _add(change, units, added)
    except HoldfastError as error:
        _warn(change, f"a further check may be missing: {error.problem}; name it with --http")
        return present
    return {title: [*its, *added[title]] for title, its in present.items()}


async def add_named(change: GroupChange, found: Found, *, yes: bool) -> bool:
    """Add a check for each port of --http that has none, and return whether there was such a port.

    Raises HoldfastError.
    """
    group, added = (await change.in_use()).cluster().groups[change.group], dict[str, list[Check]]()
    units = [unit for unit in found.members if _is_in(group, unit)]
    for unit in units:
        pages = [check for check in _present(group, unit) if isinstance(check, HttpCheck)]
        missing = unit.http - _port_numbers(pages)
        ports = [port for port in port_check.tcp_ports(unit) if port.port in missing]
        added[unit.title] = await port_check.http_checks(ports, unit)
    if not any(added.values()):
        return False
    for title, its in added.items():
        for number in sorted(_port_numbers(its)):
            change.console.print(f"  {title} gets an `http` check on port {number}")
    await confirm("Change its group?", yes=yes, dry_run=found.dry_run, refused=False)
    await _add(change, units, added)
    change.console.print(f"{change.group} has the new check")
    return True


def _is_in(group: Group, unit: Found) -> bool:
    return bool(group.follows or preflight.resource_of(group, unit.service)[0])


def _present(group: Group, unit: Found) -> list[Check]:
    if group.follows:
        return [*group.follows.checks]
    return preflight.resource_of(group, unit.service)[1].checks


def _port_numbers(chosen: Iterable[Check]) -> set[int]:
    return {at[1] for at in map(endpoint, chosen) if at}


def _unknown(unit: Found, present: list[Check]) -> list[TcpCheck]:
    """Return the ports that might give the unit its first HTTP check."""
    if any(isinstance(check, HttpCheck) for check in present):
        return []
    greeting = _port_numbers([check for check in present if isinstance(check, HandshakeCheck)])
    ports = port_check.tcp_ports(unit)[: port_check.MOST_ASKED]
    return [p for p in ports if (p.port, "tcp") not in unit.speaks and p.port not in greeting]


async def _openings(change: GroupChange, group: Group, ports: list[TcpCheck]) -> dict[int, Opening]:
    """Return how the ports of a copy answer, from the first standby that can tell."""
    status = await change.until(lambda one: one.runs, OWNER_KNOWN_WITHIN)
    asked = [Endpoint(port.host, port.port, "tcp") for port in ports]
    for node in (node for node in group.nodes if status and node != status.owner):
        change.console.print(f"trying the protocols of its ports on a throw-away copy on {node}")
        tried = await rehearsing.rehearse(change.bus, change.group, node, identify=asked)
        if tried.result.openings:
            return tried.result.openings
        change.details.print(printable(f"{node}: {tried.result.reason}"), style="dim")
    return {}


async def _handshake(answered: Mapping[TcpCheck, Opening]) -> list[Check]:
    for port, opening in answered.items():
        greets = opening.greeting is not None
        check = HandshakeCheck(host=port.host, port=port.port, tls=True, greeting=greets)
        if opening.tls and (await checks.run(check)).ok:
            return [check]
    return []


async def _add(change: GroupChange, units: list[Found], added: Mapping[str, list[Check]]) -> None:
    if not any(added.values()):
        return
    text = (await change.in_use()).text
    await change.apply(_with_checks(text, change.group, units, added), "further checks")
    for sentence in port_check.accepted_errors(check for its in added.values() for check in its):
        _warn(change, sentence)


def _with_checks(
    file: bytes, name: str, units: list[Found], added: Mapping[str, list[Check]]
) -> New:
    """Return the file with these checks after each unit's own. Raises HoldfastError."""
    group = as_new(file).cluster.groups[name]
    try:
        document: Any = tomlkit.parse(decoded_loosely(file, NAME)[0])
        for unit in (unit for unit in units if added[unit.title]):
            table = document["groups"][name]
            if group.follows:
                table = table["follows"]
            else:
                table = table["resources"][preflight.resource_of(group, unit.service)[0]]
            if "checks" not in table:
                table["checks"] = tomlkit.array()
            for keys in map(inline_keys, added[unit.title]):
                table["checks"].append(keys if isinstance(table["checks"], Array) else dict(keys))
    except TOMLKitError as error:
        cure = "add the check with `holdfast config edit`"
        raise HoldfastError(str(error), place=f"groups.{name}", cure=cure) from error
    return as_new(tomlkit.dumps(document).encode(errors=KEEP))


def _warn_untried(change: GroupChange, ports: list[TcpCheck]) -> None:
    _warn(
        change,
        f"no copy could be asked what port {', '.join(str(port.port) for port in ports)} speaks. "
        f"If it is HTTP, run this command again with `--http {ports[0].port}`, so that its errors "
        "are noticed",
    )


def _warn(change: GroupChange, sentence: str) -> None:
    change.console.print(printable(f"! {sentence}"), style="yellow")
