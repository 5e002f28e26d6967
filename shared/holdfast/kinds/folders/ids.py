"""Translates the user and group ids of a volume into those that this node has for the same names.

The translation is a permutation of all ids, so every file and ACL entry can be read and written.
"""

import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Literal

from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders.task import LAST_ID, Task, Translation
from holdfast.local import image, programs

LOOKUP_WITHIN = 10.0
LONGEST_CURE = 400
"""Characters, after which no further account is named: a reason is cut at 1,000."""
_NOT_FOUND = 2
_SPARE = range(60_600, 61_184)
"""Ids that neither the distributions nor systemd give out."""
_FIND = (
    "f() { find /etc /opt /run /srv /usr /var -xdev -path /var/lib/docker -prune -o "
    "-path '/var/lib/container*' -prune -o \"$@\" {} +; }"
)


class Unanswered(Problem):
    """The directory of users does not answer, so the ids are unknown."""


@dataclass(frozen=True)
class Accounts:
    """Users or groups."""

    word: Literal["user", "group"]
    database: str
    option: str
    chown: str


USERS, GROUPS = Accounts("user", "passwd", "u", "chown"), Accounts("group", "group", "g", "chgrp")


def permutation(pairs: Mapping[int, int]) -> dict[int, int]:
    """A one-to-one map, completed so that no id is lost; without the ids that stay. Pure.

    With 104 -> 105 alone, the volume's own 105 needs a place, and gets the vacant 104.
    """
    moved = {source: target for source, target in pairs.items() if source != target}
    back = {target: source for source, target in moved.items()}
    for displaced in back.keys() - moved.keys():
        vacant = displaced
        while vacant in back:
            vacant = back[vacant]
        moved[displaced] = vacant
    return moved


def extents(moved: Mapping[int, int]) -> list[tuple[int, int, int]]:
    """The lines of a uid_map for a permutation: first source, first target, count. Pure."""
    found, start = list[tuple[int, int, int]](), 0
    for source in (*sorted(moved), LAST_ID + 1):
        if start < source:
            found.append((start, start, source - start))
        if found and source in moved and found[-1][1] + found[-1][2] == moved[source]:
            found[-1] = (*found[-1][:2], found[-1][2] + 1)
        elif source in moved:
            found.append((source, moved[source], 1))
        start = source + 1
    return found


def paired(word: str, volume: Mapping[str, int], node: Mapping[str, int]) -> dict[int, int]:
    """The node's id by the volume's id. Pure; raises Problem unless that is one-to-one."""
    by_source, by_target = dict[int, str](), dict[int, str]()
    for name, source in volume.items():
        if (source == 0) != (node[name] == 0):
            raise Problem(
                f"the {word} {name} has the id {node[name]} here and {source} on the volume, and "
                f"the id 0 is never translated: take the name out of `{word}s`"
            )
        for other in (by_source.setdefault(source, name), by_target.setdefault(node[name], name)):
            if (volume[other], node[other]) != (source, node[name]):
                raise Problem(
                    f"the {word}s {other} and {name} have the ids {node[other]} and {node[name]} "
                    f"here, but {volume[other]} and {source} on the volume: change one with "
                    f"`{word}mod --non-unique --{word[0]}id`, or take one name out of `{word}s`"
                )
    return {source: node[name] for name, source in volume.items()}


def translation(task: Task) -> Translation:
    """For this node, as its accounts are now. Raises Problem."""
    found = []
    for accounts, volume in ((GROUPS, task.groups), (USERS, task.users)):
        node = look_up(accounts, volume)
        if absent := next((name for name in volume if name not in node), ""):
            raise Problem(_absent(accounts, absent, task))
        found.append(permutation(paired(accounts.word, volume, node)))
    return Translation(groups=found[0], users=found[1])


def _absent(accounts: Accounts, name: str, task: Task) -> str:
    wanted = (task.users if accounts is USERS else task.groups)[name]
    command = [f"{accounts.word}add", *["--system"] * (wanted < 1000)]
    if not look_up(accounts, [str(wanted)]):
        command += [f"-{accounts.option}", str(wanted)]
    if accounts is USERS and name in task.groups:
        command += ["-g", name]
    return (
        f"this node has no {accounts.word} {name}: install the package that has it, or run "
        f"`{shlex.join([*command, name])}`; if it is obsolete, take it out of `{accounts.word}s`"
    )


def renumbering(task: Task) -> str:
    """The cure on a node that cannot translate: commands that give it the volume's ids.

    Raises Problem.
    """
    commands = [_FIND]
    cure = (
        "give it the volume's ids while nothing runs as these accounts, and add its other local "
        "file systems to those that find searches"
    )
    for accounts, volume in ((GROUPS, task.groups), (USERS, task.users)):
        node = look_up(accounts, [*volume, *map(str, volume.values())])
        if all(node.get(name) == wanted for name, wanted in volume.items()):
            continue
        node |= look_up(accounts, map(str, _SPARE[:32]))
        for name, old, new in moves(volume, node):
            if len("".join(commands[1:])) > LONGEST_CURE:
                return f"{cure}: `{'; '.join(commands)}`; the next check names further accounts"
            option = accounts.option
            commands.append(
                f"{accounts.word}mod -{option} {new} {shlex.quote(name)} && "
                f"f -{option}id {old} -exec {accounts.chown} -h {new}"
            )
    return f"{cure}: `{'; '.join(commands)}`"


def moves(volume: Mapping[str, int], node: Mapping[str, int]) -> Iterator[tuple[str, int, int]]:
    """Name, old id and new id, in an order in which each new id is free. Pure."""
    now = dict(node)
    for name, wanted in volume.items():
        if now.get(name, wanted) == wanted:
            continue
        for holder in [other for other, held in now.items() if held == wanted]:
            free = next(n for n in count(_SPARE[0]) if n not in {*now.values(), *volume.values()})
            yield holder, wanted, free
            now[holder] = free
        yield name, now[name], wanted
        now[name] = wanted


def look_up(accounts: Accounts, keys: Iterable[str]) -> dict[str, int]:
    """The host's ids by name, for those names or ids that exist. Raises Unanswered."""
    # By a program, since a directory of users may hang.
    if not (keys := list(keys)):
        return {}
    enter = ["chroot", root] if (root := image.host_root()) else []
    command = [*enter, "getent", "--", accounts.database, *keys]
    done = programs.run_blocking(command, LOOKUP_WITHIN, merged=False)
    try:
        if done.code not in (0, _NOT_FOUND):
            raise OSError(done.diagnosis)
        entries = (line.split(":") for line in done.text.splitlines())
        return {entry[0]: int(entry[2]) for entry in entries}
    except (OSError, ValueError, IndexError) as error:
        raise Unanswered(
            f"the ids of this node's {accounts.word}s are unknown: see why "
            f"`{shlex.join(['getent', accounts.database, keys[0]])}` fails or hangs"
        ) from error
