"""Keeps what workloads write to their logs within bounds, for as long as they write.

They write to files, which neither block them nor end them, whoever is dead. So somebody who
outlives recovery must make room: a program of its own, run without `site`, that nothing depends
on. It ends when nobody has a log open to write any more.

A log that has grown beyond LIMIT is copied, the last of it, to `<name>.log.1`, and begins anew.
"""

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import sys
import time
from pathlib import Path

LIMIT = 4 * 1024 * 1024
KEPT = LIMIT
CALM, BUSY = 0.1, 0.005
"""Seconds between being told that somebody writes and looking how much: less at a flood."""
CHECK_WRITERS_EVERY = 30.0
_IN_MODIFY = 0x2
_LONGEST_LINE = 64 * 1024
LOCK = "keeper"


def logs_in(folder: Path) -> list[Path]:
    """Those that are files: opening a pipe would wake whoever waits for a reader."""
    return [log for log in folder.glob("*.log") if log.is_file()]


def bound(log: Path) -> bool:
    """Whether it was too long. The little that is written meanwhile may be lost."""
    with log.open("r+b", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        if size <= LIMIT or size - _begins(file.fileno()) <= LIMIT:
            return False
        with contextlib.suppress(OSError):  # no room: then it is not kept
            _keep(file.fileno(), size, log.with_name(log.name + ".1"))
        file.truncate(0)
    return True


def _begins(log: int) -> int:
    """Who does not append writes on behind the hole that is left of what was cut off."""
    try:
        return os.lseek(log, 0, os.SEEK_DATA)
    except OSError:
        return 0


def _keep(log: int, size: int, beside: Path) -> None:
    """The last of it, over what was kept before, so that a full disk has room for it."""
    kept = os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        at = size - KEPT
        at += os.pread(log, _LONGEST_LINE, at).find(b"\n") + 1
        while at < size and (copied := os.sendfile(kept, log, at, size - at)):
            at += copied
        os.ftruncate(kept, os.lseek(kept, 0, os.SEEK_CUR))
    finally:
        os.close(kept)


def written(log: Path) -> bool:
    """Whether somebody has it open to write. If that cannot be told, somebody has."""
    with log.open("rb") as file:
        try:
            # The kernel asks for a lease back by a signal. SIGIO would end the caller.
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
        except OSError:
            return True
    return False


def _writes(logs: Path) -> int:
    """An inotify descriptor that tells of writes to the logs. Raises OSError."""
    libc = ctypes.CDLL(None, use_errno=True)
    fd = int(libc.inotify_init1(os.O_CLOEXEC | os.O_NONBLOCK))
    if fd < 0 or libc.inotify_add_watch(fd, os.fsencode(logs), _IN_MODIFY) < 0:
        raise OSError(ctypes.get_errno(), "inotify")
    return fd


def main(logs: Path) -> None:
    """Keep them, alone, until nobody needs it."""
    lock = os.open(logs / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX)
    poll = select.poll()
    try:
        writes = _writes(logs)
        poll.register(writes, select.POLLIN)
    except OSError:  # too many on this machine: then it looks all the time
        writes = -1
    pause = CALM
    asked = time.monotonic()
    while True:
        busy = False
        for log in logs_in(logs):
            with contextlib.suppress(OSError):
                busy |= bound(log)
        pause = max(BUSY, pause / 4) if busy else min(CALM, pause * 2)
        time.sleep(pause)
        if not poll.poll(CHECK_WRITERS_EVERY * 1000 if writes >= 0 else 0) or (
            time.monotonic() > asked + CHECK_WRITERS_EVERY
        ):
            asked = time.monotonic()
            if not any(map(written, logs_in(logs))):
                return
        with contextlib.suppress(OSError):
            while writes >= 0 and os.read(writes, 65536):
                pass


if __name__ == "__main__":
    # If its folder is gone, so is its work.
    with contextlib.suppress(FileNotFoundError):
        main(Path(sys.argv[1]))
