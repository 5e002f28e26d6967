"""What the event log is verified against, and the acknowledgement of lost events."""

import asyncio
import dataclasses
import getpass
from collections.abc import Iterable, Sequence
from pathlib import Path

from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import heads as remembered
from holdfast.client.configurations import Revision, fetch_service_keys
from holdfast.client.connection import (
    Target,
    Unreachable,
    connected,
)
from holdfast.client.leader import LEADER_WITHIN
from holdfast.client.terminal import plain, warn
from holdfast.console.config.verified import MEMORY, Verifier, current_operators, known_operators
from holdfast.errors import HoldfastError
from holdfast.events.audit import Finding, Kind, Report
from holdfast.history import audit
from holdfast.keys import operators, service_keys
from holdfast.keys.heads import place_of, read_keys
from holdfast.keys.operators import Operators
from holdfast.wire.audit import Heads, LossRequest


async def acknowledge(where: Target, places: list[str], reason: str) -> bool:
    """Acknowledge the lost events of these places. False if there are none."""
    console = plain()
    async with connected(where) as bus:
        basis = await live_basis(bus, where, [])
        recorder = place_of(some_heads(basis.heads)[0].source)
        report = await audit.audit(bus, lambda _done, _all: None, basis, signed=True)
        lost = _losses(report, places, where.cluster.places())
        request = LossRequest(operator=getpass.getuser(), places=places, reason=reason)
        sources = {one.source for one in lost}
        ends = [end for one in report.producers if one.source in sources for end in one.ends]
        await remembered.acknowledge(bus, recorder, request, [one.loss for one in lost], ends)
    for one in lost:
        console.print(Text(f"acknowledged: {one.kind} of {one.source}: {one.detail}"))
    if not lost:
        console.print(Text(f"The record shows no loss of {', '.join(places)} to acknowledge"))
    if others := len(set(report.findings) - set(lost)):
        note = f"Other findings remain ({others}): see `holdfast audit verify`"
        console.print(Text(note, "yellow"))
    return bool(lost)


def _losses(report: Report, places: list[str], configured: Iterable[str]) -> list[Finding]:
    """A missing cause does not say whose event it was, so each counts for any place."""
    sources = [one.source for one in report.producers] + [one.source for one in report.findings]
    known = {*configured, *map(place_of, sources)} - {""}
    for place in places:
        if place not in known:
            cure = f"one of: {', '.join(sorted(known))}"
            raise HoldfastError("there is no such place", place=place, cure=cure)
    lost = report.losses()
    return [one for one in lost if one.kind is Kind.ORPHAN or place_of(one.source) in places]


def some_heads(heads: Sequence[Heads]) -> Sequence[Heads]:
    if not heads:
        raise Unreachable("no notifier answered", place="ha.admin.audit-*", cure=remembered.NOBODY)
    return heads


async def live_basis(bus: Bus, where: Target, saved: list[Heads]) -> audit.Basis:
    in_use = await _in_use(Verifier(bus, where))
    asked = await remembered.ask(bus, where.cluster.places())
    basis = dataclasses.replace(stored_basis(where.secrets, saved + asked), in_use=in_use)
    return basis if basis.keys else await _with_offered_keys(bus, where.secrets, basis)


async def _with_offered_keys(bus: Bus, secrets: Path, basis: audit.Basis) -> audit.Basis:
    """A person's folder has no keys of services, so take the signed lists from a decider."""
    try:
        listed, offered = await current_operators(bus, secrets), await fetch_service_keys(bus)
    except Unreachable:
        return basis  # the report names what is missing
    if not listed.serial:
        return basis
    keys = service_keys.accept(offered, listed.signer) if offered else None
    return dataclasses.replace(basis, operators=listed, keys=keys)


def stored_basis(secrets: Path | None, heads: list[Heads]) -> audit.Basis:
    if secrets is None:
        return audit.Basis(heads=heads)
    return audit.Basis(operators=_operators(secrets), keys=read_keys(secrets), heads=heads)


async def _in_use(verifier: Verifier) -> Revision | None:
    """The record can be verified without a leader, too."""
    try:
        async with asyncio.timeout(LEADER_WITHIN):
            return await verifier.examine()
    except TimeoutError, HoldfastError:
        note = "no leader tells the configuration in use, so that is not compared with the record"
        warn(note)
        return None


def _operators(secrets: Path) -> Operators | None:
    """None where no list of the operators is at hand."""
    if any((secrets / name).exists() for name in (operators.FILE, operators.REGISTER, MEMORY)):
        known = known_operators(secrets)
        if known.serial or (secrets / operators.REGISTER).exists():
            return known
    return None
