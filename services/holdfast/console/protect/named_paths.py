"""The paths that a service names, and those by which it may reach its data."""

import contextlib
import os
import re
import stat
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from pathlib import PurePosixPath

from holdfast.local import mounts, written
from holdfast.local.places import place_of

MOST_BYTES, MOST_PATHS, LONGEST_PATH = 1 << 20, 2000, 400
LINK_DEPTH, MOST_ENTRIES = 4, 200_000
"""The bounds of the search for links. /var/lib/postgresql/15 has the depth 4."""
_HOMES = ("/home", "/root")
_BARE = re.compile(r"(?<![\w:/.$}~)*@+-])(/[\w@+.-][\w@+./-]*)([%$]?)")
_QUOTED = re.compile(r'"(/[^"]+)"' r"|'(/[^']+)'")


def in_text(text: str, *, templates: bool = False) -> list[str]:
    """The absolute paths in settings or a command. Pure.

    `templates`: also the beginning of a path with a variable. In a unit that is often the folder
    of all instances, as in /var/lib/postgresql/%I.
    """
    found = []
    for line in map(str.strip, text.splitlines()):
        if not line.startswith(("#", ";")):
            quoted = [double or single for double, single in _QUOTED.findall(line)]
            value = line.rpartition("=")[2].strip()  # may hold blanks without quotes
            bare = [path for path, variable in _BARE.findall(line) if templates or not variable]
            found += [*bare, *quoted, *[value] * value.startswith("/")]
    usable = (one for one in found if len(one) <= LONGEST_PATH and one.isprintable())
    return list(dict.fromkeys("/" + os.path.normpath(one).lstrip("/") for one in usable))


def in_files(files: Iterable[str], *, templates: bool = False) -> list[str]:
    """The absolute paths in configuration files."""
    found = dict[str, None]()
    for file in files:
        with contextlib.suppress(OSError), open(file, "rb") as opened:
            if b"\0" not in (content := opened.read(MOST_BYTES)):
                found |= dict.fromkeys(
                    in_text(content.decode("utf-8-sig", "replace"), templates=templates)
                )
    return list(found)[:MOST_PATHS]


def links(skip: Sequence[str]) -> list[str]:
    """The links near the top of the local disks: a program may use one that no setting names."""

    def enter(path: str, _: os.stat_result) -> bool:
        return path.count("/") < LINK_DEPTH and path not in (*_HOMES, written.SHARE, *skip)

    entries = islice(written.walk(enter), MOST_ENTRIES)
    return [path for path, about in entries if stat.S_ISLNK(about.st_mode) and path.isprintable()]


def aliases(paths: Iterable[str], folders: Sequence[str]) -> dict[str, str]:
    """Those of the paths that lead to the folders by a link or a bind mount, with their targets."""
    table = mounts.read()
    places = {folder: place_of(folder, table) for folder in folders}
    found = dict(pair for path in paths for pair in _aliases(path, places, table))
    return {alias: target for alias, target in sorted(found.items()) if alias != target}


def _aliases(
    path: str, places: dict[str, str], table: list[mounts.Mount]
) -> Iterator[tuple[str, str]]:
    # The shortest beginning that leads into a folder: what follows it moves with the data.
    place = ""
    for start in map(str, (*reversed(PurePosixPath(path).parents), path)):
        place = place_of(start, table)
        for folder, there in places.items():
            if place and mounts.within(place, there):
                yield start, folder + place.removeprefix(there)
                return
    for folder, there in places.items():
        if place and mounts.within(there, place):
            yield os.path.join(path, there.removeprefix(place).lstrip("/")), folder
