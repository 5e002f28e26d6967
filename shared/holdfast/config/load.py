"""Reads a cluster file: bytes, TOML, types, references; every error names line, key and cure."""

from pathlib import Path
from typing import NamedTuple

import msgspec

from holdfast.config import addresses, driver_check
from holdfast.config.check import problems, secret_files
from holdfast.config.fit import fit
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError, Problem
from holdfast.config.toml_file import NotToml, TomlFile
from holdfast.typed.text import TextError

MAX_BYTES = 1024 * 1024


class Read(NamedTuple):
    """A cluster file that can be used, and the file itself, which knows the line of each key."""

    cluster: ClusterFile
    file: TomlFile


def load(path: str | Path, *, verify_files: bool = False, new: bool = False) -> ClusterFile:
    """The cluster file, checked. Raises ConfigError with every problem found.

    `verify_files` also demands that the secret files it names can be read here; only places that
    fence have them, so a service that does not fence must not ask for it. `new` also refuses what
    a cluster that runs may bear: an address, for one, by which nobody reaches a place.
    """
    return read(path, verify_files=verify_files, new=new).cluster


def read(path: str | Path, *, verify_files: bool = False, new: bool = False) -> Read:
    """The same, with the file itself."""
    return understood(_bytes(Path(path)), str(path), verify_files=verify_files, new=new)


def understood(raw: bytes, name: str, *, verify_files: bool = False, new: bool = False) -> Read:
    """The same of the bytes of a file, by whose `name` its errors call it."""
    try:
        file = TomlFile(raw, name)
    except TextError as error:
        problem = Problem(key="", problem=error.problem, cure=error.cure)
        raise ConfigError(name, [problem]) from error
    except NotToml as error:
        raise ConfigError(name, error.problems) from error
    fitted = fit(file.tree, ClusterFile, file.typed)
    found, cluster = fitted.problems, None
    try:
        cluster = None if fitted.value is None else msgspec.convert(fitted.value, ClusterFile)
    except msgspec.ValidationError as error:
        if not found:
            cure = "correct that key as docs/configuration.md says"
            found = [Problem(key="", problem=str(error), cure=cure)]
    if cluster is not None:
        more = problems(cluster)
        more += _unreadable(cluster) if verify_files else []
        more += addresses.problems(cluster) if new else []
        more += driver_check.new_problems(cluster) if new else []
        found = found + [one for one in more if not _follows(one, found)]
    if found or cluster is None:
        raise ConfigError(name, in_order(file, found))
    return Read(cluster, file)


def in_order(file: TomlFile, found: list[Problem]) -> list[Problem]:
    """Problems with their lines, as they stand in the file."""
    lines = [one.line or file.line(one.key) for one in found]
    placed = [
        msgspec.structs.replace(one, line=line) for one, line in zip(found, lines, strict=True)
    ]
    return sorted(placed, key=lambda one: one.line or 0)


def _follows(problem: Problem, earlier: list[Problem]) -> bool:
    """Whether it may be there only because of an earlier one, of the same key or one around it."""
    return any(
        problem.key.startswith(one.key) or one.key.startswith(problem.key) for one in earlier
    )


def _bytes(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
        cure = "give the path of a cluster file that this user may read"
        raise ConfigError(str(path), [Problem(key="", problem=problem, cure=cure)]) from error
    if len(raw) > MAX_BYTES:
        problem = f"larger than the {MAX_BYTES} bytes allowed"
        cure = "give a cluster file; a real one is a few kilobytes"
        raise ConfigError(str(path), [Problem(key="", problem=problem, cure=cure)])
    return raw


def _unreadable(cluster: ClusterFile) -> list[Problem]:
    found = []
    for key, file in secret_files(cluster):
        try:
            with Path(file).open("rb"):
                pass
        except OSError as error:
            problem = f"`{file}` cannot be read: {error.strerror}"
            cure = "create it, readable by the user that runs failover_decider and no other user"
            found.append(Problem(key=key, problem=problem, cure=cure))
    return found
