"""Lists files of the host, and follows links, without touching certain folders."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from holdfast.local import image
from holdfast.local.mounts import within

MOST_LINKS = 40


class Followed(NamedTuple):
    """Where a path leads, and the first link on the way; empty if there is none."""

    target: str
    link: str


def follow(path: str, avoided: Sequence[str] = ()) -> Followed:
    """Like realpath, but ends at the first of the `avoided` folders, whose storage may hang."""
    at, waiting, links = "/", path.split("/"), list[str]()
    while waiting and len(links) < MOST_LINKS and not is_below(at, avoided):
        step = os.path.normpath(os.path.join(at, waiting.pop(0)))
        if target := "" if is_below(step, avoided) else _read_link(step):
            links.append(step)
            at, waiting = "/" if target.startswith("/") else at, [*target.split("/"), *waiting]
        else:
            at = step
    return Followed(at, links[0] if links else "")


def files(paths: Collection[str], avoided: Sequence[str] = ()) -> Iterator[tuple[str, str]]:
    """Each regular file at or below `paths`, in order: its path, and a path that opens it.

    A link to a folder is followed only if it is one of `paths`.
    """
    waiting = sorted(set(paths), reverse=True)
    while waiting:
        path = waiting.pop()
        target = follow(path, avoided).target
        if is_below(target, avoided):
            continue
        if os.path.isfile(real := image.host_root() + target):
            yield path, real
        elif path in paths or not _read_link(path):
            waiting += sorted(entries(path, real), reverse=True)


def entries(folder: str, real: str) -> list[str]:
    """The paths of a folder's entries; none if the folder cannot be read."""
    try:
        return [os.path.join(folder, name) for name in os.listdir(real)]
    except OSError:
        return []


def is_below(path: str, folders: Iterable[str]) -> bool:
    """Whether a path is one of the folders, or lies in one. Pure."""
    return any(within(path, folder) for folder in folders)


def _read_link(path: str) -> str:
    try:
        return os.readlink(image.host_root() + path)
    except (OSError, ValueError):
        return ""
