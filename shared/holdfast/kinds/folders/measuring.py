"""Measures the folders for the plan of a move, and finds further folders that belong to them."""

import os
import shlex
import stat
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from holdfast.kinds.folders import inspecting
from holdfast.kinds.folders.copying import walk
from holdfast.kinds.folders.owners import of_file
from holdfast.kinds.folders.task import Measured, printable
from holdfast.local import aside, mounts

CHANGING_WITHIN = 120.0
"""Seconds: a file written more recently is expected to be a part of the last pass."""
MOST_NAMED = 10
_EXPENDABLE = ("/tmp", "/var/tmp", "/var/cache", "/var/log", "/usr/share", "/etc/timezone")  # noqa: S108
"""What a container mounts from these may stay on the node, unless it can be moved."""


@dataclass
class _Folder:
    """One measured folder. Sizes are bytes."""

    used: int = 0
    entries: int = 0
    changing: int = 0
    owners: set[tuple[int, int]] = field(default_factory=set)
    links: list[str] = field(default_factory=list)


def measure(given: Sequence[str], service: Sequence[int], *, follow: bool) -> Measured:
    """`service`: its processes. `follow`: it runs on the host, so its links lead to more data."""
    found, unmovable, table = dict[str, _Folder](), [], mounts.read()
    waiting = sorted(map(os.path.realpath, given))
    while waiting:
        path = waiting.pop(0)
        if _within(path, found):
            continue
        if why := inspecting.unmovable(path):
            why += f"; or accept with `--leave {shlex.quote(path)}` that it stays"
            unmovable += [] if not follow and _within(path, _EXPENDABLE) else [why]
            continue
        found = {inner: one for inner, one in found.items() if not mounts.within(inner, path)}
        found[path] = _measured(path)
        links = _outward(found[path].links, found) if follow else ()
        waiting += [target for link, target in links if _is_data(table, link, target)]
    problems = inspecting.writers(list(found), service)
    originals = filter(None, (aside.find(path, aside.KEPT) for path in found))
    problems += [f"{original} exists: move it away" for original in originals]
    owners = {owner for one in found.values() for owner in one.owners}
    return Measured(
        used={path: found[path].used for path in sorted(found)},
        files=sum(one.entries for one in found.values()),
        changing=sum(one.changing for one in found.values()),
        users=sorted({user for user, _ in owners}),
        groups=sorted({group for _, group in owners}),
        unmovable=_some(unmovable),
        problems=_some(problems),
        warnings=_some(_left_behind(found) if follow else ()),
    )


def _measured(path: str) -> _Folder:
    top, recent = os.stat(path), time.time() - CHANGING_WITHIN
    folder = _Folder(owners=set(of_file(path, top)))
    for name, about in walk(path):
        names = about.st_nlink if stat.S_ISREG(about.st_mode) else 1
        size = 512 * about.st_blocks // max(names, 1)
        folder.used += size
        folder.entries += 1
        folder.changing += size if about.st_ctime > recent else 0
        folder.owners.update(of_file(f"{path}/{name}", about))
        if stat.S_ISLNK(about.st_mode):
            folder.links.append(f"{path}/{name}")
    return folder


def _outward(links: list[str], moved: Iterable[str]) -> Iterator[tuple[str, str]]:
    """The links that lead out of the moved folders and not to software, with their targets."""
    for link in links:
        target = os.path.realpath(link)
        software = _within(target, inspecting.NOT_DATA) and not _within(target, ["/usr/local"])
        if os.path.exists(target) and not software and not _within(target, moved):
            yield link, target


def _is_data(table: list[mounts.Mount], link: str, target: str) -> bool:
    """Whether the target is a local folder, as that of PostgreSQL's `pg_wal` may be.

    A link of the service's user must not have somebody else's folder moved.
    """
    mount, about = mounts.holding(table, target), os.stat(target)
    local = mount is None or not mounts.is_shared_storage(mount.type)
    return local and stat.S_ISDIR(about.st_mode) and os.lstat(link).st_uid in (0, about.st_uid)


def _left_behind(found: dict[str, _Folder]) -> Iterator[str]:
    for path, folder in found.items():
        for link, target in _outward(folder.links, found):
            yield f"{link} leads to {target}, which is not moved"
        parent = os.path.dirname(path)
        if os.stat(parent).st_uid == os.stat(path).st_uid != 0:
            beside = (f"{parent}/{name}" for name in os.listdir(parent) if name[0] != ".")
            for other in sorted(beside):
                if not any(mounts.within(one, other) for one in found):
                    yield f"{other} is not moved: if it is data, add --data {parent}"


def _within(path: str, folders: Iterable[str]) -> bool:
    return any(mounts.within(path, folder) for folder in folders)


def _some(sentences: Iterable[str]) -> list[str]:
    return list(map(printable, dict.fromkeys(sentences)))[:MOST_NAMED]
