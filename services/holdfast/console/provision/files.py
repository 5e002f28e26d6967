"""Files that hold secrets or state: created whole, with their mode, or not at all."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from holdfast.errors import HoldfastError
from holdfast.local import files

_GROUP_READS = 0o040


class FileError(HoldfastError):
    """A file or folder could not be made: full disk, read-only file system, missing rights."""


def folder(path: Path, mode: int = 0o700) -> Path:
    """Make a folder and its parents. Raises FileError."""
    try:
        path.mkdir(mode=mode, parents=True, exist_ok=True)
    except OSError as error:
        raise unwritable(path, error) from error
    return path


def write(path: Path, content: str | bytes, mode: int = 0o600, *, group: int | None = None) -> None:
    """Replace a file as a whole, durably. Raises FileError and leaves the old one then.

    `group`: one that may read it, too. Whoever owned the old one, and a group that could read it,
    can do so still.
    """
    with replacing(path, mode, group=group) as file:
        file.write(content.encode() if isinstance(content, str) else content)


def write_changed(path: Path, content: bytes, mode: int) -> None:
    """As `write`, unless the file has this content already."""
    if not path.exists() or path.read_bytes() != content:
        write(path, content, mode)


def delete_folder(path: Path) -> None:
    """Delete a folder with all in it, if it is there. Raises FileError."""
    try:
        shutil.rmtree(path)
    except FileNotFoundError:
        pass
    except OSError as error:
        raise unwritable(path, error) from error


@contextmanager
def replacing(path: Path, mode: int = 0o600, *, group: int | None = None) -> Iterator[BinaryIO]:
    """As `write`, for what is written piece by piece: the new file, which counts at the end."""
    partial = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        with files.replacing(path, sync=True, mode=mode, temporary=partial) as file:
            _keep_readers(file.fileno(), path, mode)
            if group is not None:
                os.fchown(file.fileno(), -1, group)
                os.fchmod(file.fileno(), mode | _GROUP_READS)
            yield file
    except OSError as error:
        raise unwritable(path, error) from error


def _keep_readers(descriptor: int, old: Path, mode: int) -> None:
    """Or a certificate that root renews would be lost to the nats-server that reads it."""
    try:
        before = old.stat()
        os.fchown(descriptor, before.st_uid, before.st_gid)
        os.fchmod(descriptor, mode | (before.st_mode & _GROUP_READS))
    except FileNotFoundError, PermissionError:
        pass  # it is a new one; or another user's, which only root could give back


def unwritable(path: Path, error: OSError) -> FileError:
    """The error, with what usually helps."""
    return FileError(
        f"cannot be written: {error.strerror}",
        place=str(path),
        cure="free space, or choose a folder this user may write to (--state, --out)",
    )
