"""Makes the missing mount points of the folders, and removes what it has made."""

import contextlib
import os
from pathlib import Path

MADE = "trusted.holdfast.made"
"""The extended attribute of a folder that `make` has made."""


def make(path: str, mode: int = 0o700) -> None:
    """Only root can write below the mount, and everybody can pass its parents. Raises OSError."""
    if os.path.lexists(path):
        return
    make(os.path.dirname(path), 0o755)
    umask = os.umask(0)
    try:
        os.mkdir(path, mode)
    except FileExistsError:  # another group's start has made this parent
        return
    finally:
        os.umask(umask)
    with contextlib.suppress(OSError):  # without the mark, the folder only stays for good
        os.setxattr(path, MADE, b"")


def remove(path: str) -> None:
    """Remove a mount point and its parents, as far as `make` has made them and they are empty.

    They belong to root, so a service could neither use them nor make its own.
    """
    with contextlib.suppress(OSError):
        for folder in filter(Path.exists, (Path(path), *Path(path).parents)):
            os.getxattr(folder, MADE)
            folder.rmdir()
