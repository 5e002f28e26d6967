"""Describes the ids that own a group's data and mean other people on this node. Pure."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from holdfast.wire.accounts import FileOwner

MOST_COMMANDS, MOST_KEYS = 4, 8


@dataclass(frozen=True, kw_only=True)
class Conflict:
    """One id that means somebody else here than on the node that runs the group."""

    owner: FileOwner
    number: int
    """The id that the files would have here."""
    name: str
    """Who has that id here. Empty if nobody has."""
    known: bool
    """This node has an account with the name of the files' owner."""
    translatable: bool
    """The resource has the keys `users` and `groups`."""


def describe(conflicts: Sequence[Conflict], node: str, source: str) -> str:
    """Return one sentence with the first conflict and the remedy, or "" if there is none."""
    if not conflicts:
        return ""
    ordered = sorted(conflicts, key=lambda one: (not one.owner.name, one.owner.kind != "user"))
    first, more = ordered[0], len(conflicts) - 1
    owner = first.owner
    fact = (
        f"{owner.example} belongs to the {owner.kind} id {owner.number}, which is "
        f"{owner.name or 'unnamed'} on {source} but {first.name or 'unnamed'} on {node}"
    )
    fact += f" (and {more} more {'id differs' if more == 1 else 'ids differ'})" if more else ""
    if not owner.name:
        return f"{fact}: {_remedy_for_unnamed(first, source)}"
    alike = [one for one in ordered if one.owner.name and one.owner.resource == owner.resource]
    remedy = f"if the names on {source} are right, {', then '.join(_steps(alike, node))}"
    if first.name:  # after a failover, the node that runs the group has the wrong names
        instead = f"add the names of {node}" if first.translatable else f"change {source}"
        remedy += f"; if such files are {first.name}'s, {instead} instead"
    return f"{fact}: {remedy}"


def _remedy_for_unnamed(conflict: Conflict, source: str) -> str:
    kind, name = conflict.owner.kind, conflict.name
    keep = f"give {name} that id on {source}"
    if conflict.translatable:
        keep = f"see that {source} has the {kind} {name}, and {_add_keys([conflict])}"
    tool = "`chown`" if kind == "user" else "`chgrp`"
    return (
        f"give such files their rightful {kind} with {tool} or `setfacl` on {source}; or, if that "
        f"is {name}, {keep}"
    )


def _steps(conflicts: list[Conflict], node: str) -> Iterator[str]:
    """An account that is missing comes first: a key that names it would keep the node out."""
    if missing := [one for one in conflicts if not one.known]:
        commands = "; ".join(_creations(missing[:MOST_COMMANDS]))
        yield f"run `{commands}` on {node}"
    renumbered = [
        one for one in conflicts if one.known or (one.name and one in missing[:MOST_COMMANDS])
    ]
    if renumbered and conflicts[0].translatable:
        yield _add_keys(renumbered[:MOST_KEYS])
    elif renumbered:
        wanted = ", ".join(
            f"the {one.owner.kind} {one.owner.name} the id {one.number}"
            for one in renumbered[:MOST_COMMANDS]
        )
        yield f"give {wanted} on {node} with `usermod` or `groupmod`, and `chown` their files there"


def _creations(missing: list[Conflict]) -> Iterator[str]:
    """`useradd` would make a group of the user's name itself, with an id of its own choice."""
    groups = {one.owner.name for one in missing if one.owner.kind == "group"}
    for one in sorted(missing, key=lambda one: one.owner.kind == "user"):
        kind, name = one.owner.kind, one.owner.name
        words = [f"{kind}add", *["--system"] * (one.number < 1000)]
        words += [] if one.name else [f"-{kind[0]}", str(one.number)]
        words += ["-g", name] if kind == "user" and name in groups else []
        yield shlex.join([*words, name])


def _add_keys(conflicts: list[Conflict]) -> str:
    parts = []
    for kind in ("user", "group"):
        keys = [
            f'"{one.owner.name or one.name}" = {one.owner.number}'
            for one in conflicts
            if one.owner.kind == kind
        ]
        parts += [f"`{', '.join(keys)}` to `{kind}s`"] if keys else []
    resource = conflicts[0].owner.resource
    return f"add {' and '.join(parts)} of the resource {resource} with `holdfast config edit`"
