"""Lists files of the host, and follows links, without touching certain folders."""

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from holdfast.local import image
from holdfast.local.mounts import within

MOST_LINKS = 40


class Followed(NamedTuple):
    """Where a path leads, and the first link on the way; empty if there is none."""

    target: str
    link: str


def read_link(path: str) -> str:
    """Return what a link of the host holds; empty if the path is no link."""
    try:
        return os.readlink(image.host_root() + path)
    except OSError, ValueError:
        return ""


def route(
    path: str, avoided: Sequence[str] = (), read: Callable[[str], str] = read_link
) -> list[str]:
    """Return each link on the way along a path, and then where the path leads.

    The way ends at the first of the `avoided` folders, whose storage may hang.
    """
    at, waiting, links = "/", path.split("/"), list[str]()
    while waiting and len(links) < MOST_LINKS and not is_below(at, avoided):
        step = os.path.normpath(os.path.join(at, waiting.pop(0)))
        if target := "" if is_below(step, avoided) else read(step):
            links.append(step)
            at, waiting = "/" if target.startswith("/") else at, [*target.split("/"), *waiting]
        else:
            at = step
    return [*links, at]


def follow(path: str, avoided: Sequence[str] = ()) -> Followed:
    """Like realpath, but ends at the first of the `avoided` folders."""
    *links, target = route(path, avoided)
    return Followed(target, links[0] if links else "")


def is_file(path: str, avoided: Sequence[str] = ()) -> bool:
    """Return whether a path leads to a regular file outside the `avoided` folders."""
    target = follow(path, avoided).target
    return not is_below(target, avoided) and os.path.isfile(image.host_root() + target)


def listed(folder: str, avoided: Sequence[str] = ()) -> list[str]:
    """Return the paths in a folder of the host, in order."""
    target = follow(folder, avoided).target
    return [] if is_below(target, avoided) else sorted(entries(folder, image.host_root() + target))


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
        elif path in paths or not read_link(path):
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
