"""The table of the doctor's checks, and the lines that they yield. Pure."""

import textwrap
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import get_args

import msgspec

from holdfast.console.doctor import cluster_checks, machine_checks, network_checks
from holdfast.console.doctor.evidence import Evidence, Examined, Result, Verdict
from holdfast.structs import replace

Check = Callable[[Evidence], Iterable[Verdict]]


def _each(check: Callable[[Evidence, str, Examined], Iterable[Verdict]]) -> Check:
    def on_all(evidence: Evidence) -> Iterator[Verdict]:
        for place, found in evidence.examined.items():
            yield from (replace(one, place=place) for one in check(evidence, place, found))

    return on_all


# The names are values of `--json`, and so are public.
CHECKS: dict[str, Check] = {
    "places": cluster_checks.places,
    "config": cluster_checks.configuration,
    "install": _each(machine_checks.install),
    "versions": network_checks.versions,
    "keys": cluster_checks.keys,
    "backup": cluster_checks.backup,
    "clocks": network_checks.clocks,
    "ports": _each(network_checks.ports),
    "mtu": _each(network_checks.mtu),
    "fsync": _each(machine_checks.fsync),
    "boot": _each(machine_checks.boot),
    "security": _each(machine_checks.security),
    "lvm": _each(machine_checks.lvm),
    "watchdog": _each(machine_checks.watchdog),
    "agents": _each(machine_checks.fence_agents),
    "power": cluster_checks.fence_power,
    "health": cluster_checks.health,
    "try": cluster_checks.groups,
    "setup": cluster_checks.setup,
    "rehearse": cluster_checks.rehearsed,
    "moved": cluster_checks.moved,
    "attach": cluster_checks.attachments,
    "notify": cluster_checks.notifications,
    "upgrade": cluster_checks.rollout,
}
_INDENT = len("pass  ") + max(map(len, CHECKS)) + 2


class Line(msgspec.Struct, frozen=True, kw_only=True):
    """One verdict, with all the places that got it. The fields are keys of `--json`."""

    check: str
    result: Result
    places: list[str]
    text: str
    cure: str


def lines(evidence: Evidence) -> list[Line]:
    """The results of all checks, in the order of the table."""
    found: dict[tuple[str, Verdict], list[str]] = {}
    for name, check in CHECKS.items():
        for verdict in check(evidence):
            found.setdefault((name, replace(verdict, place="")), []).append(verdict.place)
    return [
        Line(
            check=name,
            result=verdict.result,
            places=list(dict.fromkeys(filter(None, places))),
            text=verdict.text,
            cure=verdict.cure,
        )
        for (name, verdict), places in found.items()
    ]


def counts(found: list[Line]) -> dict[str, int]:
    """How many lines have each result."""
    counted = Counter(one.result for one in found)
    return {result: counted[result] for result in get_args(Result)}


def as_text(found: list[Line], width: int) -> str:
    """For people. Control characters, which a remote machine could send, become blanks."""
    rows = []
    for one in found:
        text = f"{', '.join(one.places)}: {one.text}" if one.places else one.text
        rows += _wrapped(f"{one.result}  {one.check}", text, width)
        rows += _wrapped("", f"cure: {one.cure}", width) if one.cure else []
    total = ", ".join(f"{count} {result}" for result, count in counts(found).items())
    return "\n".join([*rows, "", total])


def _wrapped(head: str, text: str, width: int) -> list[str]:
    return textwrap.wrap(
        "".join(letter if letter.isprintable() else " " for letter in text),
        max(width, _INDENT + 20),
        initial_indent=head.ljust(_INDENT),
        subsequent_indent=" " * _INDENT,
        break_on_hyphens=False,
    )
