"""Reads the parameters and the actions of an OCF agent from its meta-data."""

import os
import re
import xml.etree.ElementTree as ET
from dataclasses import dataclass
from pathlib import Path

from holdfast.kinds.base import Unable
from holdfast.kinds.ocf.section import ROOT
from holdfast.local import programs
from holdfast.local.environment import clean_environment

ANSWER_WITHIN = 10.0
MAX_BYTES = 1024 * 1024
_DURATION = re.compile(r"\s*([0-9]{1,9}(?:\.[0-9]+)?)\s*([a-z]*)\s*")
_UNITS = {"": 1, "s": 1, "sec": 1, "ms": 0.001, "m": 60, "min": 60, "h": 3600, "hr": 3600}
_known: dict[tuple[str, int], Agent] = {}


@dataclass(frozen=True, slots=True)
class Parameter:
    """One parameter, as people read of it."""

    name: str
    text: str
    kind: str
    required: bool
    default: str


@dataclass(frozen=True, slots=True)
class Action:
    """An action with the times that the agent advises, in seconds; 0 if it names none."""

    name: str
    timeout: float = 0.0
    interval: float = 0.0
    depth: int = 0
    role: str = ""


@dataclass(frozen=True, slots=True)
class Agent:
    """An agent, and what it takes."""

    name: str
    text: str
    parameters: dict[str, Parameter]
    actions: tuple[Action, ...] = ()


def installed() -> dict[str, Path]:
    """Every agent on this machine, by its whole name."""
    found = {}
    for path in sorted((ROOT / "resource.d").glob("*/*")):
        if path.is_file() and os.access(path, os.X_OK) and not path.name.startswith("."):
            found[f"ocf:{path.parent.name}:{path.name}"] = path
    return found


def parse(document: str, name: str) -> Agent:
    """Read its metadata. Raises Unable."""
    try:
        tree = ET.fromstring(document)
    except ET.ParseError as error:
        raise Unable(f"the metadata of the agent {name} does not parse: {error}") from error
    if tree.tag != "resource-agent":
        raise Unable(f"{name} is not a resource agent: its metadata lacks `<resource-agent>`")
    parameters = {}
    for one in tree.iter("parameter"):
        content = one.find("content")
        parameters[one.get("name", "")] = Parameter(
            name=one.get("name", ""),
            text=_text(one, "shortdesc") or _text(one, "longdesc"),
            kind=content.get("type", "string") if content is not None else "string",
            required=one.get("required") in ("1", "true"),
            default=content.get("default", "") if content is not None else "",
        )
    return Agent(
        name, _text(tree, "shortdesc"), parameters, tuple(map(_action, tree.iter("action")))
    )


def _action(element: ET.Element) -> Action:
    depth = element.get("depth", "")
    return Action(
        name=element.get("name", ""),
        timeout=_seconds(element.get("timeout", "")),
        interval=_seconds(element.get("interval", "")),
        depth=int(depth[:9]) if depth.isdecimal() else 0,
        role=element.get("role", ""),
    )


def _seconds(text: str) -> float:
    found = _DURATION.fullmatch(text.lower())
    return float(found[1]) * _UNITS.get(found[2], 0) if found else 0.0


async def describe(program: Path) -> Agent:
    """Ask an agent, once as long as it stays the same. Raises Unable."""
    try:
        key = (str(program), os.stat(program).st_mtime_ns)
    except OSError as error:
        raise Unable(f"the agent {program} is not installed on this node") from error
    if key not in _known:
        _known[key] = parse(await _ask(program), program.name)
    return _known[key]


async def _ask(program: Path) -> str:
    environment = {**clean_environment(), "OCF_ROOT": str(ROOT)}
    words = [str(program), "meta-data"]
    ended = await programs.run(
        words, ANSWER_WITHIN, environment, merged=False, most=MAX_BYTES + 1, cut_off=True
    )
    if len(ended.output) > MAX_BYTES:
        raise Unable(f"the metadata of the agent {program} exceeds {MAX_BYTES} bytes")
    if ended.late:
        raise Unable(f"the agent {program} did not print its metadata within 10 s")
    if not ended.output and ended.code in (None, programs.NOT_EXECUTABLE, programs.NOT_FOUND):
        cure = "run it with `meta-data` to see why"
        raise Unable(f"the agent {program} cannot be executed ({ended.how}): {cure}")
    return ended.text


def _text(element: ET.Element, name: str) -> str:
    found = element.find(name)
    return " ".join((found.text or "").split()) if found is not None else ""
