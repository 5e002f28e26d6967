"""Atomic replacement of files: a reader finds the old content or the new, never half of one."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

PRIVATE = 0o600
"""The mode of a new file unless its writer names another: most of them can hold a secret."""


def private(path: str, flags: int) -> int:
    """An `opener` for `open` that makes a new file with the mode PRIVATE."""
    return os.open(path, flags, PRIVATE)


def make_private(folder: Path, depth: int = 0) -> None:
    """Close the files in a folder, and `depth` levels below it, to other users.

    Stored ones may be readable. Links are not followed, and what fails stays as it is.
    """
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            with suppress(OSError):
                if entry.is_file(follow_symlinks=False):
                    if (mode := entry.stat().st_mode) & 0o077:
                        Path(entry).chmod(mode & 0o700)
                elif depth and entry.is_dir(follow_symlinks=False):
                    make_private(Path(entry), depth - 1)


def replace_durably(path: Path, content: bytes, *, mode: int = PRIVATE) -> None:
    """Replace a file; when this returns it survives a power loss. Raises OSError."""
    replace_atomically(path, content, sync=True, mode=mode)
    sync_folder(path.parent)


def replace_atomically(
    path: Path, content: bytes, *, sync: bool = False, mode: int = PRIVATE
) -> None:
    """Replace a file; without `sync` it survives our death, not the machine's. Raises OSError."""
    with replacing(path, sync=sync, mode=mode) as file:
        file.write(content)


@contextmanager
def replacing(
    path: Path, *, sync: bool = False, mode: int = PRIVATE, temporary: Path | None = None
) -> Iterator[BinaryIO]:
    """A new file that replaces `path` when the block ends without an error. Raises OSError.

    `mode` is that of the new file, less the umask. `temporary` is its path until then: processes
    that may write the same file at once each need their own.
    """
    new = temporary or path.with_name(path.name + ".new")
    try:
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
            yield file
            if sync:
                file.flush()
                os.fsync(file.fileno())
        new.replace(path)
    except BaseException:
        with suppress(OSError):
            new.unlink()
        raise


def sync_folder(folder: Path) -> None:
    """Make the names in a folder survive a power loss. Raises OSError."""
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
