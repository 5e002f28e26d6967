"""The program that reads the disks for the readiness of a group, at low priority.

As a process of its own it cannot stall recovery's event loop, and is killed if a disk hangs. Its
task is JSON in the variable TASK, and its result is the last line of its output.
"""

import asyncio
import contextlib
import os
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

import msgspec

from holdfast.kinds.systemd import packages
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import (
    certbot,
    cgroup,
    compared,
    file_trees,
    image,
    mounts,
    proctable,
    replicas,
    written,
)
from holdfast.local.file_trees import is_below
from holdfast.recovery import behaviour, digests, served_certificates
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.comparisons import Replicas, Setting

TASK = "HOLDFAST_READING"
NICENESS = 10
MOST_FILES, MOST_BYTES, MOST_PATHS, MOST_FOUND = 300, 1 << 20, 2000, 20
SEARCH_WITHIN = 8.0
_PEOPLE, _NOBODY = range(1000, 60_001), 65_534
_HOMES_OF_DATA = ("/home", "/opt", "/srv", "/var", "/var/lib", "/var/spool", "/var/www")
_PATH = re.compile(rb"(?<![\w./])/[\w@.+/-]+")
_CONTAINER_RUNNERS = {"conmon", "docker", "docker-compose", "nerdctl", "podman", "podman-compose"}


class Task(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """`moving`: the folders that follow the group. `own`: the paths that each node has its own."""

    moving: Sequence[str]
    own: Sequence[str]
    hosts: Sequence[str] = ()
    """The names and addresses of the cluster's nodes."""


class ReadFiles(Task, frozen=True, kw_only=True):
    """By resource, the files and folders that configure it. Result: `Files` by resource."""

    paths: dict[str, list[str]]


class Files(msgspec.Struct, frozen=True):
    """The configuration of one resource."""

    digests: dict[str, Setting]
    links: dict[str, str]
    """By link, the moving folder that it leads to."""
    complete: bool
    keys: dict[str, Setting] = {}
    """The certificates and keys elsewhere that these files name, and certbot's files for them."""
    folders: dict[str, Setting] = {}
    """The service's own folders around all of those."""


class Service(msgspec.Struct, frozen=True):
    """A running resource. `began` is a wall time."""

    cgroups: list[str]
    began: float


class FindData(Task, frozen=True, kw_only=True):
    """Result: by resource, the files with data that it writes on this node's own disks."""

    services: dict[str, Service]


class FindOlder(FindData, frozen=True, kw_only=True):
    """Result: `Older`."""


class Older(msgspec.Struct, frozen=True):
    """The files of the services' users that no package has installed, whatever their age."""

    examples: dict[str, tuple[str, str]]
    """By part, its resource and one of its files."""
    digests: dict[str, str]
    """By part, unless it is too large to be a program."""
    stopped_in: str


class FindReplicas(Task, frozen=True, kw_only=True):
    """Result: the parts of the question that this node has too."""

    question: Replicas


class Observe(Task, frozen=True, kw_only=True):
    """Result: the `Behaviour` of each of these resources."""

    units: dict[str, SystemdResource]
    group: behaviour.Surroundings
    unasked: list[str]


class FindOutdated(Task, frozen=True, kw_only=True):
    """Result: the `served_certificates.Finding` of a running unit."""

    unit: str


def read_files(paths: list[str], task: Task) -> Files:
    """Nothing on a volume or a file server is touched."""
    avoided, found, named = mounts.with_shared_storage(task.moving), {}, set[str]()
    files = list(islice(file_trees.files(paths, avoided), MOST_FILES))
    sources = {path for path, _ in files}
    for path, real in files:
        source, ending = os.path.splitext(path)
        compiled = ending in written.COMPILED and source in sources
        if not (compiled or written.is_left_over(path) or is_below(path, task.own)):
            with contextlib.suppress(OSError), open(real, "rb") as opened:
                content = opened.read(MOST_BYTES)
                found[printable(path)] = digests.of_file(path, real, content, task.hosts)
                named.update(map(os.fsdecode, _PATH.findall(content)))
    keys = {}
    in_use = [*compared.keys_named_in(files, avoided), *filter(compared.is_key_file, sources)]
    in_use = [path for path in in_use if not is_below(path, task.own)]
    for path, real in file_trees.files(in_use + certbot.compared_files(in_use, avoided), avoided):
        if path not in sources and not is_below(path, task.own):
            with contextlib.suppress(OSError), open(real, "rb") as opened:
                keys[printable(path)] = digests.of_file(path, real, opened.read(MOST_BYTES))
    homes = [home for home in _HOMES_OF_DATA if not is_below(home, avoided)]
    usual = [one for home in homes for one in file_trees.entries(home, image.host_root() + home)]
    ways = (file_trees.follow(one, avoided) for one in [*sorted(named)[:MOST_PATHS], *usual])
    links = {
        printable(way.link): way.target
        for way in ways
        if way.link and is_below(way.target, task.moving) and not is_below(way.link, task.own)
    }
    folders = digests.of_folders([*found, *keys], avoided)
    return Files(found, links, complete=len(files) < MOST_FILES, keys=keys, folders=folders)


def find_data(task: FindData) -> dict[str, list[str]]:
    """What the services' users have changed since the start."""
    fine, services = [*mounts.with_shared_storage(task.moving), *task.own], task.services
    users = _own_users(services)
    since = min(one.began for one in services.values())
    uids = {uid for one in users.values() for uid in one}
    changed = written.search(uids, since=since, skip=fine, within=SEARCH_WITHIN).files
    found = {}
    for name in users:
        theirs = [one for one in changed if _owner(one.path) in users[name]]
        paths = {one.path for one in theirs if one.nature == "data"}
        local = sorted(printable_part(path) for path in paths if not is_below(path, fine))
        found[name] = list({os.path.dirname(path): path for path in local}.values())[:MOST_FOUND]
    return found


def find_older(task: FindOlder) -> Older:
    """Return what the services' users own outside the folders that move or may stay."""
    fine = [*mounts.with_shared_storage(task.moving), *task.own]
    users = _own_users(task.services, only_accounts=True)
    names = {uid: name for name, uids in users.items() for uid in uids}
    scan = written.search(names, skip=fine)
    data = (one.path for one in scan.files if one.nature == "data")
    parts = replicas.parts({file: written.folder_of(file, fine) for file in data})
    examples = {
        printable(part): (name, printable_part(file))
        for file, part in parts.items()
        if (name := names.get(_owner(file) or 0))
    }
    digests = replicas.digests(sorted(examples), fine, of_root=False)
    listed = {part: replicas.files(part, fine, of_root=False) for part in digests}
    for part in asyncio.run(packages.wholly_installed(listed)):
        del examples[part], digests[part]
    beyond = sorted(examples.keys() - digests.keys())[:MOST_FOUND]
    examples = {part: examples[part] for part in (*digests, *beyond)}
    return Older(examples, digests, printable(scan.stopped_in))


def find_replicas(question: Replicas) -> list[str]:
    """Return the parts whose files this node has too."""
    skip, of_root = question.skip, question.of_root
    return [
        part
        for part, expected in question.digests.items()
        if replicas.digest(part, skip, of_root=of_root, expected=expected) == expected
    ]


def _own_users(services: dict[str, Service], *, only_accounts: bool = False) -> dict[str, set[int]]:
    """Return the users of each service. With `only_accounts`, not those whom it only acts for."""
    pids = {name: _pids(one.cgroups) for name, one in services.items()}
    pids = {name: one for name, one in pids.items() if not runs_containers(one)}
    ours = {pid for one in pids.values() for pid in one}
    # A file of a user that other services have, too, may be theirs.
    shared = {0, *users_of(pid for pid in proctable.pids() if pid not in ours and _is_service(pid))}
    found = {}
    for name, one in () if image.host_root() else pids.items():
        uids = users_of(one)
        guests = {uid for uid in uids if uid == _NOBODY or (0 in uids and uid in _PEOPLE)}
        found[name] = uids - shared - (guests if only_accounts else set())
    return found


def _pids(cgroups: list[str]) -> set[int]:
    return {pid for name in cgroups for pid in cgroup.named(name).pids()}


def runs_containers(pids: Iterable[int]) -> bool:
    """Whether the processes run containers, whose mounts are known from their engine."""
    return any(stat and stat.name in _CONTAINER_RUNNERS for stat in map(proctable.read, pids))


def printable_part(path: str) -> str:
    """The path, or the deepest folder around it whose name a message can hold. Pure."""
    while not path.isprintable():
        path = os.path.dirname(path)
    return path


async def _observe(task: Observe) -> dict[str, Behaviour]:
    asked = (
        behaviour.of_production(one, task.group, asks=name not in task.unasked)
        for name, one in task.units.items()
    )
    return dict(zip(task.units, await asyncio.gather(*asked), strict=True))


def users_of(pids: Iterable[int]) -> set[int]:
    """Return the effective user ids of these processes."""
    lines = (line for pid in pids for line in _lines(f"/proc/{pid}/status"))
    return {int(line.split()[2]) for line in lines if line.startswith("Uid:")}


def _is_service(pid: int) -> bool:
    return any("/system.slice/" in line for line in _lines(f"/proc/{pid}/cgroup"))


def _lines(path: str) -> Iterator[str]:
    with contextlib.suppress(OSError), open(path, encoding="utf-8", errors="replace") as file:
        yield from file


def _owner(path: str) -> int | None:
    try:
        return os.lstat(image.host_root() + path).st_uid
    except OSError:
        return None


def printable(path: str) -> str:
    """Return the text with a question mark for each character that cannot be printed."""
    return "".join(letter if letter.isprintable() else "?" for letter in path)


def main() -> None:
    """Carry out the task."""
    with contextlib.suppress(PermissionError):  # the priority is lower already
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    tasks = ReadFiles | FindData | FindOlder | FindReplicas | FindOutdated | Observe
    task = msgspec.json.decode(os.environ[TASK], type=tasks)
    if isinstance(task, FindOlder):
        result: object = find_older(task)
    elif isinstance(task, FindData):
        result = find_data(task)
    elif isinstance(task, FindReplicas):
        result = find_replicas(task.question)
    elif isinstance(task, Observe):
        result = asyncio.run(_observe(task))
    elif isinstance(task, FindOutdated):
        result = asyncio.run(served_certificates.find_outdated(task.unit, task.moving))
    else:
        result = {name: read_files(paths, task) for name, paths in task.paths.items()}
    sys.stdout.buffer.write(b"\n" + msgspec.json.encode(result))


if __name__ == "__main__":
    main()
