"""Gives units back to systemd for good, on the node that keeps their service and on the others.

Another node has old data or none. So its units get their drop-in removed only once nothing starts
them at boot any more.
"""

import asyncio
import os
from collections.abc import Collection
from pathlib import Path

import msgspec

from holdfast.kinds import changed_settings
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.systemd import family
from holdfast.kinds.systemd.guard import UNITS, Guard, guardable
from holdfast.kinds.systemd.manager import Manager, Unit, booted, manager

MOST_UNITS = 256
"""Of one search for what starts a unit."""


class Disabled(msgspec.Struct, frozen=True, kw_only=True):
    """How a unit was kept from starting at boot: disabled units, and masked dependencies."""

    units: list[str] = []
    links: list[str] = []


async def starts_at_boot(name: str) -> bool:
    """Whether the unit does after `to_keeper`. Raises ActionFailed."""
    if changed_settings.read(Disabled, name):
        return True
    async with manager() as systemd:
        return bool(await _starters(systemd, name))


async def to_keeper(name: str) -> None:
    """Unblock the unit, and enable what `to_other_node` once disabled. Raises ActionFailed."""
    async with manager() as systemd:
        if disabled := changed_settings.read(Disabled, name):
            _unmask(disabled.links)
            if disabled.units:
                await systemd.enable(disabled.units)
            changed_settings.remove(Disabled, name)
        await _unblock(systemd, guardable(name, await family.read(systemd, name)))


async def to_other_node(names: list[str]) -> None:
    """Keep the blocked units from starting at boot, then unblock them. Raises ActionFailed."""
    if not booted():
        return
    async with manager() as systemd:
        families = {name: guardable(name, await family.read(systemd, name)) for name in names}
        blocked = {n: of for n, of in families.items() if any(Guard(u).installed for u in of)}
        everything = set[str]().union(*blocked.values())
        for name, units in blocked.items():
            await _disable(systemd, name, units, everything)
        for unit in sorted(everything):
            if starters := [one for one in await _starters(systemd, unit) if one not in everything]:
                raise ActionFailed(
                    f"{unit} stays blocked, since {starters[0]} would start it at boot: disable "
                    "that unit, or remove the dependency"
                )
        for unit in everything:
            Guard(unit).name_host("")
        if everything:
            await _unblock(systemd, everything)


async def _disable(systemd: Manager, name: str, units: set[str], everything: set[str]) -> None:
    found = [await systemd.unit(one) for one in sorted(units)]
    above = [await systemd.unit(one) for one in sorted({n for u in found for n in u.wanted_by})]
    found += [one for one in above if stands_for(one, everything)]
    if enabled := [one.name for one in found if one.enabled == "enabled"]:
        await _note(name, Disabled(units=enabled))
        await systemd.disable(enabled)
        await systemd.reload()
    # What a generator or a package wants cannot be disabled; a link to /dev/null overrides it.
    links = [
        UNITS / f"{starter}.wants" / unit
        for unit in sorted(units)
        for starter in await _starters(systemd, unit)
        if starter not in everything and unit in (await systemd.unit(starter)).wants
    ]
    if links := _absent(links):
        await _note(name, Disabled(links=list(map(str, links))))
        for link in links:
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(os.devnull)
        await systemd.reload()


def _absent(links: list[Path]) -> list[Path]:
    return [one for one in links if not os.path.lexists(one)]


def _unmask(links: list[str]) -> None:
    for link in links:
        if os.path.realpath(link) == os.devnull:
            os.unlink(link)


def stands_for(unit: Unit, units: Collection[str]) -> bool:
    """Whether the unit does nothing but start some of these, as postgresql.service does. Pure."""
    parts = set(unit.parts) & set(unit.wants)
    idle = unit.commands and all(os.path.basename(argv[0]) == "true" for argv in unit.commands)
    return bool(idle and parts and parts <= set(units))


async def _note(name: str, more: Disabled) -> None:
    known = changed_settings.read(Disabled, name) or Disabled()
    units, links = sorted({*known.units, *more.units}), sorted({*known.links, *more.links})
    await asyncio.to_thread(changed_settings.write, name, Disabled(units=units, links=links))


async def _starters(systemd: Manager, name: str) -> list[str]:
    """The units that pull this one in, and that an active target pulls in."""
    return [one for one in await _above(systemd, name) if await _in_boot(systemd, one, {name})]


async def _in_boot(systemd: Manager, name: str, seen: set[str]) -> bool:
    if name in seen:
        return False
    seen.add(name)
    if len(seen) > MOST_UNITS or (name.endswith(".target") and not (await systemd.unit(name)).down):
        return True
    for one in await _above(systemd, name):
        if await _in_boot(systemd, one, seen):
            return True
    return False


async def _above(systemd: Manager, name: str) -> list[str]:
    unit = await systemd.properties(name)
    relations = ("WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "TriggeredBy")
    return sorted({one for relation in relations for one in unit.get(relation, ())})


async def _unblock(systemd: Manager, units: set[str]) -> None:
    guards = list(map(Guard, units))
    for guard in guards:
        guard.remove()
    await systemd.reload()
    for guard in guards:
        guard.forbid()  # a mark left behind would open the next drop-in
