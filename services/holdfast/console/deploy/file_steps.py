"""The steps of `holdfast group sync` that run on a node. They use only the standard library.

An entry describes one file or link as plain JSON; None stands for a path that does not exist.
"""

import base64
import contextlib
import grp
import os
import pwd
import shutil
import stat
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from holdfast.console.deploy.machine import Failed
from holdfast.local.files import sync_folder

LARGEST = 16 << 20
MOST_ENTRIES = 256
KEPT = "/var/lib/holdfast-replaced"
_COMPILED = (".db", ".cdb", ".lmdb")
Entry = dict[str, Any]


def read_entries(paths: list[str]) -> dict[str, Entry | None]:
    """Describe these paths, the files that they link to, and the tables compiled from them."""
    found: dict[str, Entry | None] = {}
    waiting = list(paths)
    while waiting and len(found) < MOST_ENTRIES:
        if (path := waiting.pop(0)) in found:
            continue
        try:
            entry = found[path] = _entry(path)
        except OSError as error:
            raise Failed(f"{path}: {error.strerror}", "correct that, or copy it by hand") from error
        if entry and "link" in entry:
            folder = os.path.realpath(os.path.dirname(path))
            entry["leads_to"] = os.path.normpath(os.path.join(folder, entry["link"]))
            waiting.append(entry["leads_to"])
        waiting += [path + ending for ending in _COMPILED if os.path.isfile(path + ending)]
    return found


def write_entries(entries: dict[str, Entry | None], stamp: str) -> str:
    """Replace or remove these paths. Returns the folder that keeps what they were, if anything."""
    kept = f"{KEPT}/{stamp}"
    for path, entry in entries.items():
        for described in [entry, *entry["folders"].values()] if entry else []:
            _ids(path, described)  # a missing account stops the step before it changes anything
    try:
        for path in filter(os.path.lexists, entries):
            os.makedirs(KEPT, mode=0o700, exist_ok=True)
            os.makedirs(os.path.dirname(kept + path), exist_ok=True)
            _write(kept + path, (_entry(path) or {}) | {"folders": {}})
        # A link comes after its target, so that a failover in between finds a whole file.
        for path, entry in sorted(entries.items(), key=lambda item: "link" in (item[1] or {})):
            if entry is not None:
                _write(path, entry)
            elif os.path.lexists(path):
                os.unlink(path)
                sync_folder(Path(path).parent)
    except OSError as error:
        cure = f"correct that, and run the command again; {kept} has the files as they were"
        raise Failed(f"{error.filename}: {error.strerror}", cure) from error
    _run("restorecon", "-i", *entries)
    if any("/systemd/" in path for path in entries):
        _run("systemctl", "daemon-reload")
    return kept if os.path.isdir(kept) else ""


def _entry(path: str) -> Entry | None:
    try:
        about = os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None
    entry: Entry = _rights(about) | {"folders": {}}
    folder = path
    while (folder := os.path.dirname(folder)) != "/":
        entry["folders"][folder] = _rights(os.stat(folder))
    if stat.S_ISLNK(about.st_mode):
        return entry | {"link": os.readlink(path)}
    if not stat.S_ISREG(about.st_mode):
        return entry | {"special": True}
    if about.st_size > LARGEST:
        raise Failed(f"{path} is larger than {LARGEST >> 20} MiB", "copy it by hand")
    with open(path, "rb") as file:
        return entry | {"content": base64.b64encode(file.read()).decode()}


def _rights(about: os.stat_result) -> Entry:
    """Return a file's mode and owners. Those go by name, since the nodes' ids may differ."""
    rights: Entry = {"mode": stat.S_IMODE(about.st_mode), "time": about.st_mtime}
    rights |= {"user": about.st_uid, "group": about.st_gid}
    with contextlib.suppress(KeyError):
        rights["user"] = pwd.getpwuid(about.st_uid).pw_name
    with contextlib.suppress(KeyError):
        rights["group"] = grp.getgrgid(about.st_gid).gr_name
    return rights


def _ids(path: str, entry: Entry) -> tuple[int, int]:
    user, group = entry["user"], entry["group"]
    try:
        uid = pwd.getpwnam(user).pw_uid if isinstance(user, str) else user
        return uid, grp.getgrnam(group).gr_gid if isinstance(group, str) else group
    except KeyError as error:
        problem = f"{path} needs the user {user} and the group {group}, and one is missing here"
        raise Failed(problem, "create it, and run the command again") from error


def _write(path: str, entry: Entry) -> None:
    for folder, rights in sorted(entry["folders"].items()):
        if not os.path.isdir(folder):
            os.mkdir(folder, 0o700)
            os.chown(folder, *_ids(folder, rights))
            os.chmod(folder, rights["mode"])
            sync_folder(Path(folder).parent)
    with tempfile.TemporaryDirectory(prefix=".holdfast-", dir=os.path.dirname(path)) as room:
        new = f"{room}/new"
        if "link" in entry:
            os.symlink(entry["link"], new)
            os.lchown(new, *_ids(path, entry))
        else:
            with open(new, "xb") as file:
                file.write(base64.b64decode(entry["content"]))
                file.flush()
                os.fchown(file.fileno(), *_ids(path, entry))
                os.fchmod(file.fileno(), entry["mode"])
                os.utime(file.fileno(), (entry["time"], entry["time"]))
                os.fsync(file.fileno())
        os.replace(new, path)
    sync_folder(Path(path).parent)


def _run(program: str, *arguments: str) -> None:
    if found := shutil.which(program, path="/usr/sbin:/usr/bin:/sbin:/bin"):
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run([found, *arguments], capture_output=True, timeout=60, check=False)
