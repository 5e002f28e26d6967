"""Accounts for all that a service writes: each path moves, stays, or needs a decision."""

import asyncio
import contextlib
import grp
import os
import pwd
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, replace

import psutil

from holdfast.config.model import Group
from holdfast.console.protect import idle_data, named_paths, processes, questions
from holdfast.console.protect.draft import Found, Owners
from holdfast.console.protect.processes import below, outermost
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.folders.inspecting import holds_others
from holdfast.kinds.setup import files_of, setup_of
from holdfast.kinds.systemd import family, packages
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import written

_DYNAMIC = range(61_184, 65_536)
"""The ids of systemd's dynamic users, and of nobody."""
_OF_LOGINS = re.compile(r"/pam\.d/|/libpam\.so")
_NATURES = {"log": "logs", "cache": "a cache, or temporary files"}


@dataclass(frozen=True, kw_only=True)
class Account:
    """Sentences about the paths that do not follow the group."""

    staying: list[str]
    undecided: list[str]


async def completed(found: Found, leave: Sequence[str]) -> Found:
    """The service with the files that it does not hold open now, and without the paths `leave`.

    Raises HoldfastError, ActionFailed.
    """
    if found.contained:
        paths = [*found.written, *found.read]
        return replace(found, named=paths, written=[p for p in found.written if p not in leave])
    running = [pid for unit in found.members for pid in unit.pids]
    leave = [*leave, *await asyncio.to_thread(processes.empty_jails, running)]
    setups = [await setup_of(one.service) for one in found.members]
    files = [file for setup in setups for file in files_of(setup)]
    whole = await asyncio.to_thread(_of_units, found, files, leave)
    pids = [pid for one in found.members for pid in one.pids]
    idle, for_people = list[str](), False
    for unit, setup in zip(found.members, setups, strict=True):
        if not unit.pids:
            continue
        alone = not any(_neighbours(processes.accounts(unit.pids), pids))
        named = named_paths.in_files(files_of(setup), templates="@" not in unit.title)
        own = [*await packages.contents(setup.packages), *processes.libraries(unit.pids)]
        logins = any(map(_OF_LOGINS.search, own)) or idle_data.names_homes(files_of(setup))
        as_others = processes.regain_root(unit.pids) or (logins and processes.have_root(unit.pids))
        idle += await asyncio.to_thread(
            idle_data.of_unit, unit, named, setup.packages, alone=alone, as_others=as_others
        )
        for_people |= as_others
    own = await asyncio.to_thread(_unshared, [*whole.may_write, *idle])
    idle = await asyncio.to_thread(idle_data.movable, idle, pids, leave)
    return replace(whole, idle=idle, may_write=own, for_people=for_people)


async def pids_of(group: Group, found: Found) -> list[int]:
    """The processes of a protected service and of its group's other units. Raises HoldfastError."""
    units = [one.name for one in group.resources.values() if isinstance(one, SystemdResource)]
    try:
        cgroups = [one for unit in units for one in await family.of_daemons(unit)]
    except ActionFailed as error:
        raise HoldfastError(str(error), place=found.title, cure="correct that first") from error
    return [*found.pids, *(pid for one in cgroups for pid in one.pids())]


def _of_units(found: Found, files: list[str], leave: Sequence[str]) -> Found:
    pids = [pid for one in found.members for pid in one.pids]
    uids = frozenset(uid for one in found.members for uid in processes.accounts(one.pids))
    told, notes = questions.ask(pids)
    named = [*named_paths.in_files(files), *named_paths.in_text(processes.commands(pids))]
    data = [path for one in found.members for path in one.written]
    data += [folder for path in told if (folder := _folder_of(path))]
    data += [path for path in named if _is_own_folder(path, uids)]
    left = {*leave, *map(os.path.realpath, leave)}
    kept = outermost(real for path in data if (real := os.path.realpath(path)) not in left)
    dependents = {name for one in found.members for name in one.dependents}
    notes += [
        f"{name} stops with it, and would not start again: add --with {name}, or disable that unit"
        for name in sorted(dependents - {one.title for one in found.members})
    ]
    return replace(
        found,
        written=kept,
        extras=[extra for one in found.members for extra in one.extras],
        may_write=[path for path in named if _is_own_folder(path, {0, processes.NOBODY})],
        named=[*data, *named],
        uids=uids,
        notes=[*notes, *_partners(uids, pids)],
    )


def _unshared(folders: Sequence[str]) -> list[str]:
    real = (path for path in map(os.path.realpath, folders) if not below(path, [written.SHARE]))
    return [path for path in real if written.is_searched(path) and not holds_others(path)]


def _folder_of(path: str) -> str:
    """The data folder that a server means by a folder, a file, or the beginning of files' names."""
    if below(path, processes.NEVER_DATA) or (os.path.isfile(path) and os.access(path, os.X_OK)):
        return ""
    return next(filter(os.path.isdir, (path, os.path.dirname(path).rstrip("/"))), "")


def _is_own_folder(path: str, uids: Set[int]) -> bool:
    with contextlib.suppress(OSError):
        if not below(path, (*processes.NEVER_DATA, written.LOGS)) and os.path.isdir(path):
            return os.stat(path).st_uid in uids
    return False


def _neighbours(uids: Set[int], own: Sequence[int]) -> Iterator[tuple[str, psutil.Process]]:
    """The processes of other units that run as the service's users."""
    known = {"", *map(processes.service_of, own)}
    for process in psutil.process_iter(["uids"]) if uids else ():
        ids = process.info["uids"]
        if ids and ids.real in uids and (unit := processes.service_of(process.pid)) not in known:
            yield unit, process


def _partners(uids: Set[int], own: Sequence[int]) -> list[str]:
    """A sentence for each of those units that takes requests, as php-fpm does beside nginx."""
    found = dict[str, str]()
    for unit, process in _neighbours(uids, own):
        with contextlib.suppress(psutil.Error):
            if unit not in found and any(one.laddr for one in process.net_connections("all")):
                found[unit] = process.username()
    return [
        f"{unit} also runs as {user}: if it belongs to the service, add --with {unit}"
        for unit, user in sorted(found.items())
    ]


def owners(found: Found, uids: Iterable[int], gids: Iterable[int]) -> Owners:
    """The names of the service's users and of the ids that own its data.

    A container's ids are those of its image, and systemd sets those of a dynamic user itself.
    """
    if found.contained:
        return Owners({}, {})
    users, groups = dict[str, int](), dict[str, int]()
    for uid in sorted({*found.uids, *uids}.difference([0], _DYNAMIC)):
        with contextlib.suppress(KeyError):
            entry = pwd.getpwuid(uid)
            users[entry.pw_name], gids = uid, [*gids, *[entry.pw_gid] * (uid in found.uids)]
    for gid in sorted({*gids}.difference([0], _DYNAMIC)):
        with contextlib.suppress(KeyError):
            groups[grp.getgrgid(gid).gr_name] = gid
    return Owners(users, groups)


def aliases(found: Found, folders: Sequence[str], leave: Sequence[str]) -> dict[str, str]:
    """The other paths by which the service may reach these folders, with their targets."""
    paths = [*found.named, *([] if found.contained else named_paths.links(folders))]
    pairs = named_paths.aliases(paths, folders).items()
    return {alias: target for alias, target in pairs if not below(alias, leave)}


def account(found: Found, following: Sequence[str], leave: Sequence[str]) -> Account:
    """`following`: the folders that move or are shared. `leave`: the operator's decisions. Pure."""
    staying = {path: path for path in found.written if not below(path, following)}
    staying |= {path: f"{path}, as you asked" for path in leave}
    undecided, known = dict[str, str](), [*following, *found.written]
    extras = (one for one in found.extras if one.container or not below(one.file, known))
    for extra in sorted(extras, key=lambda one: (one.nature != "data", one)):
        place = (
            f"{extra.path} in the container {extra.container}" if extra.container else extra.path
        )
        if below(extra.file, leave) or place in undecided:
            continue
        if extra.nature != "data":
            staying.setdefault(place, f"{place}: {_NATURES[extra.nature]}")
            continue
        path = shlex.quote(extra.path)
        movable = not extra.container and extra.path != extra.file
        cure = f"move it with `--data {path}`" if movable else "put it on a volume"
        undecided[place] = (
            f"{place} would stay on this node, and {extra.file} is no log or cache: {cure}, or "
            f"accept that with `--leave {path}`"
        )
    if found.unsearched:
        undecided[found.unsearched] = (
            f"the search for its files has run out of time in {found.unsearched}: name the large "
            "folders of this host, each with --data if it is the service's, or else with --leave"
        )
    return Account(staying=sorted(staying.values()), undecided=sorted(undecided.values()))
