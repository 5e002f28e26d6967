"""Keeps the files and folders that Holdfast sets aside where only root can reach them.

A service may serve whatever lies beside its data, and a backup job may copy it. So PATH is renamed
to `/var/lib/holdfast-originals/PATH` with a suffix. A rename cannot leave its file system, so any
other disk has the folder `.holdfast-originals` at its top instead.

Version 1.1.0 left these files beside PATH. They are still found there, until `put` takes them.
"""

import contextlib
import errno
import os
import re
import stat
import time
from collections.abc import Iterator
from pathlib import Path

from holdfast.local import absent, mounts
from holdfast.local.files import sync_folder

ORIGINALS = Path("/var/lib/holdfast-originals")
ON_OTHER_DISKS = ".holdfast-originals"
KEPT = ".before-holdfast"
"""The suffix of an original once a volume has its data."""
MOVING = ".holdfast-moving"
"""The suffix of an original while it is undecided which side has the data."""
RETURNING = ".holdfast-returning"
"""The suffix of the copy that `holdfast unprotect` makes."""
_NAME = re.compile(
    r"(?s)(?P<name>.+)(?P<suffix>\.before-holdfast(-\d[\d-]*)?"
    r"|\.holdfast-((moving|returning)(-\d[\d-]*)?|(original|replaced|stray)-\d[\d-]*))"
)
_UNUSABLE = (errno.EXDEV, errno.EROFS, errno.EPERM, errno.EACCES, errno.ENOTDIR, errno.ELOOP)
"""After these errors the next folder is tried. A project quota also refuses with EXDEV."""


def split(entry: str) -> tuple[str, str] | None:
    """Return the path and the suffix of something that is named as set aside. Pure."""
    folder, name = os.path.split(entry)
    match = _NAME.fullmatch(name)
    return (os.path.join(folder, match["name"]), match["suffix"]) if match else None


def timestamp() -> str:
    """Return the ending that tells several folders with the same suffix apart."""
    return time.strftime("-%Y%m%d-%H%M%S")


def find(path: str, suffix: str) -> str:
    """Return where `path` is kept with this suffix, or "" if it is not. Raises OSError."""
    for stem in _stems(path):
        with absent.may_be_absent():
            if not stat.S_ISLNK(os.lstat(stem + suffix).st_mode):
                return stem + suffix
    return ""


def find_all(path: str) -> list[str]:
    """Return everything that is kept of `path`. Raises OSError."""
    return [entry for stem in _stems(path) for entry in find_beside(stem)]


def find_beside(path: str) -> list[str]:
    """Return what is kept of `path` in its own parent folder. Raises OSError."""
    entries = map(str, absent.glob(Path(path).parent, "*"))
    return [entry for entry in entries if (parts := split(entry)) and parts[0] == path]


def put(source: str, path: str, suffix: str) -> str:
    """Durably rename `source` to where `path` is kept with this suffix, and return that name.

    Whatever has that name already is kept, too. Raises OSError.
    """
    parent = _widest(Path(path).parent)
    failure = OSError(errno.EXDEV, "no folder on its file system can take it", source)
    for place, inner in _places(parent):
        if not _share_file_system(place.parent, parent):
            continue
        target = str(place / inner / Path(path).name) + suffix
        try:
            _make_private(place, inner)
            if target != source:
                _vacate(target)
                rename(source, target)
            return target
        except OSError as error:
            if error.errno not in _UNUSABLE:
                raise
            failure = error
    raise failure


def make_folder(path: str, suffix: str) -> str:
    """Return the folder that is kept of `path` with this suffix, or a new one. Raises OSError."""
    if not (folder := find(path, suffix)):
        # Only there does it inherit the quota, the label and the encryption that `path` needs.
        os.mkdir(folder := path + suffix, 0o700)
    return put(folder, path, suffix)


def rename(old: str, new: str) -> None:
    """Rename durably, also between two mounts of one file system. Raises OSError."""
    source, target = (_widest(Path(one).parent) / Path(one).name for one in (old, new))
    os.rename(source, target)
    for folder in dict.fromkeys([target.parent, source.parent]):
        sync_folder(folder)


def _vacate(target: str) -> None:
    if os.path.lexists(target):
        older = target + timestamp()
        while os.path.lexists(older):
            older += "-1"
        rename(target, older)


def _stems(path: str) -> list[str]:
    """Return each name that `path` may have with a suffix. One beside it is the newest."""
    parent, name = Path(path).parent, Path(path).name
    places = (*_places(_widest(parent)), *_places(Path(os.path.realpath(parent))))
    return list(dict.fromkeys([path, *(str(place / inner / name) for place, inner in places)]))


def _places(parent: Path) -> Iterator[tuple[Path, Path]]:
    """Yield the folders for what lies in `parent`, the farthest first, with a path in each."""
    yield ORIGINALS, parent.relative_to("/")
    for top in reversed((parent, *parent.parents)):
        if not _is_planted(place := top / ON_OTHER_DISKS):
            yield place, parent.relative_to(top)


def _is_planted(place: Path) -> bool:
    """Return whether a user has made this folder where everybody may make one."""
    with absent.may_be_absent(or_forbidden=True):
        return bool(place.lstat().st_uid and place.parent.stat().st_mode & stat.S_ISVTX)
    return False


def _share_file_system(first: Path, second: Path) -> bool:
    """A subvolume of btrfs has a device number of its own, but no mount."""
    table = mounts.read()
    first_mount, second_mount = (mounts.holding(table, str(one)) for one in (first, second))
    return first_mount == second_mount and first.stat().st_dev == second.stat().st_dev


def _widest(folder: Path) -> Path:
    """Return the folder's path in the mount that shows the most of its file system.

    A web root that is a bind mount has no room outside it, but the mount of its disk has.
    """
    folder, table = Path(os.path.realpath(folder)), mounts.read()
    if (home := mounts.holding(table, str(folder))) is None:
        return folder
    on_disk = Path(home.root, folder.relative_to(home.point))
    for wider in sorted(table, key=lambda mount: len(mount.root)):
        usable = wider.device == home.device and not wider.read_only
        if usable and Path(wider.root) in Path(home.root).parents:
            alias = Path(wider.point, on_disk.relative_to(wider.root))
            with contextlib.suppress(OSError):
                if mounts.holding(table, str(alias)) == wider and alias.samefile(folder):
                    return alias
    return folder


def _make_private(place: Path, inner: Path) -> None:
    """Make the folders, and close them again if a recursive `chown` or `chmod` has opened them."""
    for folder in (place / one for one in reversed((inner, *inner.parents))):
        with contextlib.suppress(FileExistsError):
            folder.mkdir(mode=0o700)
            sync_folder(folder.parent)
        about = folder.lstat()
        if (about.st_uid, about.st_mode) == (os.geteuid(), stat.S_IFDIR | 0o700):
            continue
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            os.fchown(descriptor, os.geteuid(), -1)
            os.fchmod(descriptor, 0o700)
        finally:
            os.close(descriptor)
