"""Where a path leads through links and bind mounts: a file system, and a path on it."""

import errno
import os
from collections.abc import Sequence

from holdfast.local import mounts

MOST_LINKS = 40


def place_of(path: str, table: Sequence[mounts.Mount], root: str = "") -> str:
    """As `DEVICE:/PATH`, equal for all paths to one folder, even if that does not exist yet.

    `root` is the prefix by which the host's files are reached. Empty if links form a loop.
    """
    try:
        real = _resolved(path, root)
    except OSError:
        return ""
    mount = mounts.holding(table, real)
    if mount is None:
        return f":{real}"
    inner = os.path.join(mount.root, os.path.relpath(real, mount.point))
    return f"{mount.device}:{os.path.normpath(inner)}"


def _resolved(path: str, root: str) -> str:
    """Like os.path.realpath, with absolute links taken from `root`. Raises OSError."""
    done, waiting, links = "/", path.split("/"), 0
    while waiting:
        step = os.path.normpath(os.path.join(done, waiting.pop(0)))
        if not os.path.islink(root + step):
            done = step
            continue
        if (links := links + 1) > MOST_LINKS:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
        target = os.readlink(root + step)
        done = "/" if target.startswith("/") else done
        waiting[:0] = target.split("/")
    return done
