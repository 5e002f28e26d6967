"""Finds the user and group ids that own files, or that their ACLs name."""

import contextlib
import os
import stat
import struct
import time
from collections.abc import Collection, Iterator, Sequence

import msgspec

from holdfast.local import mounts

_ACLS = ("system.posix_acl_access", "system.posix_acl_default")
_ACL_USER, _ACL_GROUP = 0x02, 0x08
SEARCH_WITHIN = 3600.0
"""Seconds after which a search ends with what it has found."""
MOST_IDS = 10_000


class Search(msgspec.Struct, frozen=True):
    """The folders to search by resource, and the paths within them that are left out."""

    folders: dict[str, list[str]]
    skipped: list[str]


class Found(msgspec.Struct, frozen=True):
    """The path of one file for each id."""

    users: dict[int, str]
    groups: dict[int, str]


def of_file(path: str, about: os.stat_result) -> Iterator[tuple[int, int]]:
    """Yield the user and group of a file, and each that its ACLs name, paired with root."""
    yield about.st_uid, about.st_gid
    with contextlib.suppress(OSError):
        for name in set(os.listxattr(path, follow_symlinks=False)).intersection(_ACLS):
            for tag, _, number in struct.iter_unpack("<HHI", os.getxattr(path, name)[4:]):
                if tag in (_ACL_USER, _ACL_GROUP):
                    yield (number, 0) if tag == _ACL_USER else (0, number)


def search(task: Search) -> dict[str, Found]:
    """Return the owners by resource. Raises OSError."""
    os.nice(19)
    deadline, table = time.monotonic() + SEARCH_WITHIN, mounts.read()
    # Such a server may go by names, and not by the ids that this node shows.
    shares = (one for one in table if mounts.is_shared_storage(one.type))
    skipped = {*task.skipped, *(one.point for one in shares if "sec=sys" not in one.options)}
    found = {resource: Found({}, {}) for resource in task.folders}
    for resource, folders in task.folders.items():
        users, groups = found[resource].users, found[resource].groups
        for path, about in _walk(folders, skipped):
            if time.monotonic() > deadline:
                return found
            for user, group in of_file(path, about):
                for known, number in ((users, user), (groups, group)):
                    if number not in known and len(known) < MOST_IDS:
                        known[number] = os.fsencode(path).decode(errors="replace")
    return found


def _walk(folders: Sequence[str], skipped: Collection[str]) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the folders and their content, without what other resources have mounted within."""
    for top in folders:
        if any(mounts.within(top, one) for one in skipped):
            continue
        left_out = {*skipped, *(one.point for one in mounts.below(mounts.read(), top))}
        waiting = [os.path.realpath(top)]
        while waiting:
            with contextlib.suppress(OSError):
                yield (path := waiting.pop()), (about := os.lstat(path))
                if stat.S_ISDIR(about.st_mode):
                    inner = (os.path.join(path, name) for name in os.listdir(path))
                    waiting += [one for one in inner if one not in left_out]
