"""Replaces files all together or not at all, also across a crash.

The journal has the old files before the first one is touched, and is deleted after the result has
passed its checks. Whoever finds a journal puts the old files back.
"""

import contextlib
import fcntl
import os
import shutil
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local import absent, image, programs, rights
from holdfast.local.files import private, replace_durably, sync_folder
from holdfast.recovery.sync import entries
from holdfast.recovery.sync.entries import Entries, Entry
from holdfast.recovery.sync.job import KEPT, journal_file

COMMAND_WITHIN = 60.0
_STAGE = ".holdfast-new"
"""The name of the folder in which new files wait, beside their place. Only root can enter it."""


class Journal(msgspec.Struct, frozen=True):
    """What undoes a change."""

    old: Entries
    commands: Sequence[Sequence[str]]
    """They make the services use the old files again."""


@contextlib.contextmanager
def locked() -> Iterator[None]:
    """Wait until no other change is under way, and undo an unfinished one. Raises OSError."""
    folder = journal_file().parent
    folder.mkdir(0o700, parents=True, exist_ok=True)
    os.chown(folder, os.geteuid(), os.getegid())
    folder.chmod(0o700)  # this also masks every entry of an ACL
    descriptor = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)  # the step's deadline ends a long wait
        undo()
        yield
    finally:
        os.close(descriptor)


def keep(old: Entries) -> str:
    """Copy the old files, with their rights, into a new folder, and return it. Raises OSError."""
    kept = f"{KEPT}/{datetime.now(UTC):%Y-%m-%dT%H%M%S.%fZ}"
    os.mkdir(image.host_root() + kept, 0o700)
    for path, entry in old.items():
        if entry and entry.kind != "folder":
            copy = image.host_root() + kept + entries.locate(path)
            os.makedirs(os.path.dirname(copy), 0o700, exist_ok=True)
            _create(copy, entry)
    return kept


def record(journal: Journal) -> None:
    """Store how the change that is under way is undone. Raises OSError."""
    replace_durably(journal_file(), msgspec.msgpack.encode(journal))
    sync_folder(journal_file().parent.parent)


@contextlib.contextmanager
def replaced(new: Entries, journal: Journal) -> Iterator[None]:
    """Make the changes, and undo them unless the block ends well. Raises OSError, HoldfastError."""
    record(journal)
    try:
        _write(new)
        yield
    except BaseException:
        undo()
        raise
    _finish()


def undo() -> None:
    """Put back what the journal has, if there is one. Raises HoldfastError."""
    file = journal_file()
    try:
        if not absent.exists(file):
            return
        journal = msgspec.msgpack.decode(file.read_bytes(), type=Journal)
        _clear_stages(journal.old)
        changed = {
            path: old
            for path, old in journal.old.items()
            if not entries.alike(old, entries.read(path))
        }
        _write(changed)
        for command in journal.commands:
            programs.run_blocking(command, COMMAND_WITHIN)  # a failed service is reported anyway
        _finish()
    except (OSError, msgspec.DecodeError, rights.UnknownAccount) as error:
        cure = f"correct that, and run the command again; the newest folder in {KEPT} has them too"
        problem = f"the old files cannot be put back: {error}"
        raise HoldfastError(problem, place=f"{KEPT}/{file.name}", cure=cure) from error


def _finish() -> None:
    journal_file().unlink()
    sync_folder(journal_file().parent)


def _write(wanted: Entries) -> None:
    """Write every new file aside first, so that a full disk is met before anything is replaced."""
    files = {path: entry for path, entry in wanted.items() if entry and entry.kind != "folder"}
    folders = {path: entry for path, entry in wanted.items() if entry and entry.kind == "folder"}
    for path, entry in sorted(folders.items()):
        with contextlib.suppress(FileExistsError):
            os.mkdir(entries.on_disk(path), 0o700)
        rights.apply(entries.on_disk(path), entry.rights)
    places = {path: Path(entries.on_disk(path)) for path in wanted}
    staged = {path: places[path].parent / _STAGE / places[path].name for path in files}
    for stage in {file.parent for file in staged.values()}:
        stage.mkdir(0o700)
        stage.chmod(0o700)  # a default ACL of its parent may have narrowed that
    for path, entry in files.items():
        _create(str(staged[path]), entry)
    for path in sorted(files, key=lambda path: files[path].kind == "link"):  # its target goes first
        staged[path].replace(places[path])
    _clear_stages(files)
    for path in sorted(wanted.keys() - files.keys() - folders.keys(), reverse=True):
        _remove(places[path])
    for folder in {*(place.parent for place in places.values()), *map(places.__getitem__, folders)}:
        with contextlib.suppress(FileNotFoundError):  # it was removed too
            sync_folder(folder)
    if wanted and absent.exists(Path("/sys/fs/selinux/enforce")):
        on_host = ["chroot", image.host_root()] if image.host_root() else []
        programs.run_blocking([*on_host, "/sbin/restorecon", "-i", *wanted], COMMAND_WITHIN)


def _create(file: str, entry: Entry) -> None:
    if entry.kind == "link":
        os.symlink(entry.link, file)
        rights.apply(file, entry.rights)
        return
    with open(file, "xb", opener=private) as opened:
        opened.write(entry.content)
        opened.flush()
        rights.apply(file, entry.rights)
        os.utime(file, ns=(entry.modified, entry.modified))
        os.fsync(opened.fileno())


def _remove(place: Path) -> None:
    try:
        place.unlink(missing_ok=True)
    except IsADirectoryError:
        if not any(place.iterdir()):  # what somebody has put there since stays
            place.rmdir()


def _clear_stages(paths: Entries | dict[str, Entry]) -> None:
    for folder in {os.path.dirname(entries.on_disk(path)) for path in paths}:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            if os.path.lexists(stage := f"{folder}/{_STAGE}"):
                shutil.rmtree(stage)
