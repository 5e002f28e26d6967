"""Finds the line of each key in a TOML file, and explains syntax errors. Pure."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from holdfast.config.problem import Problem
from holdfast.config.toml_tokens import BARE, LINE, OPEN, TEXT, Token, tokens
from holdfast.parsing import durations, sizes
from holdfast.parsing.text import DASHES, QUOTES, character_name

DEEPEST = 32
"""Tables and lists in each other, and parts of a key. A cluster file has up to eight."""
LONGEST_NUMBER = 100
_END = "end"
_SCALAR = re.compile(
    r"true|false|[+-]?(?:inf|nan|0x[0-9a-fA-F_]+|0o[0-7_]+|0b[01_]+"
    r"|(?:0|[1-9][0-9_]*)(?:\.[0-9_]+)?(?:[eE][+-]?[0-9_]+)?)"
    r"|[0-9]{4}-[0-9]{2}-[0-9]{2}[-+0-9:.TtZz ]*|[0-9]{2}:[0-9]{2}[0-9:.]*"
)
_NEWER_ESCAPE = re.compile(r"(?<!\\)(?:\\\\)*+\\[ex]")
_NO_SECONDS = re.compile(r"(?:[0-9-]{10}[Tt ])?[0-9]{2}:[0-9]{2}(?!:)")
BACKSLASH = (
    r"a \ in text between double quotes begins an escape sequence",
    r"put the text between single quotes, or write \\ for each of them",
)
"""The problem and the cure of an escape sequence that TOML 1.0 does not have."""
_BOOLEANS = {"yes": "true", "on": "true", "no": "false", "off": "false"}


@dataclass(frozen=True, slots=True)
class Spelled:
    """A value or table: the line in which it begins, and a value that is one word as typed."""

    line: int
    text: str = ""


@dataclass(slots=True)
class Locations:
    """What is where. Keys are written as in problems: `groups.shop.resources.web.checks[0].url`.

    `wrong` is why tomllib refuses the file, as far as that is certain. `too_much` is what it must
    not be asked to read: its cost would grow faster than the file. `newer` is the part of `wrong`
    that TOML 1.1 allows, and that tomllib therefore accepts from Python 3.15 on.
    """

    at: dict[str, Spelled] = field(default_factory=dict)
    wrong: list[Problem] = field(default_factory=list)
    too_much: list[Problem] = field(default_factory=list)
    newer: list[Problem] = field(default_factory=list)
    around: dict[str, int] = field(default_factory=dict)
    """The first header that names a table, for those that have none of their own."""

    def line(self, key: str) -> int | None:
        """The line of a key, or of the table in which it is missing."""
        while key:
            if key in self.at:
                return self.at[key].line
            if key in self.around:
                return self.around[key]
            key = key[: max(key.rfind("."), key.rfind("["), 0)]
        return None


def locate(text: str) -> Locations:
    """Read the text for `Locations`."""
    reader = _Reader(tokens(text))
    try:
        while reader.here.kind != _END:
            reader.statement()
    except _TooMuch:
        pass
    return reader.found


class _TooMuch(Exception):
    """Nothing more is to be read."""


class _Reader:
    """Statement by statement; one that is not understood ends with its line."""

    def __init__(self, read: Iterator[Token]) -> None:
        self._following = read
        self.here = Token(LINE, "\n", 1)
        self.found = Locations()
        self._lists: dict[str, int] = {}
        """How many tables each `[[list]]` has up to here."""
        self._table = ""

    def statement(self) -> None:
        """A header, or a key with its value, and the end of its line."""
        if self.here.text == "[":
            self._header(self.here)
        elif self.here.kind != LINE and (
            self._key_and_value(self._table, 1) and self.here.kind not in (LINE, _END)
        ):
            self._report(
                self.here,
                "",
                "something follows the value",
                "write one key a line, decimals with a dot, and text in quotes",
            )
        while self.here.kind not in (LINE, _END):
            self._go_on()
        self._go_on()

    def _go_on(self) -> None:
        self.here = next(self._following, Token(_END, "", self.here.line))

    def _skip_lines(self) -> None:
        while self.here.kind == LINE:
            self._go_on()

    def _header(self, begin: Token) -> None:
        self._go_on()
        listed = self.here.text == "["
        if listed:
            self._go_on()
        names = self._key(begin, "]")
        if names is None or not names:
            cure = "write it as `[groups.shop]`"
            self._report(begin, "", "this is not a table name", cure)
            return
        key = ""
        for number, name in enumerate(names, 1):
            key = _join(key, name)
            self.found.around.setdefault(key, begin.line)
            if number < len(names) and key in self._lists:
                key = f"{key}[{self._lists[key] - 1}]"
        if listed:
            self._lists[key] = self._lists.get(key, 0) + 1
            self.found.at.setdefault(key, Spelled(begin.line))
            key = f"{key}[{self._lists[key] - 1}]"
        self._note(key, begin)
        self._table = key
        self._go_on()
        if listed:
            self._go_on()

    def _key(self, begin: Token, end: str) -> list[str] | None:
        """Read the parts of a key, and stop at `end`. Return None if they are not a key."""
        names: list[str] = []
        while self.here.kind in (BARE, TEXT):
            token = self.here
            self._check_characters(token)
            if token.kind == TEXT:
                self._check_escapes(token, "")
                names.append(token.text[1:-1])
            else:
                names += [name for name in token.text.split(".") if name]
            if len(names) > DEEPEST:
                self._stop(begin, f"a key of more than {DEEPEST} parts")
            self._go_on()
        return names if self.here.text == end else None

    def _key_and_value(self, table: str, depth: int) -> bool:
        """False if it was none, which is said then."""
        begin = self.here
        names = self._key(begin, "=")
        if not names:
            if self.here.kind != OPEN:
                cure = "write it as `key = value`; a `#` begins a comment"
                if begin.text.endswith(":"):
                    cure = "TOML has `key = value`, and a table as `[cluster]`"
                self._report(begin, table, "this is neither a key with a value nor a table", cure)
            return False
        self._go_on()
        key = _join(table, ".".join(names))
        self._note(key, begin)
        return self._value(key, depth)

    def _value(self, key: str, depth: int) -> bool:
        token = self.here
        if depth > DEEPEST:
            self._stop(token, f"lists and tables nested {depth} deep")
        if token.text == "[":
            return self._several(key, depth, "]")
        if token.text == "{":
            return self._several(key, depth, "}")
        if token.kind == OPEN:
            cure = f"close it with {token.text[0]}"
            self._report(token, key, "text without a closing quote", cure)
            self._go_on()
            return False
        words = []
        while self.here.kind in (BARE, TEXT):
            words.append(self.here)
            self._check_escapes(self.here, key)
            self._go_on()
        if not words:
            self._report(token, key, "no value", "write one after the `=`, or remove the key")
            return False
        if words[0].kind == BARE:
            text = " ".join(word.text for word in words)
            self.found.at[key] = Spelled(token.line, text)
            return self._scalar(token, key, text)
        return True

    def _several(self, key: str, depth: int, end: str) -> bool:
        """Read a list in brackets or a table in braces. Return whether it was understood."""
        begin, index = self.here, 0
        self._go_on()
        while True:
            if end == "}":
                self._on_one_line(key)
            self._skip_lines()
            if self.here.text == end:
                self._go_on()
                return True
            if end == "}":
                if not self._key_and_value(key, depth + 1):
                    return False
            else:
                self.found.at[f"{key}[{index}]"] = Spelled(self.here.line)
                if not self._value(f"{key}[{index}]", depth + 1):
                    return False
                index += 1
            if end == "}":
                self._on_one_line(key)
            self._skip_lines()
            if self.here.text == ",":
                comma = self.here
                self._go_on()
                if end == "}" and self.here.text == end:
                    self._report_newer(comma, key, "a comma before `}`", "remove it")
            elif self.here.text != end:
                cure = f"put commas between its parts and `{end}` at its end"
                self._report(begin, key, f"`{begin.text}` is never closed", cure)
                return False

    def _on_one_line(self, key: str) -> None:
        if self.here.kind == LINE:
            problem = "a table in braces continues on another line"
            cure = f"write it on one line, or below `[{key}]`"
            self._report_newer(self.here, key, problem, cure)

    def _check_escapes(self, token: Token, key: str) -> None:
        if token.text.startswith('"') and _NEWER_ESCAPE.search(token.text):
            self._report_newer(token, key, *BACKSLASH)

    def _scalar(self, token: Token, key: str, text: str) -> bool:
        if len(text) > LONGEST_NUMBER and text[:1] in "+-0123456789":
            self._stop(token, f"a number of {len(text)} characters")
        if self._check_characters(token) and not _SCALAR.fullmatch(text):
            self._report(token, key, *_bare(text, key.rpartition(".")[2]))
        elif _NO_SECONDS.match(text):
            self._report_newer(token, key, "a time without quotes", "put it between quotes")
        return True

    def _check_characters(self, token: Token) -> bool:
        """Whether a part outside of strings has only characters that may be there."""
        odd = next((one for one in token.text if not one.isascii() or not one.isprintable()), None)
        if odd is None or token.kind != BARE:
            return True
        if odd in QUOTES:
            cure = 'put text between ordinary quotes: "'
        elif odd in DASHES:
            cure = "write an ordinary -"
        else:
            cure = 'remove it, or put the text between quotes: "'
        self._report(token, "", f"{character_name(odd)} outside of text", cure)
        return False

    def _note(self, key: str, token: Token) -> None:
        earlier = self.found.at.get(key)
        if earlier is not None:
            problem = f"given twice: also in line {earlier.line}"
            self._report(token, key, problem, "keep one of the two")
        else:
            self.found.at[key] = Spelled(token.line)

    def _report(self, token: Token, key: str, problem: str, cure: str) -> None:
        """One problem a line: the others follow from it."""
        if not self.found.wrong or self.found.wrong[-1].line != token.line:
            one = Problem(key=key, problem=problem, cure=cure, line=token.line)
            self.found.wrong.append(one)

    def _report_newer(self, token: Token, key: str, problem: str, cure: str) -> None:
        """Report syntax that only TOML 1.1 allows."""
        self._report(token, key, problem, cure)
        if not self.found.newer or self.found.newer[-1].line != token.line:
            self.found.newer.append(Problem(key=key, problem=problem, cure=cure, line=token.line))

    def _stop(self, token: Token, what: str) -> None:
        cure = "give a cluster file: none needs that"
        self.found.too_much.append(Problem(key="", problem=what, cure=cure, line=token.line))
        raise _TooMuch


def _bare(text: str, key: str) -> tuple[str, str]:
    """Problem and cure of a value that is neither number, date nor truth. It may be a secret."""
    if text.lower() in ("true", "false", *_BOOLEANS):
        right = _BOOLEANS.get(text.lower(), text.lower())
        return "no value without quotes", f"write `{right}`, or with quotes if it is text"
    with_unit = durations.in_seconds(text) is not None or sizes.in_bytes(text) is not None
    if with_unit and text[-1].isalpha():
        return "a number with a unit needs quotes", f'write `{key} = "{text}"`'
    if text[:1].isdigit():
        return "no number", "write digits without a leading 0, decimals with a dot; text in quotes"
    return "text without quotes", f'put it between quotes: `{key} = "..."`'


def _join(key: str, name: str) -> str:
    return f"{key}.{name}" if key else name
