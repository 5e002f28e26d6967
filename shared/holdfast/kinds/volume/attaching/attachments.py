"""Stores each attachment of this host in a small file, so that `detach` undoes exactly that."""

import fcntl
import hashlib
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Literal

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local import absent, rehearsing
from holdfast.local.files import replace_atomically

HOST_WIDE = Path("/run/holdfast/volumes")
"""Gone after a boot, as are the attachments."""
ELSEWHERE = HOST_WIDE.with_name("attached-at")
"""Has a link to each other folder in which root has attached a volume."""


class AttachError(HoldfastError):
    """It could not be attached, or detached: it is as it was."""


class Attachment(msgspec.Struct, frozen=True, kw_only=True):
    """Written before anything is done, and again when it is."""

    volume: str
    uri: str
    how: Literal["device", "file", "disk"]
    """`disk`: the volume is one of this host; there was nothing to make."""
    path: str
    """Of the block device or file."""
    identity: str = msgspec.field(default="", name="door")
    """Which socket it was: after a restart of its data path, or a move, there is another one."""
    pid: int = 0
    """Whom the kernel names for the device; of nbdfuse. 0: it was not finished."""
    ticks: int = 0
    """Of nbdfuse: its start, which with the pid names the process."""
    direct: bool = False
    """The data path serves the file itself, so there is no process."""


class AttachmentStore:
    """The attachments of this host, or of a user, in one folder."""

    def __init__(self, folder: Path | None = None) -> None:
        """Raises AttachError: there is no usual place for this user."""
        self.folder = folder.absolute() if folder is not None else _usual()

    @contextmanager
    def locked(self, volume: str) -> Iterator[None]:
        """One command at a time for a volume. Raises AttachError."""
        lock = self.folder / f".{volume}.lock"
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(lock, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise _unwritable(lock, error) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
        except BlockingIOError as error:
            raise AttachError(
                "another command attaches or detaches it now",
                place=f"volume {volume}",
                cure="wait for that one to end",
            ) from error
        finally:
            os.close(descriptor)

    def announce(self) -> None:
        """Let a flush find the attachments of a folder that root has chosen. Raises AttachError."""
        if os.geteuid() != 0 or self.folder == HOST_WIDE:
            return
        link = ELSEWHERE / hashlib.sha256(bytes(self.folder)).hexdigest()
        try:
            ELSEWHERE.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                link.symlink_to(self.folder)
        except OSError as error:
            raise _unwritable(link, error) from error

    def file_of(self, volume: str) -> Path:
        """Where FUSE shows it."""
        return self.folder / volume

    def read(self, volume: str) -> Attachment | None:
        """None: it is not attached. Raises AttachError."""
        try:
            return msgspec.json.decode(self._path(volume).read_bytes(), type=Attachment)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            raise AttachError(
                f"what was attached cannot be read: {error}",
                place=str(self._path(volume)),
                cure="look at `mount` and `nbd-client -c`, end it by hand, remove this file",
            ) from error

    def keep(self, attachment: Attachment) -> None:
        """Raises AttachError."""
        path = self._path(attachment.volume)
        try:
            replace_atomically(path, msgspec.json.encode(attachment), mode=0o600)
        except OSError as error:
            raise _unwritable(path, error) from error

    def forget(self, volume: str) -> None:
        """It is not attached any more. Raises AttachError."""
        try:
            self._path(volume).unlink(missing_ok=True)
        except OSError as error:
            raise _unwritable(self._path(volume), error) from error

    def _path(self, volume: str) -> Path:
        return self.folder / f".{volume}.json"


def served_paths() -> set[str]:
    """The devices and files in the usual places through which this host attaches data paths."""
    return set(attached_at()) | rehearsed_paths()


def attached_at() -> dict[str, int]:
    """Return the paths at which volumes are attached, each with its time in nanoseconds. A device
    that was attached anew has another time."""
    notes = (*HOST_WIDE.glob(".*.json"), *HOST_WIDE.parent.glob("filesystems/*/.*.json"))
    return _paths(notes)


def of_volume(volume: str) -> Iterator[Attachment]:
    """Yield this user's attachments of a volume. Raises OSError."""
    if os.geteuid() != 0:
        folders = [Path(f"/run/user/{os.geteuid()}/holdfast/volumes")]
    else:
        mounted = absent.glob(HOST_WIDE.parent, "filesystems/*")
        folders = [HOST_WIDE, *absent.glob(ELSEWHERE, "*"), *mounted]
    for folder in folders:
        with absent.may_be_absent(or_forbidden=True), suppress(msgspec.DecodeError):
            yield msgspec.json.decode((folder / f".{volume}.json").read_bytes(), type=Attachment)


def rehearsed_paths() -> set[str]:
    """Those of them that show the views of rehearsals."""
    return set(_paths(rehearsing.FOLDER.glob("*/devices/.*.json")))


def _paths(notes: Iterable[Path]) -> dict[str, int]:
    found = {}
    for note in notes:
        with suppress(OSError, msgspec.DecodeError):
            attachment = msgspec.json.decode(note.read_bytes(), type=Attachment)
            if attachment.how != "disk":
                found[attachment.path] = note.stat().st_mtime_ns
    return found


def _unwritable(path: Path, error: OSError) -> AttachError:
    return AttachError(
        f"cannot be written: {error.strerror}",
        place=str(path),
        cure="free space, or choose a folder this user may write to (--at)",
    )


def _usual() -> Path:
    if os.geteuid() == 0:
        return HOST_WIDE
    if own := os.environ.get("XDG_RUNTIME_DIR"):
        return Path(own) / "holdfast" / "volumes"
    raise AttachError(
        "a user without $XDG_RUNTIME_DIR has no usual place for it",
        place="--at",
        cure="name a folder of your own, or be root",
    )
