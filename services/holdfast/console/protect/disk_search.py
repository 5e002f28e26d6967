"""Searches the disks for the files of a service that would stay, whatever their age."""

import asyncio
import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from holdfast.bus.bus import Bus
from holdfast.config import ClusterFile, moving
from holdfast.console.protect import idle_data
from holdfast.console.protect.draft import Extra, Found
from holdfast.console.protect.processes import outermost
from holdfast.console.protect.surveying import ask
from holdfast.kinds.systemd import packages
from holdfast.local import replicas, written
from holdfast.local.mounts import within
from holdfast.local.threads import in_thread
from holdfast.wire.comparisons import Replicas
from holdfast.wire.surveys import Proposal


async def searched(
    bus: Bus, cluster: ClusterFile, found: Found, nodes: Sequence[str], decided: Sequence[str]
) -> Found:
    """Return the service with its files outside the paths `decided`, but for its programs.

    The first node is this host. Raises Unreachable.
    """
    if found.contained:
        return found
    groups = (name for name, group in cluster.groups.items() if nodes[0] in group.nodes)
    mounted = [folder for name in groups for folder in moving.folders(cluster, name, nodes[0])]
    skip = [*found.written, *decided, *map(os.path.realpath, decided), *mounted]
    scan, tops = await _in_background(partial(search, found, skip))
    parts = replicas.parts(tops)
    programs = await _programs(bus, found, nodes[1:], sorted(set(parts.values())), skip)
    extras = [
        Extra(written.folder_of(one.path), one.nature, one.path)
        for one in scan.files
        if one.nature != "data"
    ]
    extras += undecided(tops, parts, programs)
    unsearched = scan.stopped_in
    if found.for_people:
        people, stopped_in = await _in_background(partial(idle_data.of_people, skip))
        extras, unsearched = [*extras, *people], unsearched or stopped_in
    return replace(found, extras=[*found.extras, *extras], unsearched=unsearched)


def search(found: Found, skip: Sequence[str]) -> tuple[written.Scan, dict[str, str]]:
    """Return the service's files, and for each that holds data the folder that would move."""
    if found.uids:
        scan = written.search(found.uids, skip=skip)
        data = (one.path for one in scan.files if one.nature == "data")
        return scan, {file: written.folder_of(file, skip) for file in data}
    # Root owns the files of many others, so only the folders that the service names are searched.
    folders = outermost(found.may_write)
    scan = written.search(None, skip=skip, only=folders)
    data = (one.path for one in scan.files if one.nature == "data")
    return scan, {file: next(top for top in folders if within(file, top)) for file in data}


def undecided(tops: dict[str, str], parts: dict[str, str], programs: set[str]) -> list[Extra]:
    """Return the data among the files. Beside programs, only its own folder is named. Pure."""
    mixed = {tops[file] for file, part in parts.items() if part in programs}
    return [
        Extra(part.rstrip("/") if tops[file] in mixed else tops[file], "data", file)
        for file, part in parts.items()
        if part not in programs
    ]


async def _programs(
    bus: Bus, found: Found, others: Sequence[str], parts: list[str], skip: Sequence[str]
) -> set[str]:
    """Return the parts that the other nodes have too, or that packages have installed."""
    of_root = not found.uids
    digests = await _in_background(partial(replicas.digests, parts, skip, of_root=of_root))
    equal = set(digests)
    if digests and others:
        question = Replicas.of(digests, skip, of_root=of_root)
        answers = await ask(bus, Proposal(service=found.service, replicas=question), list(others))
        equal = equal.intersection(*(answer.equal for answer in answers.values()))
    rest = [part for part in digests if part not in equal]
    listed = await _in_background(
        lambda: {part: replicas.files(part, skip, of_root=of_root) for part in rest}
    )
    return equal | await packages.wholly_installed(listed)


async def _in_background[T](work: Callable[[], T]) -> T:
    """Unlike `asyncio.to_thread`, this lets Ctrl-C end the command during a long search."""
    return await asyncio.wrap_future(in_thread(work))
