"""Finds how the standbys of a group have come to differ from its owner. Pure.

Hosts that were installed separately differ from the start, in generated passwords and host names.
So the differences that two nodes have at their first comparison count as accepted, except
in packages, links, what an operator wrote into a guest's definition, and the files of which the
plan of `protect` could not warn, since only their use has shown them.
"""

import hashlib
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import NamedTuple

from holdfast.wire.comparisons import (
    ELEMENT,
    LINK,
    MOST_ACCEPTED,
    MOST_READ,
    PACKAGE,
    READ,
    Described,
    Setting,
)

MOST_NAMED, LONGEST = 3, 300


class Difference(NamedTuple):
    """One setting of two nodes. `digest` stays the same while the difference does."""

    phrase: str
    digest: str
    may_be_normal: bool


def accepted(nodes: Mapping[str, Described], *, everything: bool) -> list[str]:
    """What the nodes are to keep as accepted. `everything`: an operator accepts what differs."""
    before = dict.fromkeys(one for node in sorted(nodes) for one in nodes[node].accepted)
    present = []
    for first, second in combinations(sorted(nodes), 2):
        for resource in _shared(nodes, first, second):
            compared = _digest(resource, first, second)
            is_new = compared not in before
            present.append(compared)
            present += [
                one.digest
                for one in _between(nodes, resource, first, second)
                if everything or one.digest in before or (is_new and one.may_be_normal)
            ]
    return list(dict.fromkeys([*present, *before]))[:MOST_ACCEPTED]


def read(nodes: Mapping[str, Described]) -> list[str]:
    """The further configuration that all nodes are to describe; none if one is too old for that."""
    if any(one.read is None for one in nodes.values()):
        return []
    return sorted({path for one in nodes.values() for path in one.read or ()})[:MOST_READ]


def of_standby(
    nodes: Mapping[str, Described], owner: str, standby: str, silent: list[str]
) -> str | None:
    """A sentence; empty if nothing differs but what is `silent`. None if that is not known."""
    if owner not in nodes or not (shared := _shared(nodes, owner, standby)):
        return None
    found = (one for name in shared for one in _between(nodes, name, *sorted([owner, standby])))
    phrases = list(dict.fromkeys(one.phrase for one in found if one.digest not in silent))
    if not phrases:
        return "" if nodes[owner].resources.keys() == nodes[standby].resources.keys() else None
    phrases.sort(key=lambda phrase: phrase.startswith(("/", READ)))  # a package explains its files
    named, more = ", ".join(phrases[:MOST_NAMED])[:LONGEST], len(phrases) - MOST_NAMED
    return f"{standby} differs from {owner} in {named}" + (f" and {more} more" if more > 0 else "")


def _shared(nodes: Mapping[str, Described], first: str, second: str) -> list[str]:
    return [name for name in nodes[first].resources if name in nodes[second].resources]


def _between(
    nodes: Mapping[str, Described], resource: str, first: str, second: str
) -> Iterator[Difference]:
    ours, theirs = nodes[first].resources[resource], nodes[second].resources[resource]
    for name in sorted({*ours.named, *theirs.named}):
        one, other = ours.named.get(name), theirs.named.get(name)
        if one is None or other is None:
            if (ours if one is None else theirs).complete:
                lacking = first if one is None else second
                digest = _digest(name, first, second, lacking)
                phrase = f"{name} (missing on {lacking})"
                yield Difference(phrase, digest, not name.startswith((LINK, ELEMENT, READ)))
        elif one.value != other.value:
            digest = _digest(name, first, second, _distance(one, other))
            versions = f" ({one.value} on {first}, {other.value} on {second})"
            phrase = name + versions if name.startswith(PACKAGE) else name
            yield Difference(phrase, digest, not name.startswith((PACKAGE, LINK, ELEMENT, READ)))


def _distance(one: Setting, other: Setting) -> object:
    """Lines that both files have cancel out, so the same edit on both changes nothing."""
    return one.lines - other.lines or (one.value, other.value)


def _digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:8]
