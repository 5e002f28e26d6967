"""The bytes of a TOML file as a tree, and where in the file each key is. Pure.

tomllib reads it. Only where that does not succeed, or something is to be said of a key, the text is
looked at again: a blank that only a person takes for one then counts as such.
"""

import re
import tomllib
from typing import Any

from holdfast.config.problem import Problem
from holdfast.config.toml_places import DEEPEST, Places, places
from holdfast.config.toml_tokens import ordinary
from holdfast.typed.text import SAVE_AS, decoded_loosely

_MANY_PARTS = re.compile(rf"(?<![\w.\"'-])(?:[\w\"'-]++[ \t]*+\.[ \t]*+){{{DEEPEST}}}")
"""tomllib's cost grows with the square of a key's parts."""
_NOT_UTF8 = re.compile("[\udc80-\udcff]")
_ESCAPE = "Unescaped '\\'"


class NotToml(Exception):
    """The file is no TOML; `problems` says why."""

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__(problems)
        self.problems = problems


class TomlFile:
    """A file that was read. `tree` is what it says."""

    def __init__(self, raw: bytes, place: str) -> None:
        """Raises NotToml, and TextError for what is no text."""
        self._text, self._saved = decoded_loosely(raw, place)
        self._places: Places | None = None
        self.tree = self._tree()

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

    def _where(self) -> Places:
        if self._places is None:
            self._places = places(ordinary(self._text).text)
        return self._places

    def _tree(self) -> dict[str, Any]:
        if _MANY_PARTS.search(self._text) and (too_much := places(self._text).too_much):
            raise NotToml(too_much)
        if not _NOT_UTF8.search(self._text):
            try:
                return tomllib.loads(self._text)
            except (ValueError, RecursionError):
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
    """What tomllib says, for what is seldom typed."""
    text = str(error)
    found = re.search(r" \(at line (\d+), column (\d+)\)$", text)
    if found is None:
        return Problem(key="", problem=text, cure="correct the TOML at its end")
    problem, line = text[: found.start()], int(found[1])
    cure = f"correct the TOML at column {found[2]} of that line"
    if problem.startswith(_ESCAPE):
        problem = r"a \ in text between double quotes begins an escape sequence"
        cure = r"put the text between single quotes, or write \\ for each of them"
    return Problem(key="", problem=problem, cure=cure, line=line)
