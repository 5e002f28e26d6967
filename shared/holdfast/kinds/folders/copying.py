"""Copies folders with rsync, in passes, while they are written to.

rsync skips a file whose size and time are unchanged, which misses changes. So each pass notes the
inode and change time of what it copied, and compares the content of every other file that has a
copy. rsync copies the new files, and in the last pass all attributes.
"""

import contextlib
import ctypes
import hashlib
import os
import re
import shutil
import signal
import stat
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders.patching import File, patch
from holdfast.kinds.folders.task import Copying
from holdfast.local.files import replace_durably

SETTLED_AFTER = 10.0
"""Seconds. A file changed more recently may change again without getting a new time."""
REPORT_EVERY = 0.5
PRESERVE = ("--archive", "--hard-links", "--acls", "--xattrs", "--sparse", "--numeric-ids")
_EXACT_TIMES = ("--modify-window=-1",)
_COUNTING = ("--info=progress2", "--no-human-readable")
_PARTIAL, _VANISHED = 23, 24
"""Exit codes of rsync."""
_HARMLESS = re.compile(r"^(file|directory) has vanished: | \(2\)$|^rsync \w+: some files")
"""What rsync says of a file that vanishes (ENOENT is 2), and its summary."""
_DIGEST = 16
_LIBC = ctypes.CDLL(None, use_errno=True)


class Incomplete(Problem):
    """rsync could not copy some files, as happens when one shrinks while it is read."""


@dataclass
class Scan:
    """The state of folders at one time, as one signature for each entry."""

    signatures: set[bytes] = field(default_factory=set)
    settled: set[bytes] = field(default_factory=set)
    changed: dict[str, File] = field(default_factory=dict)
    """Each file that is not known to be copied, by its path."""


def walk(folder: str) -> Iterator[tuple[str, os.stat_result]]:
    """Everything below a folder, by relative path. Links are not followed. Raises OSError."""
    waiting = [""]
    while waiting:
        inner = waiting.pop()
        with (
            contextlib.suppress(FileNotFoundError, NotADirectoryError),
            os.scandir(os.path.join(folder, inner)) as entries,
        ):
            for entry in entries:
                with contextlib.suppress(FileNotFoundError):
                    about = entry.stat(follow_symlinks=False)
                    yield (name := os.path.join(inner, entry.name)), about
                    if stat.S_ISDIR(about.st_mode):
                        waiting.append(name)


def scan(
    paths: Sequence[str], copied: set[bytes], renamed: Mapping[str, str] | None = None
) -> Scan:
    """Return the state of the folders. `renamed` says where each lies now, if not at its path.

    `copied` has the signatures of an earlier pass.
    """
    found, before = Scan(), time.time() - SETTLED_AFTER
    for path in paths:
        for name, about in walk(renamed[path] if renamed else path):
            whole = f"{path}/{name}"
            # An overlay gives a folder a new number whenever the kernel reads it anew.
            inode = 0 if stat.S_ISDIR(about.st_mode) else about.st_ino
            facts = (whole, inode, about.st_size, about.st_mtime_ns, about.st_ctime_ns)
            signature = hashlib.blake2b(ascii(facts).encode(), digest_size=_DIGEST).digest()
            found.signatures.add(signature)
            if about.st_ctime < before:
                found.settled.add(signature)
            if stat.S_ISREG(about.st_mode) and signature not in copied:
                found.changed[whole] = File(about.st_ino, about.st_size, about.st_mtime_ns)
    return found


def sync(folder: str) -> None:
    """Write out the whole file system that holds a folder. Raises OSError."""
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        if _LIBC.syncfs(fd):
            raise OSError(code := ctypes.get_errno(), os.strerror(code), folder)
    finally:
        os.close(fd)


def copy(
    paths: Sequence[str],
    target: str,
    listing: Path,
    *,
    deadline: float | None = None,
    report: Callable[[Copying], None] | None = None,
) -> Scan:
    """One pass to `target`/PATH, durable when it returns. Raises Problem, OSError.

    `listing` keeps the signatures between passes. A `deadline` (monotonic) marks the last pass,
    during which nothing may change.
    """
    raw = listing.read_bytes() if listing.exists() else b""
    copied = {raw[at : at + _DIGEST] for at in range(0, len(raw), _DIGEST)}
    found = scan(paths, copied)
    if copied - found.signatures:  # an interrupted pass must not leave these counted as copied
        replace_durably(listing, b"".join(copied & found.signatures), mode=0o600)
    options = ["--delete", "--inplace", *(["--ignore-existing"] if deadline is None else [])]
    with _Progress(sum(one.size for one in found.changed.values()), report) as progress:

        def advance(count: int) -> None:
            progress.done += count
            _check_time(deadline)

        # Closed, since the data may have been safe from other users only by its parent's mode.
        os.makedirs(target, mode=0o700, exist_ok=True)
        for path in paths:
            if deadline is None:
                sync(path)  # a page of a mapped file changes the file's time only if it was clean
            os.makedirs(target + path, mode=0o700, exist_ok=True)
            for name in _reusable(path, target + path, found):
                source = f"{path}/{name}"
                patch(source, found.changed[source], target + source, advance)
            rsync(options, path, target + path, deadline, progress.counter())
        sync(target)
    if deadline is None:
        replace_durably(listing, b"".join(found.settled), mode=0o600)
    return found


def _reusable(path: str, copy: str, found: Scan) -> list[str]:
    """The changed files that have an earlier copy, after the removal of copies that are of no use.

    A file that was renamed, as PostgreSQL's log segments are, keeps its copy.
    """
    names, folders, orphans = [], {""}, {}
    for name, about in walk(copy):
        try:
            kind = stat.S_IFMT(os.lstat(f"{path}/{name}").st_mode)
        except FileNotFoundError, NotADirectoryError:
            if stat.S_ISREG(about.st_mode) and about.st_nlink == 1:
                orphans[about.st_size, about.st_mtime_ns] = name
            continue
        changed = f"{path}/{name}" in found.changed
        linked = about.st_nlink > 1 or not stat.S_ISREG(about.st_mode)
        if stat.S_ISDIR(about.st_mode):
            if kind == stat.S_IFDIR and not changed:
                folders.add(name)
            else:
                shutil.rmtree(f"{copy}/{name}")
        # An update in place would also change the other names of a hard link.
        elif kind != stat.S_IFMT(about.st_mode) or (changed and linked):
            os.unlink(f"{copy}/{name}")
        elif changed:
            names.append(name)
    for whole, file in found.changed.items() if orphans else ():
        name = whole.removeprefix(f"{path}/")
        new = os.path.dirname(name) in folders and not os.path.lexists(f"{copy}/{name}")
        if new and (old := orphans.pop((file.size, file.mtime_ns), None)):
            os.rename(f"{copy}/{old}", f"{copy}/{name}")
            names.append(name)
    return names


def _check_time(deadline: float | None) -> None:
    if deadline is not None and time.monotonic() >= deadline:
        raise Problem("the copy took longer than allowed: raise --max-downtime")


def rsync(
    options: Sequence[str],
    source: str,
    target: str,
    deadline: float | None,
    count: Callable[[int], None] = lambda _: None,
) -> None:
    """Make one folder like another. `count` hears of the bytes done. Raises Problem."""
    command = ["rsync", *PRESERVE, *_EXACT_TIMES, *_COUNTING, *options]
    limit = [] if deadline is None else _limit(deadline - time.monotonic())
    with (
        tempfile.TemporaryFile(dir="/run") as errors,
        subprocess.Popen(
            [*limit, *command, "--", f"{source}/", f"{target}/"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            close_fds=False,  # rsync holds the caller's lock for as long as it may write
            encoding="utf-8",
            errors="replace",
        ) as process,
    ):
        for line in process.stdout or ():
            if number := re.match(r" *(\d+) +\d+%", line):
                count(int(number[1]))
        code = process.wait()
        errors.seek(0)
        lines = (raw.decode(errors="replace").strip() for raw in errors)
        reason = next((one for one in lines if one and not _HARMLESS.search(one)), "")
        errors.seek(0)
        first = errors.readline(4096).decode(errors="replace").strip()
    only_vanished = code == _VANISHED or (code == _PARTIAL and not reason)
    if code == 0 or (only_vanished and deadline is None):
        return
    _check_time(deadline)
    reason = reason or first or f"rsync ended with {code}"
    raise (Incomplete if code == _PARTIAL else Problem)(f"{source} is not copied: {reason}")


def _limit(seconds: float) -> list[str]:
    # In the foreground, so that rsync stays in the process group that recovery kills.
    return ["timeout", "--foreground", "--kill-after=5", f"{max(seconds, 0.001):.3f}"]


class _Progress:
    """Reports what has reached the disk: rsync's own count includes what is only in memory."""

    def __init__(self, total: int, report: Callable[[Copying], None] | None) -> None:
        self._total, self._report = total, report
        self.done = 0
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> _Progress:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def counter(self) -> Callable[[int], None]:
        """For one run of rsync."""
        before = self.done
        return lambda done: setattr(self, "done", before + done)

    def _run(self) -> None:
        done = 0
        while self._report is not None and not self._over.wait(REPORT_EVERY):
            memory = Path("/proc/meminfo").read_text("utf-8")
            unwritten = sum(map(int, re.findall(r"(?m)^(?:Dirty|Writeback): +(\d+)", memory)))
            done = min(max(done, self.done - 1024 * unwritten), self._total)
            try:
                self._report(Copying(done=done, total=self._total))
            except BrokenPipeError:  # the command was killed; rsync ends with its own pipe
                os.kill(os.getpid(), signal.SIGKILL)
