"""Reads a cluster file: bytes, TOML, types, references; every error names line, key and cure.

tomllib reads it. Only where that does not succeed, or something is to be said of a key, the text is
looked at again: a blank that only a person takes for one then counts as such.
"""

import re
import tomllib
import zlib
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from holdfast.config import addresses, volume_check
from holdfast.config.check import percent_problems, problems, secret_files
from holdfast.config.decode import fit
from holdfast.config.model import ClusterFile
from holdfast.config.problem import ConfigError, Problem
from holdfast.config.toml_locations import BACKSLASH, DEEPEST, Locations, locate
from holdfast.config.toml_tokens import ordinary
from holdfast.parsing.text import SAVE_AS, TextError, decoded_loosely
from holdfast.wire.configurations import MAX_PACKED

_MANY_PARTS = re.compile(rf"(?<![\w.\"'-])(?:[\w\"'-]++[ \t]*+\.[ \t]*+){{{DEEPEST}}}")
"""tomllib's cost grows with the square of a key's parts."""
_NOT_UTF8 = re.compile("[\udc80-\udcff]")
_ESCAPE = "Unescaped '\\'"
MAX_BYTES = 1024 * 1024


class NotToml(Exception):
    """The file is no TOML; `problems` says why."""

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__(problems)
        self.problems = problems


class TomlFile:
    """A file that was read. `tree` is what it says."""

    def __init__(self, raw: bytes, place: str) -> None:
        """Parse the bytes as TOML 1.0. Raises NotToml, and TextError if they are not text."""
        self._text, self._saved = decoded_loosely(raw, place)
        self._locations: Locations | None = None
        self.tree = self._tree()
        # Machines that still run 1.1.0 read this file too, with a Python that lacks TOML 1.1.
        if newer := self._where().newer:
            raise NotToml(newer)

    @property
    def notes(self) -> list[str]:
        """What was read as it is meant, and what cannot be seen in an editor."""
        notes = ordinary(self._text).notes
        if self._saved.name != "UTF-8":
            notes.insert(0, f"the file is saved as {self._saved.name}; most tools want UTF-8")
        return notes

    def line(self, key: str) -> int | None:
        """The line of a key, or of the table in which it is missing."""
        return self._where().line(key)

    def typed(self, key: str) -> str:
        """A value without quotes as it stands in the file."""
        found = self._where().at.get(key)
        return found.text if found else ""

    def _where(self) -> Locations:
        if self._locations is None:
            self._locations = locate(ordinary(self._text).text)
        return self._locations

    def _tree(self) -> dict[str, Any]:
        if _MANY_PARTS.search(self._text) and (too_much := locate(self._text).too_much):
            raise NotToml(too_much)
        if not _NOT_UTF8.search(self._text):
            try:
                return tomllib.loads(self._text)
            except ValueError, RecursionError:
                pass  # whether it is one that a person takes for TOML is seen below
        text = ordinary(self._text).text
        if uncertain := _not_utf8(text):
            raise NotToml(uncertain)
        try:
            return tomllib.loads(text)
        except (ValueError, RecursionError) as error:
            found = self._where()
            raise NotToml(found.too_much or found.wrong or [_other(error)]) from error


def _not_utf8(text: str) -> list[Problem]:
    """Each line that holds a letter which depends on the code page of whoever saved it."""
    problem = "a character that is not UTF-8: the file seems to be saved in a Windows code page"
    return [
        Problem(key="", problem=problem, cure=SAVE_AS, line=number)
        for number, line in enumerate(text.split("\n"), start=1)
        if _NOT_UTF8.search(line)
    ]


def _other(error: Exception) -> Problem:
    """Return tomllib's own message as a problem, for mistakes that are seldom made."""
    text = str(error)
    found = re.search(r" \(at line (\d+), column (\d+)\)$", text)
    if found is None:
        return Problem(key="", problem=text, cure="correct the TOML at its end")
    problem, line = text[: found.start()], int(found[1])
    cure = f"correct the TOML at column {found[2]} of that line"
    if problem.startswith(_ESCAPE):
        problem, cure = BACKSLASH
    return Problem(key="", problem=problem, cure=cure, line=line)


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
            cure = "correct that key as `holdfast manual configuration` says"
            found = [Problem(key="", problem=str(error), cure=cure)]
    if cluster is not None:
        more = problems(cluster)
        more += _unreadable(cluster) if verify_files else []
        more += addresses.problems(cluster) if new else []
        more += volume_check.new_problems(cluster) if new else []
        more += percent_problems(cluster) if new else []
        found = found + [one for one in more if not _follows(one, found)]
    found = found + (size_problems(raw) if new else [])
    if found or cluster is None:
        raise ConfigError(name, in_order(file, found))
    return Read(cluster, file)


def size_problems(raw: bytes) -> list[Problem]:
    """Return a problem if the file is too large for the cluster to store it as a configuration."""
    if (size := len(zlib.compress(raw, 9))) <= MAX_PACKED:
        return []
    problem = f"{size} bytes when compressed, {MAX_PACKED} can be applied"
    return [Problem(key="", problem=problem, cure="shorten its comments, or divide the cluster")]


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
