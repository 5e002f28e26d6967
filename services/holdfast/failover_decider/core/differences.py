"""Finds how the standbys of a group have come to differ from its owner. Pure.

Hosts that were installed separately differ from the start, in generated passwords and host names.
A difference that two nodes have at their first comparison is accepted if those explain it. Any
other one is reported, but its file counts as the node's own, which no copy replaces unasked.
"""

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations
from typing import NamedTuple

from holdfast.local.compared import is_setting
from holdfast.wire.comparisons import (
    ELEMENT,
    HOSTS_OWN,
    LINK,
    LONGEST_PATH,
    MOST_ACCEPTED,
    MOST_FILES,
    MOST_READ,
    PACKAGE,
    READ,
    RIGHTS,
    Described,
    Setting,
    Settings,
)

MOST_NAMED, LONGEST = 3, 300
_OF_CONTAINERS = ("the image ", "the command of ")


class Difference(NamedTuple):
    """One setting of two nodes. `digest` stays the same while the difference does."""

    phrase: str
    digest: str
    may_be_normal: bool
    name: str
    apart: str = ""
    """If both nodes have the setting, a mark that outlasts edits. It is accepted with `digest`."""
    unexplained: bool = False
    """The nodes differ in more than their names and secrets."""
    lacking: str = ""
    """The node that does not have the setting."""

    @property
    def silencer(self) -> str:
        """The digest that ends the report. 1.1.0 accepted unexplained differences by `digest`."""
        return _digest(self.digest, "confirmed") if self.unexplained else self.digest

    @property
    def file(self) -> str:
        """The path, if the setting is a file."""
        path = self.name.removeprefix(RIGHTS).removeprefix(READ)
        return path if path.startswith("/") and len(path) <= LONGEST_PATH else ""


class Standby(NamedTuple):
    """How a standby differs from the owner."""

    differs: str | None
    """A sentence; empty if nothing differs but what is accepted. None if that is not known."""
    files: Sequence[str] = ()
    """The files that differ, and that a copy would make equal."""
    own_files: Sequence[str] = ()
    """The files that differ, and of which the nodes were accepted to have their own versions."""
    kept_files: Sequence[str] = ()
    """The files whose difference is still the accepted one."""


def accepted(nodes: Mapping[str, Described], *, everything: bool) -> list[str]:
    """What the nodes are to keep as accepted. `everything`: an operator accepts what differs."""
    before = dict.fromkeys(one for node in sorted(nodes) for one in nodes[node].accepted)
    present, marks = [], list[str]()
    for first, second in combinations(sorted(nodes), 2):
        for resource in _shared(nodes, first, second):
            compared = _digest(resource, first, second)
            is_new = compared not in before
            present.append(compared)
            for found in _between(nodes, resource, first, second):
                if everything or found.digest in before or (is_new and found.may_be_normal):
                    present.append(found.digest)
                    present += [found.silencer] * (everything or found.silencer in before)
                    marks += [found.apart] if found.file and found.apart else []
            marks += _equal_again(nodes, resource, first, second, before)
    return list(dict.fromkeys([*present, *marks, *before]))[:MOST_ACCEPTED]


def read(nodes: Mapping[str, Described]) -> list[str]:
    """The further configuration that all nodes are to describe; none if one cannot tell."""
    if any(one.read is None for one in nodes.values()):
        return []
    paths = {path for one in nodes.values() for path in one.read or ()}
    return sorted(paths, key=lambda path: (not is_setting(path), path))[:MOST_READ]


def of_standby(
    nodes: Mapping[str, Described], owner: str, standby: str, silent: list[str]
) -> str | None:
    """A sentence; empty if nothing differs but what is `silent`. None if that is not known."""
    if owner not in nodes or not (shared := _shared(nodes, owner, standby)):
        return None
    found = (one for name in shared for one in _between(nodes, name, *sorted([owner, standby])))
    phrases = list(dict.fromkeys(one.phrase for one in found if one.silencer not in silent))
    if not phrases:
        return "" if nodes[owner].resources.keys() == nodes[standby].resources.keys() else None
    phrases.sort(key=lambda phrase: phrase.startswith(("/", READ, RIGHTS)))  # packages go first
    named, more = ", ".join(phrases[:MOST_NAMED])[:LONGEST], len(phrases) - MOST_NAMED
    return f"{standby} differs from {owner} in {named}" + (f" and {more} more" if more > 0 else "")


def with_files(
    nodes: Mapping[str, Described], owner: str, standby: str, silent: list[str]
) -> Standby:
    """Return the sentence of `of_standby`, together with the files that it is about."""
    if (differs := of_standby(nodes, owner, standby, silent)) is None:
        return Standby(None)
    own, files = _own_files(nodes, owner, silent), dict[str, None]()
    for resource in _shared(nodes, owner, standby):
        found = _between(nodes, resource, *sorted([owner, standby]))
        files |= {one.file: None for one in found if one.file and one.silencer not in silent}
    return Standby(
        differs,
        files=[path for path in files if path not in own][:MOST_FILES],
        own_files=[path for path in files if path in own][:MOST_FILES],
        kept_files=sorted(own - files.keys())[:MOST_FILES],
    )


def _own_files(nodes: Mapping[str, Described], owner: str, silent: Collection[str]) -> set[str]:
    """Return the files in which any two nodes were accepted to differ, and still do.

    A file that a standby lacks is not among them, since a copy would take nothing away.
    """
    return {
        found.file
        for first, second in combinations(sorted(nodes), 2)
        for resource in _shared(nodes, first, second)
        for found in _between(nodes, resource, first, second)
        if found.file and (found.apart or found.lacking == owner)
        if found.digest in silent or (found.apart in silent and _joined(found.apart) not in silent)
    }


def _equal_again(
    nodes: Mapping[str, Described], resource: str, first: str, second: str, before: Collection[str]
) -> Iterator[str]:
    """Yield a mark for each file that the two nodes once had their own of, and now have alike."""
    ours, theirs = (_all(nodes[node].resources[resource]) for node in (first, second))
    for name, setting in ours.items():
        alike = name in theirs and theirs[name].value == setting.value
        if alike and (apart := _apart(name, first, second)) in before:
            yield _joined(apart)


def _apart(name: str, first: str, second: str) -> str:
    return _digest(name, first, second, "apart")


def _joined(apart: str) -> str:
    return _digest(apart, "joined")


def _shared(nodes: Mapping[str, Described], first: str, second: str) -> list[str]:
    return [name for name in nodes[first].resources if name in nodes[second].resources]


def _between(
    nodes: Mapping[str, Described], resource: str, first: str, second: str
) -> Iterator[Difference]:
    ours, theirs = nodes[first].resources[resource], nodes[second].resources[resource]
    our_settings, their_settings = _all(ours), _all(theirs)
    same_version = (ours.anywhere, ours.further is None) == (
        theirs.anywhere,
        theirs.further is None,
    )
    for name in sorted({*our_settings, *their_settings}):
        one, other = our_settings.get(name), their_settings.get(name)
        normal = not name.startswith((PACKAGE, LINK, ELEMENT, READ))
        if one is None or other is None:
            lacks, lacking = (ours, first) if one is None else (theirs, second)
            known = lacks.complete and (same_version or not name.startswith(READ))
            if known and not name.startswith(RIGHTS):
                common = (our_settings.get(name) or their_settings[name]).common
                yield Difference(
                    f"{name} (missing on {lacking})",
                    _digest(name, first, second, lacking),
                    normal or name.startswith(PACKAGE),
                    name,
                    unexplained=normal and common not in ("", HOSTS_OWN),
                    lacking=lacking,
                )
            continue
        if one.value != other.value:
            digest = _digest(name, first, second, _distance(one, other))
            versions = f" ({one.value} on {first}, {other.value} on {second})"
            phrase = name + versions if name.startswith(PACKAGE) else name
            unexplained = _differ(one.common, other.common) or name.startswith(_OF_CONTAINERS)
            apart = _apart(name, first, second)
            yield Difference(phrase, digest, normal, name, apart, normal and unexplained)
        if _differ(one.rights, other.rights):
            phrase = RIGHTS + name.removeprefix(RIGHTS).removeprefix(READ)
            digest = _digest(phrase, first, second, one.rights, other.rights)
            yield Difference(phrase, digest, False, phrase)


def _all(settings: Settings) -> dict[str, Setting]:
    return settings.named | (settings.further or {})


def _differ(one: str, other: str) -> bool:
    """Return whether two digests differ. For 1.1.0: its nodes send none."""
    return bool(one and other) and one != other


def _distance(one: Setting, other: Setting) -> object:
    """Lines that both files have cancel out, so the same edit on both changes nothing."""
    return one.lines - other.lines or (one.value, other.value)


def _digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:8]
