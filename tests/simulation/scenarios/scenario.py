"""Reads a scenario: settings of the cluster file, then timed lines. README.md has the format."""

import difflib
import re
import shlex
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from holdfast.config.check import problems
from holdfast.config.model import ClusterFile
from tests.simulation.scenarios.actions import ACTIONS, Action

FOLDER = Path(__file__).parent
LONGEST = 3600.0
"""Seconds. A mistyped time must not keep the tests busy for hours."""
STATES = ("stopped", "starting", "active", "stopping", "recovering", "failed", "unknown")
Table = dict[str, Any]


class ScenarioError(Exception):
    """A scenario cannot be read or run. The message begins with its file and line."""


@dataclass(frozen=True)
class Step:
    """One timed line."""

    at: float
    text: str
    location: str
    action: Action
    arguments: tuple[object, ...]


@dataclass(frozen=True)
class Scenario:
    file: ClusterFile
    steps: list[Step]


def names() -> list[str]:
    """Every scenario, including one that has lost one of its two files."""
    files = [*FOLDER.glob("*/scenario"), *FOLDER.glob("*/expected")]
    return sorted({path.parent.name for path in files})


def read(path: Path) -> Scenario:
    """Read and check a whole scenario, so that no mistake shows only when its time comes."""
    if not path.is_file():
        raise ScenarioError(f"{path}: there is no such file; write it, or delete its folder")
    settings = _Settings()
    first, number = settings.file, 1
    steps: list[Step] = []
    for number, raw in enumerate(path.read_text().splitlines(), 1):
        line = raw.strip()
        if not line or line.startswith("#"):
            continue
        try:
            if steps and steps[-1].text == "end":
                raise ValueError("nothing may follow `end`; move this line above it")
            if line[0].isdigit() or "=" not in line:
                steps.append(_step(line, f"{path}:{number}", settings))
                if len(steps) > 1 and steps[-1].at < steps[-2].at:
                    raise ValueError(f"the line before is at {steps[-2].at:g}; sort them by time")
            elif steps:
                raise ValueError(
                    "a setting follows a timed line; move it up, or `operator apply` it"
                )
            else:
                first = settings.apply(line)
        except ValueError as error:
            raise ScenarioError(f"{path}:{number}: {error}") from None
    if not steps or steps[-1].text != "end":
        raise ScenarioError(f"{path}:{number}: the last line must be `SECONDS end`")
    return Scenario(first, steps)


class _Settings:
    """The cluster file as the lines so far have made it."""

    def __init__(self) -> None:
        self._given: Table = {
            "cluster": {"name": "shop", "voters": ["alpha", "beta", "gamma"]},
            "nodes": {"alpha": {}, "beta": {}},
            "witnesses": {"gamma": {"address": "192.0.2.100"}},
            "groups": {"web": {}},
        }
        self.file = self._checked()

    def apply(self, line: str) -> ClusterFile:
        try:
            _merge(self._given, tomllib.loads(line))
        except tomllib.TOMLDecodeError as error:
            problem = str(error).partition(" (at ")[0]
            raise ValueError(
                f"{problem}; write a setting as `table.key = value`, in TOML"
            ) from None
        self.file = self._checked()
        return self.file

    def _checked(self) -> ClusterFile:
        """The file with defaults for each node and group, checked as the product checks it."""
        try:
            given = msgspec.convert(self._given, dict[str, dict[str, Any]])
            nodes = msgspec.convert(given["nodes"], dict[str, Table])
            groups = msgspec.convert(given["groups"], dict[str, Table])
            fence = (
                [] if given["cluster"].get("fencing") == "lease-only" else [{"agent": "fence_test"}]
            )
            given["nodes"] = {
                name: {"address": f"192.0.2.{number}", "fence": fence, **node}
                for number, (name, node) in enumerate(nodes.items(), 1)
            }
            given["groups"] = {
                name: {
                    "nodes": list(nodes),
                    "resources": {name: {"kind": "process", "command": [name]}},
                    **group,
                }
                for name, group in groups.items()
            }
            file = msgspec.convert(given, ClusterFile)
        except msgspec.ValidationError as error:
            raise ValueError(f"{error}; docs/configuration.md lists the keys") from None
        if found := problems(file):
            raise ValueError(f"{found[0].key}: {found[0].problem}; {found[0].cure}")
        if file.cluster.profile != "standard":
            raise ValueError("the model has only the timing of the profile `standard`")
        return file


def _merge(table: Table, changes: Table) -> None:
    for key, value in changes.items():
        if isinstance(value, dict) and isinstance(table.get(key), dict):
            _merge(table[key], value)
        else:
            table[key] = value


def _step(line: str, location: str, settings: _Settings) -> Step:
    time, *words = line.split()
    at, text = _seconds(time), " ".join(words)
    if words[:2] == ["operator", "apply"] and words[2:]:
        words = ["operator", "apply", " ".join(words[2:])]
    else:
        words = shlex.split(text)
    for form, action in ACTIONS.items():
        pairs = list(zip(form.split(), words, strict=False))
        fits = all(part.isupper() or part == word for part, word in pairs)
        if fits and len(form.split()) == len(words):
            arguments = [_argument(part, word, settings) for part, word in pairs if part.isupper()]
            return Step(at, text, location, action, tuple(arguments))
    nearest = difflib.get_close_matches(text, ACTIONS, cutoff=0)
    raise ValueError(f"`{text}` is no action; the nearest in actions.py: {'; '.join(nearest)}")


def _argument(kind: str, word: str, settings: _Settings) -> object:
    if kind == "SETTING":
        places = settings.file.places().keys()
        if settings.apply(word).places().keys() != places:
            raise ValueError("the model cannot add a place later; move this setting to the top")
        return settings.file
    if kind == "SECONDS":
        return _seconds(word)
    if kind in ("NAME", "TEXT"):
        return word
    file = settings.file
    valid = {
        "NODE": list(file.nodes),
        "GROUP": list(file.groups),
        "VOLUME": list(file.volumes),
        "TARGET": [*file.nodes, *file.groups],
        "STATE": STATES,
        "OUTCOME": ("fail", "succeed"),
    }[kind]
    if word not in valid:
        raise ValueError(f"`{word}` is no {kind.lower()}; there are: {', '.join(valid) or 'none'}")
    return word


def _seconds(word: str) -> float:
    if not re.fullmatch(r"\d+(\.\d+)?", word) or float(word) > LONGEST:
        raise ValueError(f"`{word}` is no time; write the seconds, from 0 to {LONGEST:g}")
    return float(word)
