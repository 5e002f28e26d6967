"""Finds the files that a service writes on this host, and tells logs and caches from data."""

import contextlib
import math
import os
import re
import stat
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Literal

from holdfast import clock
from holdfast.local import image, mounts, proctable
from holdfast.local.mounts import Mount

Nature = Literal["data", "log", "cache"]
SYSTEM = ("/dev", "/proc", "/sys", "/run", "/var/run")
LOGS = "/var/log"
CACHES = ("/tmp", "/var/tmp", "/var/cache")  # noqa: S108
SEARCH_WITHIN = 600.0
MOST_FOUND = 100_000
_SOFTWARE = ("/boot", "/etc", "/usr/bin", "/usr/include", "/usr/lib", "/usr/src")
SHARE = "/usr/share"
"""Mostly software, and large. But web servers have their sites there, with the uploads."""
_NOT_SEARCHED = frozenset((*SYSTEM, *CACHES, *_SOFTWARE, "/var/spool/cron"))
_OF_HOLDFAST = re.compile(r"/(var/lib|opt)/holdfast(-\w+)?|.*\.(before-holdfast|holdfast-[\w-]+)")
DISKS = ("btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "xfs", "zfs")
_MEMORY = ("tmpfs", "ramfs", "hugetlbfs")
_CACHE_FOLDERS = frozenset({"cache", ".cache", "__pycache__"})
_CACHE_NAME = re.compile(r".*\.(pid|lock)|\.\w+_history|\.lesshst|\.viminfo")
_LOG_NAME = re.compile(r"(?i).*log.*|[^.]*(\.(err|out|txt|csv|json))?([.-]\d+)?(\.\w?z\w*)?")
_TEXT_WITH_HOLES = re.compile(rb"[^\x01-\x08]*[^\x00-\x08]{16}\n")
"""A power cut can leave zeros in place of a log's last lines. The next lines follow them."""
_COMPRESSED = (".gz", ".bz2", ".xz", ".zst")
_SAMPLE = 4096
LASTS = 2.0
"""Seconds for which a new file must exist to count: many are only a step of a write."""
COMMON = ("/var/lib", "/var/log", "/var/spool", "/var/cache", "/usr/local", "/etc/default")
"""Folders that hold the files of many programs, as do those directly below the root."""
_LOGINS = re.compile(r"/var/log/([bw]tmp|lastlog|faillog|tallylog).*|/var/lib/(wtmpdb|lastlog)/.*")
_BOOKKEEPING = re.compile(
    r"/var/lib/(systemd|dbus|dpkg|apt|ucf|rpm|alternatives|sudo|sss)/.*"
    r"|/etc/(ld\.so\.cache|resolv\.conf|alternatives/.*)"
)
"""The host's own records, which the scripts of a unit may update at each start."""
_LEFT_OVER = re.compile(r".*(~|\.(bak|old|orig|swp|(dpkg|ucf)-\w+|rpm(new|save|orig)))")
_OF_THE_HOST = re.compile(
    r"/etc/(holdfast|systemd|ssl|pki|letsencrypt|selinux|alternatives|fonts|ssh/ssh_host_\w+|ld"
    r"|passwd|group|g?shadow|hosts|hostname|hostid|mailname|machine-id|resolv|resolvconf|[fm]s?tab"
    r"|gai|host|nsswitch|protocols|services|timezone|locale"
    r"|localtime|debian_version|os-release|krb5\.keytab|\.pwd)([./-].*)?"
)
"""Each host has its own of these, whoever reads them."""
_OF_MANY = ("default", "sysconfig", "init.d", "pam.d", "security", "ssh", "profile.d")
_SETTINGS = re.compile(
    r"/etc/.+|/(opt|srv|usr/local|var/www|var/lib)/(?!holdfast|.*(node_modules|-packages|vendor)/)"
    r"(.*\.(conf|cnf|cfg|ini|toml|ya?ml|properties|env)|(.*/)?(etc/|[\w-]*(config|settings)\.).+)"
)
_PASSING = re.compile(r"\d{8}|\.(pid|lock|sock|err|log)\b")
"""Unique names, as in a Maildir, hold the host's name without depending on it."""
LONGEST_SETTING = 120
COMPILED = (".db", ".cdb", ".lmdb")
"""The endings of tables that each host makes from a source file, with other bytes."""


@dataclass(frozen=True, slots=True)
class Written:
    """A file by its path on this host. `inside` is its path in the writer's mount namespace."""

    path: str
    nature: Nature
    inside: str = ""


@dataclass(frozen=True, slots=True)
class Scan:
    """One file for each folder and nature."""

    files: list[Written]
    stopped_in: str = ""
    """The folder in which a limit has ended the search; empty if it is complete."""


def nature_of(path: str, read_tail: Callable[[], bytes]) -> Nature:
    """What a file evidently is; in doubt, data. Pure, but for `read_tail`.

    A log must be text, since databases keep their transaction logs in /var/log, too.
    """
    *folders, name = PurePosixPath(path).parts
    if _within(path, CACHES) or _CACHE_NAME.fullmatch(name) or _CACHE_FOLDERS & {*folders}:
        return "cache"
    if _BOOKKEEPING.fullmatch(path):
        return "cache"
    if _LOGINS.fullmatch(path):
        return "log"
    if not ({"log", "logs"} & {*folders} and _LOG_NAME.fullmatch(name)):
        return "data"
    if name.endswith(_COMPRESSED):
        return "log" if mounts.within(path, LOGS) else "data"
    tail = read_tail()
    text = b"\0" not in tail or _TEXT_WITH_HOLES.fullmatch(tail)
    return "log" if text and (tail or mounts.within(path, LOGS)) else "data"


def is_own_log(path: str) -> bool:
    """Return whether a file is named like a log, other than the host's records of logins. Pure."""
    return nature_of(path, lambda: b"\n") == "log" and not _LOGINS.fullmatch(path)


def is_data(path: str) -> bool:
    """Whether a path of the host is a regular file, and neither a log nor a cache."""
    real = image.host_root() + path
    regular = not _within(path, SYSTEM) and os.path.isfile(real) and not os.path.islink(real)
    return regular and not of_holdfast(path) and nature_of_file(path, real) == "data"


def of_holdfast(path: str) -> bool:
    """Whether a path lies in Holdfast's folders, or in an original that a move has left. Pure."""
    return bool(_OF_HOLDFAST.match(path))


def is_searched(path: str) -> bool:
    """Return whether a path lies outside the system's and Holdfast's own folders. Pure."""
    around_them = any(mounts.within(folder, path) for folder in _SOFTWARE)
    return not (around_them or _within(path, (*SYSTEM, *_SOFTWARE)) or of_holdfast(path))


def exists(path: str) -> bool:
    """Whether the host has that path."""
    return os.path.lexists(image.host_root() + path)


def lasting(files: Collection[str]) -> list[str]:
    """Those of the files that still exist a moment later. Blocks for that moment."""
    time.sleep(LASTS if files else 0)
    return sorted(filter(exists, files))


def around(file: str) -> str:
    """The folder of a file; the file itself where many programs share that folder. Pure."""
    folder = os.path.dirname(file)
    return file if folder in COMMON or folder.count("/") < 2 else folder


def folder_of(file: str, apart: Sequence[str] = ()) -> str:
    """What moves with a file: the outermost folder of one owner that holds none of `apart`."""
    top, root = around(file), image.host_root()
    with contextlib.suppress(OSError):
        while top != "/" and not any(mounts.within(one, os.path.dirname(top)) for one in apart):
            owner = os.stat(root + os.path.dirname(top)).st_uid
            if not owner or owner != os.stat(root + top).st_uid:
                break
            top = os.path.dirname(top)
    return top


def is_left_over(path: str) -> bool:
    """Whether an editor, a package manager or a move of data has left the file. Pure."""
    return bool(_LEFT_OVER.fullmatch(path)) or of_holdfast(path)


def is_named_after(host: str, name: str) -> bool:
    """Return whether the name of a file or folder holds that of the host as a word. Pure."""
    word = rf"(?i)(?<![a-z0-9.]){re.escape(host.partition('.')[0])}(?![a-z0-9])"
    return bool(re.search(word, name)) and not _PASSING.search(re.sub(word, "", name))


def is_configuration(path: str) -> bool:
    """Whether nodes should have a file or folder alike if a service reads it. Pure."""
    plain = len(path) <= LONGEST_SETTING and path.isascii() and path.isprintable()
    named = plain and path == os.path.normpath(path) and _SETTINGS.fullmatch(path)
    return bool(named) and not _OF_THE_HOST.fullmatch(path)


def is_folder_of_many(folder: str) -> bool:
    """Return whether a folder in /etc holds the files of many programs. Pure."""
    return folder.removeprefix("/etc/") in _OF_MANY


def configuration_around(file: str) -> str:
    """The program's whole folder in /etc, where links often decide what is read. Pure."""
    source, ending = os.path.splitext(file)
    file = source if ending in COMPILED else file
    _, top, name, *_ = file.split("/")
    return f"/etc/{name}" if top == "etc" and name not in _OF_MANY else file


def of_processes(pids: Iterable[int], skip: Sequence[str] = ()) -> list[Written]:
    """The files that processes have open or mapped for writing. Raises PermissionError.

    A network file system, which may hang, is not touched. Nor are the folders `skip`.
    """
    found, ours = dict[tuple[str, str], Written | None](), mounts.read()
    for process in (Path(f"/proc/{pid}") for pid in pids):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            namespace, theirs = os.readlink(process / "ns/mnt"), _table(process)
            for link, inside in _writable(process):
                if (namespace, inside) not in found and not _within(inside, skip):
                    found[namespace, inside] = _written(link, inside, theirs, ours)
    return sorted(set(filter(None, found.values())), key=lambda one: one.path)


def working_folder(pid: int) -> tuple[str, str] | None:
    """A process's working directory as it sees it, and on this host. Raises PermissionError."""
    process = Path(f"/proc/{pid}")
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        inside = os.readlink(process / "cwd")
        if path := _on_host(inside, (process / "cwd").stat(), _table(process), mounts.read()):
            return inside, path
    return None


def search(
    uids: Collection[int] | None,
    *,
    since: float = -math.inf,
    skip: Collection[str] = (),
    within: float = SEARCH_WITHIN,
    only: Sequence[str] = ("/",),
) -> Scan:
    """Return the files of these users on local disks, or those of all users for None.

    The search covers what has changed after the time `since` in the folders `only`, without the
    files and folders `skip`. It takes `within` seconds at most.
    """
    found, skip = dict[tuple[str, Nature], Written](), {*skip}
    if since > -math.inf:  # this search is frequent, and must be short
        skip.add(SHARE)
    deadline = clock.monotonic() + within

    def enter(path: str, about: os.stat_result) -> bool:
        # This leaves out the containers' files, whose ids belong to other users.
        others = stat.S_IXOTH | (stat.S_IXGRP if about.st_gid else 0)
        allowed = uids is None or about.st_uid in uids or bool(about.st_mode & others)
        allowed = allowed or (bool(about.st_mode & stat.S_IXGRP) and _has_acl(path))
        wanted = _within(path, only) or any(mounts.within(one, path) for one in only)
        return allowed and wanted and path not in skip

    for path, about in walk(enter) if only and (uids is None or uids) else ():
        if len(found) >= MOST_FOUND or clock.monotonic() > deadline:
            return Scan(list(found.values()), stopped_in=os.path.dirname(path))
        owned = (uids is None or about.st_uid in uids) and stat.S_ISREG(about.st_mode)
        if owned and about.st_mtime > since and path not in skip and _within(path, only):
            place = around(path)
            if (place, "data") not in found:
                nature = nature_of_file(path, path)
                found.setdefault((place, nature), Written(path, nature, path))
    return Scan(list(found.values()))


def _has_acl(path: str) -> bool:
    with contextlib.suppress(OSError):
        return "system.posix_acl_access" in os.listxattr(path, follow_symlinks=False)
    return False


def walk(
    enter: Callable[[str, os.stat_result], bool], top: str = "/"
) -> Iterator[tuple[str, os.stat_result]]:
    """The entries of the local disks, the shallowest first, without software and Holdfast's own.

    `enter` says which folders are listed. Links are not followed.
    """
    foreign = {one.point for one in mounts.read() if one.type not in DISKS}
    waiting = deque([top])
    while waiting:
        with contextlib.suppress(OSError), os.scandir(waiting.popleft()) as entries:
            for entry in entries:
                path = entry.path
                if path in foreign or path in _NOT_SEARCHED:
                    continue
                with contextlib.suppress(OSError):
                    about = entry.stat(follow_symlinks=False)
                    yield path, about
                    folder = stat.S_ISDIR(about.st_mode) and not _OF_HOLDFAST.fullmatch(path)
                    if folder and enter(path, about):
                        waiting.append(path)


def _table(process: Path) -> list[Mount]:
    try:
        return mounts.read(process / "mountinfo")
    except PermissionError:
        raise
    except OSError as error:  # EINVAL: a zombie
        raise ProcessLookupError from error


def _writable(process: Path) -> Iterator[tuple[Path, str]]:
    """Each link of /proc that has write access, with the path that it names."""
    opened = map(Path, proctable.descriptors(int(process.name)))
    for link in (*opened, *(process / "map_files").iterdir()):
        with contextlib.suppress(FileNotFoundError):
            if link.lstat().st_mode & stat.S_IWUSR:
                inside = os.readlink(link)
                if inside.startswith("/") and not inside.endswith(" (deleted)"):
                    yield link, inside


def _written(link: Path, inside: str, theirs: list[Mount], ours: list[Mount]) -> Written | None:
    mount = mounts.holding(theirs, inside)
    if _within(inside, SYSTEM) or (mount is not None and mount.type in _MEMORY):
        return None
    if mount is not None and mounts.is_shared_storage(mount.type):
        candidates = _candidates(inside, theirs, ours)
        return Written(next(iter(candidates), inside), nature_of(inside, lambda: b"\n"), inside)
    try:
        about = link.stat()
    except FileNotFoundError, PermissionError:  # following a mapping needs CAP_SYS_ADMIN
        return None
    if not stat.S_ISREG(about.st_mode):
        return None
    path = _on_host(inside, about, theirs, ours)
    # The link ends with its process, and a file that cannot be read counts as data.
    nature = nature_of_file(inside, path or str(link))
    # Some logging libraries open their `.log` for reading too, and never read it.
    read_back = nature == "log" and ".log" not in os.path.basename(inside) and _rewrites(link)
    read_back &= is_own_log(inside)
    return Written(path or inside, "data" if read_back else nature, inside)


def _rewrites(link: Path) -> bool:
    """Return whether a descriptor is open to read and rewrite its file. A log is only added to."""
    with contextlib.suppress(OSError):
        about = (link.parents[1] / "fdinfo" / link.name).read_text("ascii", "replace")
        if flags := re.search(r"(?m)^flags:\s*(\d+)", about):
            return int(flags[1], 8) & (os.O_ACCMODE | os.O_APPEND) == os.O_RDWR
    return False


def nature_of_file(path: str, file: str) -> Nature:
    """As `nature_of`, for a regular file whose content is read at `file`."""

    def read_tail() -> bytes:
        try:
            fd = os.open(file, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError:
            return b"\0"
        try:
            return os.pread(fd, _SAMPLE, max(0, os.fstat(fd).st_size - _SAMPLE))
        except OSError:
            return b"\0"
        finally:
            os.close(fd)

    return nature_of(path, read_tail)


def _on_host(inside: str, file: os.stat_result, theirs: list[Mount], ours: list[Mount]) -> str:
    """The path of a process's file on this host; empty if it has none."""
    for path in (inside, *_candidates(inside, theirs, ours)):
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(path), file):
                return path
    return ""


def _candidates(inside: str, theirs: list[Mount], ours: list[Mount]) -> list[str]:
    """Where the mounts of this host show the same part of the same file system. Pure."""
    mount = mounts.holding(theirs, inside)
    if mount is None:
        return []
    within = PurePosixPath(mount.root, os.path.relpath(inside, mount.point))
    found = [
        str(PurePosixPath(one.point) / within.relative_to(one.root))
        for one in ours
        if one.device == mount.device and within.is_relative_to(one.root)
    ]
    return sorted(found, key=lambda path: path != inside)


def _within(path: str, folders: Iterable[str]) -> bool:
    return any(mounts.within(path, folder) for folder in folders)
