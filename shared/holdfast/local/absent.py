"""Tells "it is not there" from "it cannot be read".

Only the first may count towards a stop. A lack of descriptors or memory says nothing of the object.
pathlib does not tell them apart: `Path.glob` and `Path.exists` hide all errors.
"""

import contextlib
import errno
import fnmatch
import os
from collections.abc import Iterator
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ESRCH, errno.ENODEV)
"""The last two come from a process or a control group that ends while its file is open."""
_FORBIDDEN = (errno.EACCES, errno.EPERM)


@contextlib.contextmanager
def may_be_absent(*, or_forbidden: bool = False) -> Iterator[None]:
    """Suppress an error that says that the object does not exist, and no other.

    `or_forbidden`: for a search among all processes, of which some are never ours to read.
    """
    try:
        yield
    except OSError as error:
        if error.errno not in _ABSENT and not (or_forbidden and error.errno in _FORBIDDEN):
            raise


def exists(path: Path) -> bool:
    """As `Path.exists`. Raises OSError if that cannot be told."""
    with may_be_absent():
        path.stat()
        return True
    return False


def glob(folder: Path, pattern: str) -> list[Path]:
    """As `Path.glob` without `**`, sorted. Raises OSError for a folder that cannot be read,
    unless it is forbidden."""
    first, _, rest = pattern.partition("/")
    names = []
    with may_be_absent(or_forbidden=True):
        names = sorted(fnmatch.filter(os.listdir(folder), first))
    found = [folder / name for name in names]
    return [below for one in found for below in glob(one, rest)] if rest else found
