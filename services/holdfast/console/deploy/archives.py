"""Finds the archives of Holdfast's runtime on this machine. Everything raises HoldfastError."""

import contextlib
import functools
import hashlib
import json
import os
import re
import sys
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

from holdfast.console.deploy.machine import KEPT_ARCHIVES, PACKAGED_ARCHIVES
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError

VARIABLE = "HOLDFAST_ARCHIVE"
NAME_IT = (
    f"name holdfast-{version('holdfast')}-PROCESSOR.tar.gz, as the argument or in {VARIABLE}; or "
    "install the deb or rpm, and use /usr/bin/holdfast"
)
_NAME = re.compile(r"holdfast-(?P<version>\d[\w.+]*)-(?P<processor>\w+)\.tar\.gz", re.ASCII)
_GZIP = b"\x1f\x8b"


@dataclass(frozen=True)
class Archive:
    """The runtime for one processor."""

    path: Path
    version: str
    processor: str
    digest: str
    size: int

    @property
    def release(self) -> str:
        """The name of its folder on a machine. Two builds may bear one version number."""
        return f"{self.version}-{self.digest[:12]}"


@dataclass(frozen=True)
class Package:
    """The archives of one version, by processor."""

    version: str
    archives: dict[str, Archive]


def is_archive(path: Path) -> bool:
    """Return whether an argument means archives, as opposed to an image."""
    return path.name.endswith((".tar.gz", ".whl")) or any(
        any(path.glob(pattern)) for pattern in ("holdfast-*.tar.gz", "*.whl")
    )


def read(path: Path) -> Package:
    """Describe an archive, or a folder with one archive for each processor."""
    found = sorted(path.glob("holdfast-*.tar.gz")) if os.path.isdir(path) else [path]
    if path.suffix == ".whl" or (not found and any(path.glob("*.whl"))):
        raise HoldfastError("wheels cannot be deployed", place=str(path), cure=NAME_IT)
    archives = [_read_archive(file) for file in found]
    if len(versions := {archive.version for archive in archives}) != 1:
        problem = f"has archives of {len(versions)} versions, not of one"
        raise HoldfastError(problem, place=str(path), cure=NAME_IT)
    return Package(versions.pop(), {archive.processor: archive for archive in archives})


def _read_archive(path: Path) -> Archive:
    try:
        with path.open("rb") as file:
            name = _NAME.fullmatch(path.name)
            if name is None or file.read(len(_GZIP)) != _GZIP:
                raise HoldfastError("is no archive of Holdfast", place=str(path), cure=NAME_IT)
            file.seek(0)
            digest, size = hashlib.file_digest(file, "sha256").hexdigest(), file.tell()
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(path), cure=NAME_IT) from error
    return Archive(path.absolute(), name["version"], name["processor"], digest, size)


def numbers(release: str) -> list[int]:
    """Return a version, or a release's name, in a form that sorts."""
    return [int(number) for number in re.findall(r"\d+", release.partition("-")[0])[:3]]


class Source:
    """Where one command gets the software for other machines."""

    def __init__(self, argument: Path | None = None, note: Path | None = None) -> None:
        """The file `note` remembers the archives that were named last, for later commands."""
        self._named = argument or (Path(text) if (text := os.environ.get(VARIABLE)) else None)
        self._note = note
        self.named = read(self._named) if self._named else None
        """The archives that the operator has named for this command."""

    @functools.cached_property
    def own(self) -> Package | None:
        """The archives of this command's version: those of the deb or rpm, or of its release."""
        for folder in (PACKAGED_ARCHIVES, Path(sys.prefix, KEPT_ARCHIVES)):
            if any(folder.glob(f"holdfast-{version('holdfast')}-*.tar.gz")):
                return read(folder)
        return None

    @functools.cached_property
    def default(self) -> Package | None:
        """The archives for a blank machine."""
        return self.named or self.own or self._last_named()

    def remember(self) -> None:
        """Note the named archives. If that fails, a later command asks for them."""
        if self.named and self._named and self._note:
            with contextlib.suppress(HoldfastError):
                write(self._note, json.dumps([str(self._named.absolute()), _digests(self.named)]))

    def _last_named(self) -> Package | None:
        with contextlib.suppress(HoldfastError, OSError, ValueError, TypeError):
            path, digests = json.loads(self._note.read_bytes() if self._note else "")
            package = read(Path(path))
            return package if _digests(package) == digests else None
        return None


def _digests(package: Package) -> list[str]:
    return sorted(archive.digest for archive in package.archives.values())
