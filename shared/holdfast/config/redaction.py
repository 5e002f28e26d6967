"""Removes secrets from a configuration, and its secrets from any other text. Pure.

A configuration is taken as plain values, so that one of another version can be treated too. A text
of a resource is kept only if its key is known to be harmless, so a new kind is safe without a
change here. Channels declare their own secrets.
"""

import base64
import functools
import itertools
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, unquote

import msgspec

from holdfast.channels.registry import is_secret
from holdfast.config.model import ClusterFile

REMOVED = "REMOVED"
SHORTEST, SHORTEST_NAMED = 8, 4
"""Characters of a value that is looked for in other texts; fewer if its name says "secret"."""
Key = tuple[str, ...]

_FENCE_OPTIONS = {"ip", "ipaddr", "ipport", "lanplus", "plug", "port", "method"}
_COMMANDS = {"command", "start", "stop", "probe", "grant", "on_role_change", "routed_by"}
_RESOURCE_KEYS = {
    *("after", "address", "interface", "host", "status", "user", "database", "umask", "name"),
    *("image", "volumes", "ports", "network", "capabilities", "security", "project", "volume"),
    *("device", "devices", "type", "service", "agent", "unit", "domain", "env_file"),
}
_NAMES_A_SECRET = re.compile(r"pass|pw|secret|token|key|auth|credential|community|^-p$", re.I)
_NO_SECRET = re.compile(r"--?[a-z][a-z-]*|/[a-z]+(/[\w.-]*)*|[\d:]*\.[\d.:/]*")
"""A flag, a path, an address."""
_BARE_NAME = re.compile(r"[\w./-]*")
_PATH = re.compile(r"/[\w./@+-]*")
_PROGRAM = re.compile(rf"{_PATH.pattern}|[a-z][a-z0-9_.-]*")
_WORD = re.compile(r"[a-z_-]+")
_ORIGIN = re.compile(r"(https?://)(?:[^/]*@)?([\w.:\[\]-]+)(?=[/?#]|$)(?!.*@)")
_SIGNS = ("://", "pass", "secret", "token", "key", "community", "bearer ", "authorization")
_LOOKS_SECRET = re.compile(
    r"(://)[^/\s]{1,400}(?=@)"
    r"|(://[^\s?@]{1,400}\?)[^\s'\"`]+"
    r"|((?:passw(?:or)?d|secret|token|api_?key|community)(?:=|[\"']: ?))"
    r"(?!\.\.\.)(?:\"[^\"]*\"|'[^']*'|[^\s,;]+)"
    r"|(bearer |authorization[:=] ?basic )\S{8,}"
    r"|(PRIVATE KEY-----)[\w\s+/=|]+",
    re.IGNORECASE,
)


class Redactor:
    """Learns secrets from configurations, files and variables, and removes them."""

    def __init__(self) -> None:
        self.files: set[str] = set()
        """The files that the configurations name as sources of secrets."""
        self._public = {
            "holdfast",
            "https://hidden",
        }  # what the journal has for secrets of channels
        self._values: set[str] = set()
        self._words: set[str] = set()
        """Values that may as well be a state, or part of an id: not removed from a bare name."""
        self._patterns: list[re.Pattern[str]] | None = None

    def configuration(self, tree: Any, key: Key = ()) -> Any:
        """The configuration without secrets, all of which are known from now on."""
        if isinstance(tree, dict):
            return {name: self.configuration(one, (*key, name)) for name, one in tree.items()}
        if isinstance(tree, list | tuple):
            if key[-1] in _COMMANDS and tree and all(isinstance(one, str) for one in tree):
                return self._command(list(tree))
            return [self.configuration(one, key) for one in tree]
        if not isinstance(tree, str):
            return tree
        if not tree or _is_public(key, tree):
            self._public.update((tree, *key))
            if key[-1].endswith("_file") and key[-1] != "ca_file" and "checks" not in key[4:]:
                self.files.add(tree)
            return tree
        self.learn(key[-1], tree)
        if key[-1] in ("url", "endpoint", "trace_url") and "channels" not in key:
            origin = _ORIGIN.match(tree)
            return f"{origin[1]}{origin[2]}/{REMOVED}" if origin else f"http://{REMOVED}"
        return f"/{REMOVED}" if tree.startswith("/") else REMOVED  # as the key's type may demand

    def _command(self, argv: list[str]) -> list[str]:
        """The program stays. The command of a container may begin with an argument."""
        program = argv[:1] if _PROGRAM.fullmatch(argv[0]) else []
        arguments = argv[len(program) :]
        for before, argument in itertools.pairwise(["", *arguments]):
            self.learn(before, argument)
        return [*program, *(REMOVED for _ in arguments)]

    def learn(self, name: str, value: str, *, whole: bool = False) -> None:
        """A value that may be secret or, unless `whole`, contain one as a URL or a script does."""
        self._patterns = None
        for named, part in [(name, value)] if whole else _parts(name, value):
            forms = {part, quote(part, safe=""), unquote(part), repr(part)[1:-1]}
            if _NAMES_A_SECRET.search(named) and len(part) >= SHORTEST_NAMED:
                (self._words if len(part) < SHORTEST else self._values).update(forms)
            elif len(part) >= SHORTEST and not _NO_SECRET.fullmatch(part):
                (self._words if _WORD.fullmatch(part) else self._values).update(forms)

    def learn_file(self, text: str) -> None:
        """Lines of `name=value`, or a secret alone."""
        for line in map(str.strip, text.lstrip("\ufeff").splitlines()):
            pair = re.fullmatch(r"(?:export\s+)?([\w-]+)\s*[=:]\s*([^=].*)", line)
            if pair:
                self.learn(pair[1], pair[2].strip("\"'"))
            if not line.startswith("#"):
                self.learn("" if pair else "secret", line, whole=bool(pair))

    def may_hold(self, raw: bytes) -> bool:
        """A quick look at encoded data; False if `tree` would change nothing in it."""
        text = raw.decode(errors="replace")
        if any(one in text for one in self._values | self._words):
            return True
        lower = text.lower()
        return any(sign in lower for sign in _SIGNS) and bool(_LOOKS_SECRET.search(text))

    def text(self, text: str) -> str:
        """Without the known secrets, and without what looks like one."""
        values, words = self._compiled()
        text = values.sub(REMOVED, text)
        if not _BARE_NAME.fullmatch(text):
            text = words.sub(REMOVED, text)
        return _LOOKS_SECRET.sub(lambda found: found[found.lastindex or 0] + REMOVED, text)

    def tree(self, tree: Any) -> Any:
        """`text` for every text among plain values."""
        if isinstance(tree, dict):
            return {name: self.tree(one) for name, one in tree.items()}
        if isinstance(tree, list | tuple):
            return [self.tree(one) for one in tree]
        return self.text(tree) if isinstance(tree, str) else tree

    def _compiled(self) -> list[re.Pattern[str]]:
        """A value that is part of a name in the configuration cannot be kept secret."""
        if self._patterns is None:
            public = "\n".join(self._public)
            self._patterns = []
            for known, edge in ((self._values, "(?!)"), (self._words, r"\w")):
                found = sorted((one for one in known if one not in public), key=len, reverse=True)
                either = "|".join(map(re.escape, found)) or "(?!)"
                self._patterns.append(re.compile(f"(?<!{edge})(?:{either})(?!{edge})"))
        return self._patterns


def _is_public(key: Key, value: str) -> bool:
    match key:
        case ("nodes", _, "fence", "options", option):
            return option in _FENCE_OPTIONS
        case ("volumes", _, "options"):
            return False
        case ("groups", _, "resources", _, "limits", _):
            return True
        case ("groups", _, "resources", _, name) | ("groups", _, "resources", _, "checks", name):
            return name in _RESOURCE_KEYS or value in _choices() or bool(_PATH.fullmatch(value))
        case ("groups", _, "follows", "checks", name):
            return name in _RESOURCE_KEYS or value in _choices() or bool(_PATH.fullmatch(value))
        case ("notifications", "channels", _, _):
            return not is_secret(".".join(key))
        case ("groups", _, "resources", *_) | ("notifications", "channels", *_) | ("web", _, _, _):
            return value in _choices()
        case _:
            return key[0] != "telemetry"


@functools.cache
def _choices() -> frozenset[str]:
    """Every value of a key that has a fixed set of them, such as `kind`."""
    schema = msgspec.json.encode(msgspec.json.schema(ClusterFile)).decode()
    return frozenset(re.findall(r'"([^"]+)"', "".join(re.findall(r'"enum":(\[.*?\])', schema))))


def _parts(name: str, value: str) -> Iterator[tuple[str, str]]:
    """The value and its pieces, each with the name that stands before it."""
    yield name, value
    for user, password in re.findall(r"://([^/:\s]*):([^/\s]+)@", value):
        yield "password", password
        yield "password", base64.b64encode(unquote(f"{user}:{password}").encode()).decode()
    pieces = [one for one in re.split(r"""[\s=,;&?'"]+""", value) if one]
    for before, piece in itertools.pairwise(["", *pieces]):
        yield ("" if "://" in before else before), piece
        if "://" in piece:
            yield from (("", one) for one in re.split(r"[/:@#]", piece))
        elif re.fullmatch(r"-[a-zA-Z].+", piece):
            yield "", piece[2:]
