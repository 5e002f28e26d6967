"""A volume that is a disk of this host already: there is nothing to attach."""

import errno
import os
import stat
from pathlib import Path

from holdfast.kinds.volume.attaching.attachments import Attachment
from holdfast.kinds.volume.attaching.in_use import in_use, users


def is_one(path: str | Path) -> bool:
    """Whether it is a disk. Sockets of data paths never lie in /dev."""
    return str(path).startswith("/dev/")


def identity(path: Path) -> str:
    """Its number: another one after it was connected anew. Raises OSError: it is not there."""
    about = os.stat(path)
    if not stat.S_ISBLK(about.st_mode):
        raise OSError(errno.ENOTBLK, os.strerror(errno.ENOTBLK), str(path))
    return f"{os.major(about.st_rdev)}:{os.minor(about.st_rdev)}"


def alive(attachment: Attachment) -> bool:
    """Whether it is the same disk still."""
    try:
        return identity(Path(attachment.path)) == attachment.identity
    except OSError:
        return False


def detach(attachment: Attachment) -> None:
    """Raises AttachError: it is in use."""
    path = Path(attachment.path)
    if alive(attachment) and (found := [one for one in users(path) if one.startswith("mounted")]):
        raise in_use(path, "; ".join(found))
