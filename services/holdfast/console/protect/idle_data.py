"""Finds the folders that a service may write, although it has not while it was observed.

They move with `--move-data` where nothing speaks against that.
"""

import contextlib
import os
import pwd
import re
import stat
from collections.abc import Iterator, Mapping, Sequence, Set
from itertools import islice

from holdfast.console.protect import named_paths, processes
from holdfast.console.protect.draft import Extra, Found
from holdfast.console.protect.processes import below
from holdfast.kinds.folders import inspecting
from holdfast.local import mounts, proctable, written

DEPTH, MOST_ENTRIES, MOST_PEOPLE = 5, 100_000, 1000
STATE = ("/var/lib", "/var/spool", "/var/cache")
CONTENT = ("/srv", "/var/www", "/var/mail", "/var/opt", "/var/local")
_AT_HOME = re.compile(r"(?m)^[^#;\n]{0,200}(?:(?:~|%h|\$HOME)/(\w+)|[ =](\w+)/ *$)")
_NEVER = (*processes.NEVER_DATA, written.LOGS, "/var/lock")
_PROGRAMS = ("/usr", "/opt", "/boot", "/root", "/snap", "/lib64", "/media", "/var/backups")


def of_unit(
    unit: Found, named: Sequence[str], packages: Sequence[str], *, alone: bool, as_others: bool
) -> list[str]:
    """`named`: the paths in its settings. `alone`: no other service runs as its users.

    `as_others`: it acts as the people who use it, so that its own permissions say nothing.
    """
    uids = processes.accounts(unit.pids)
    gids = {one.pw_gid for one in _entries(uids)} - {0, processes.NOBODY}

    def writable(about: os.stat_result) -> bool:
        by_group = about.st_gid in gids and about.st_mode & stat.S_IWGRP
        return stat.S_ISDIR(about.st_mode) and bool(about.st_uid in uids or by_group)

    arguments = named_paths.in_text(processes.commands(unit.pids))
    paths = [one for one in (*named, *arguments) if not below(one, _NEVER) or below(one, STATE)]
    folders = [*paths, *(os.path.dirname(one) for one in paths if not os.path.isdir(one))]
    folders += [one for one in arguments if one.startswith("/etc/")]
    found = [one for one in filter(os.path.isdir, folders) if writable(os.stat(one))]
    files = (one for one in paths if os.path.isfile(one) and os.stat(one).st_uid in uids)
    found += [os.path.dirname(one) for one in files if not below(one, _PROGRAMS)]
    if "@" in unit.title:  # the folders above an instance's own also hold other instances
        return [one for one in found if not any(below(own, [one]) for own in unit.written)]
    for top in (*STATE, *CONTENT) if uids and alone else ():
        entries = written.walk(lambda p, about: p.count("/") < DEPTH and _passable(about), top)
        found += [path for path, about in islice(entries, MOST_ENTRIES) if writable(about)]
    # By the FHS, a program's state is named after it.
    names = {unit.name, unit.name.removesuffix("d"), *packages} - {"systemd"}
    own = [path for top in STATE for name in names if os.path.isdir(path := f"{top}/{name}")]
    content = [one for one in filter(os.path.isdir, paths) if not below(one, (*STATE, *_PROGRAMS))]
    if as_others or not uids:
        return [*found, *own, *(one for one in content if one != "/var/www")]  # of all sites
    found += [one for one in own if writable(os.stat(one))]
    return found + [one for one in content if os.stat(one).st_mode & stat.S_IWOTH]


def self_configured(
    found: Found, here: Mapping[str, str], there: Mapping[str, str]
) -> Iterator[str]:
    """The folders in /etc in which the service may have made two nodes' settings differ.

    Root may write any file. So for a service of root, only a file counts that a standby lacks.
    """
    for file, digest in () if found.contained or "@" in found.title else here.items():
        if written.is_configuration(file) and not written.is_left_over(file):
            with contextlib.suppress(OSError):
                own = {os.stat(one).st_uid for one in (file, os.path.dirname(file))} <= found.uids
                if own and there.get(file) != digest:
                    yield os.path.dirname(file)
                elif not found.uids and file not in there:
                    yield written.configuration_around(file)


def movable(folders: Sequence[str], pids: Sequence[int], leave: Sequence[str]) -> list[str]:
    """Those of the folders that are local, and that only these processes use."""
    found, table = list[str](), mounts.read()
    for path in sorted(set(map(os.path.realpath, folders))):
        holder = mounts.holding(table, path)
        local = holder is not None and not mounts.is_shared_storage(holder.type)
        if below(path, _NEVER) and not below(path, (*STATE, "/etc")):  # through a link
            continue
        left = any(mounts.within(one, path) for one in leave) or written.of_holdfast(path)
        wanted = local and not left and not below(path, [*found, *leave])
        if not wanted or inspecting.unmovable(path):
            continue
        unused = below(path, written.CACHES) and not os.listdir(path)
        if not unused and not inspecting.writers([path], pids):
            found.append(path)
    return found


def names_homes(files: Sequence[str]) -> bool:
    """Whether these settings name a folder that somebody has at home, as `Maildir/` or `~/mail`."""
    names = set[str]()
    for file in files:
        with contextlib.suppress(OSError), open(file, encoding="utf-8", errors="replace") as opened:
            names.update(map("".join, _AT_HOME.findall(opened.read(named_paths.MOST_BYTES))))
    return any(os.path.isdir(f"{home}/{name}") for home in _homes() for name in names)


def of_people(skip: Sequence[str] = ()) -> tuple[list[Extra], str]:
    """Return the mailboxes, homes and other files of people, and where the search has stopped."""
    # An account with a home below /var, or with a process, is that of another service.
    running = processes.accounts(proctable.pids())
    unused = (one for one in pwd.getpwall() if not below(one.pw_dir, ["/var"]))
    accounts = {one.pw_uid for one in unused} - running - {0}
    scan = written.search(accounts, skip=["/home", "/var", *_PROGRAMS, *skip])
    files = (one.path for one in scan.files if one.nature == "data")
    found = [Extra(written.folder_of(file), "data", file) for file in files]
    for home in (*_homes(), os.path.realpath("/var/mail")):
        with contextlib.suppress(OSError):
            names = sorted(name for name in os.listdir(home) if not name.startswith("."))
            paths = [path for name in names if not below(path := f"{home}/{name}", skip)]
            found += [Extra(home, "data", path) for path in paths[:1]]
    return found, scan.stopped_in


def _homes() -> list[str]:
    """Of the people of this host, on its own disks."""
    homes = (one.pw_dir for one in pwd.getpwall() if one.pw_uid in processes.PEOPLE)
    table = mounts.read()
    holders = {home: mounts.holding(table, home) for home in islice(homes, MOST_PEOPLE)}
    return [home for home, on in holders.items() if on and on.type in written.DISKS and home != "/"]


def _passable(about: os.stat_result) -> bool:
    """This leaves out the files of containers, whose ids belong to other users."""
    return about.st_uid == 0 and bool(about.st_mode & stat.S_IROTH)


def _entries(uids: Set[int]) -> Iterator[pwd.struct_passwd]:
    for uid in uids:
        with contextlib.suppress(KeyError):
            yield pwd.getpwuid(uid)
