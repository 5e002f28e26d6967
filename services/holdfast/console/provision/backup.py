"""The archive that `holdfast backup` writes: a compressed tar file, read whole or refused.

It holds every key of the cluster, so nobody but its owner may read it. Nothing in it says where it
is unpacked to: only the names that are known here are taken out of it.
"""

import gzip
import io
import os
import re
import tarfile
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO

import msgspec

from holdfast.console.provision.files import replacing
from holdfast.errors import HoldfastError
from holdfast.local.disk_reserve import require_near_state

FORMAT = 1
MANIFEST = "manifest.json"
CLUSTER = "cluster.toml"
EVENT_LOG = "record.jsonl"
SECRETS = "secrets/"
CONFIGURATIONS = "configurations/"
MOST_FILES = 2000
MOST_BYTES = 64 * 1024 * 1024
"""Of everything but the record, which is never held in memory."""
CHUNK = 1024 * 1024
_NAME = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_FOLDERS = rf"{CONFIGURATIONS}{_NAME}|{SECRETS}({_NAME}/)?{_NAME}"
_KNOWN = re.compile(
    rf"{re.escape(MANIFEST)}|{re.escape(CLUSTER)}|{re.escape(EVENT_LOG)}|{_FOLDERS}"
)


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """What a backup is of."""

    format: int = FORMAT
    cluster: str
    made_at: str
    version: str
    configuration: int
    """The number of the one in use; 0: nobody had applied one."""
    places: list[str]
    without_keys: list[str] = []
    """Places whose keys were not there to be saved."""
    stopped: list[str] = []
    """Groups that an operator had stopped."""
    events: int = 0


class Backup(msgspec.Struct, frozen=True, kw_only=True):
    """A backup that was read to its end. `files`: all but the record."""

    manifest: Manifest
    files: dict[str, bytes]
    event_log: bool


class BadBackup(HoldfastError):
    """Not a backup, or not a whole one."""


def save(path: Path, manifest: Manifest, files: Mapping[str, bytes], event_log: Path) -> None:
    """Replace `path` by a backup, durably. Raises HoldfastError, and leaves the old one then."""
    with replacing(path) as file, tarfile.open(fileobj=file, mode="w:gz") as tar:
        require_near_state(path.parent, event_log.stat().st_size + sum(map(len, files.values())))
        os.fchmod(file.fileno(), 0o600)  # whoever could read the old one
        for name, content in {MANIFEST: msgspec.json.encode(manifest), **files}.items():
            tar.addfile(_entry(name, len(content)), io.BytesIO(content))
        with event_log.open("rb") as events:
            tar.addfile(_entry(EVENT_LOG, event_log.stat().st_size), events)


def read(path: Path) -> Backup:
    """All of it, so that one that is cut off is refused before anything is written.

    Raises BadBackup, or HoldfastError for one of a newer version.
    """
    files, size, event_log = dict[str, bytes](), 0, False
    with _entries(path) as entries:
        for name, entry, content in entries:
            if name == EVENT_LOG:
                event_log = True
                while content.read(CHUNK):
                    pass
                continue
            size += entry
            if size > MOST_BYTES or len(files) >= MOST_FILES:
                raise _bad(path, "is too large for the backup of a cluster")
            files[name] = content.read()
    try:
        manifest = msgspec.json.decode(files.pop(MANIFEST), type=Manifest)
    except (KeyError, msgspec.DecodeError) as error:
        raise _bad(path, "does not name its cluster") from error
    if manifest.format > FORMAT:
        raise HoldfastError(
            f"was made by a newer version ({manifest.version})",
            place=str(path),
            cure="install that version, and restore with it",
        )
    if CLUSTER not in files:
        raise _bad(path, "has no cluster file")
    return Backup(manifest=manifest, files=files, event_log=event_log)


def event_log_of(path: Path) -> Iterator[bytes]:
    """The record, piece by piece. Raises BadBackup."""
    with _entries(path) as entries:
        for name, _, content in entries:
            while name == EVENT_LOG and (piece := content.read(CHUNK)):
                yield piece


@contextmanager
def _entries(path: Path) -> Iterator[Iterator[tuple[str, int, IO[bytes]]]]:
    """Name, size and content of each file in it; the end of the archive is seen, too."""

    def found(tar: tarfile.TarFile, packed: gzip.GzipFile) -> Iterator[tuple[str, int, IO[bytes]]]:
        for entry in tar:
            content = tar.extractfile(entry) if entry.isreg() else None
            if content is None or not _KNOWN.fullmatch(entry.name):
                raise _bad(path, f"contains {entry.name!r}, which does not belong in a backup")
            yield entry.name, entry.size, content
        while packed.read(CHUNK):  # what is cut off shows at the end only
            pass

    try:
        with gzip.open(path) as packed, tarfile.open(fileobj=packed, mode="r:") as tar:
            yield found(tar, packed)
    except (tarfile.TarError, EOFError, zlib.error, gzip.BadGzipFile) as error:
        raise _bad(path, f"is not a complete backup: {error}") from error
    except OSError as error:
        cure = "give the path of a file that you may read"
        problem = f"cannot be read: {error.strerror or error}"
        raise HoldfastError(problem, place=str(path), cure=cure) from error


def _entry(name: str, size: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = size, 0o600
    return entry


def _bad(path: Path, problem: str) -> BadBackup:
    return BadBackup(problem, place=str(path), cure="use another file made by `holdfast backup`")
