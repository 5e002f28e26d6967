"""Lets nats-server read its configuration where it runs as another user, and nobody else."""

import os
import pwd
from collections.abc import Iterable, Iterator
from pathlib import Path

from holdfast.errors import HoldfastError

_GROUP_ENTERS, _GROUP_READS, _OTHERS = 0o010, 0o040, 0o007


def known_group(folder: Path) -> int | None:
    """The group that may read a folder which is closed to everybody else; None: there is none."""
    status = folder.stat()
    wanted = _GROUP_READS | _GROUP_ENTERS
    closed = status.st_mode & _OTHERS == 0
    return status.st_gid if closed and status.st_mode & wanted == wanted else None


def group_of(user: str) -> int:
    """The group of the user that nats-server runs as. Raises HoldfastError."""
    try:
        return pwd.getpwnam(user).pw_gid
    except KeyError:
        raise HoldfastError(
            "there is no such user here",
            place=f"--user {user}",
            cure="name the one that nats-server runs as (`User=` of its unit), on its own machine",
        ) from None


def admit(group: int, *, read: Iterable[Path], enter: Iterable[Path] = ()) -> None:
    """Let the group read some files and folders, and enter others. Raises HoldfastError."""
    rights = [(path, _GROUP_READS) for path in read] + [(path, _GROUP_ENTERS) for path in enter]
    for path, right in rights:
        try:
            mode = path.stat().st_mode & 0o7777
            if path.is_dir():
                right |= _GROUP_ENTERS
            if path.stat().st_gid != group:
                os.chown(path, -1, group)
                mode &= ~0o070  # what the old group might do is not for the new one
            path.chmod(mode | right)
        except OSError as error:
            raise HoldfastError(
                f"cannot be given to the group of nats-server's user: {error.strerror}",
                place=str(path),
                cure="run this as root, on the machine of that nats-server",
            ) from error


def closed_to(user: str, path: Path) -> Iterator[Path]:
    """The folders above a path that the user cannot enter."""
    entry = pwd.getpwnam(user)
    groups = os.getgrouplist(user, entry.pw_gid)
    for folder in path.absolute().parents:
        status = folder.stat()
        if status.st_uid == entry.pw_uid:
            enters = status.st_mode & 0o100
        elif status.st_gid in groups:
            enters = status.st_mode & 0o010
        else:
            enters = status.st_mode & 0o001
        if entry.pw_uid and not enters:
            yield folder
