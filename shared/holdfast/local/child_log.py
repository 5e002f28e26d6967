"""The log of a program that may outlive its starter: private and bounded."""

import logging
import os
import stat
from pathlib import Path
from typing import BinaryIO

from holdfast.local.files import private

MAX_BYTES = 1024 * 1024
KILLED = "killed:"
"""How the last line of a stop command begins that had to kill."""


def open_log(log: Path) -> BinaryIO:
    """Append to it; one that has grown beyond MAX_BYTES is kept beside it once. Raises OSError."""
    if log.exists() and log.stat().st_size > MAX_BYTES:
        log.replace(log.with_suffix(".log.1"))
    return open(log, "ab", opener=private)


class Bounded(logging.StreamHandler):  # type: ignore[type-arg]
    """To the standard error that `open_log` gave, for a program that may run for years: strangers
    at its ports can make it write as much as they like."""

    def emit(self, record: logging.LogRecord) -> None:
        """And begin anew beyond MAX_BYTES."""
        super().emit(record)
        fd = self.stream.fileno()
        found = os.fstat(fd)
        if stat.S_ISREG(found.st_mode) and found.st_size > MAX_BYTES:
            _begin_anew(fd)


def _begin_anew(fd: int) -> None:
    """As `open_log`; if there is no room for that, what was written is not kept."""
    log = Path(os.readlink(f"/proc/self/fd/{fd}"))
    try:
        if not os.path.samestat(log.stat(), os.fstat(fd)):  # somebody else has moved it
            raise FileNotFoundError
        with open_log(log) as new:
            os.dup2(new.fileno(), fd)
    except OSError:
        os.ftruncate(fd, 0)


def size(log: Path) -> int:
    """How much is in it now; 0 if it is not there."""
    try:
        return log.stat().st_size
    except OSError:
        return 0


def tail(log: Path, most: int, skipped: int = 0) -> bytes:
    """The last `most` bytes of a log, without its first `skipped`; none if it cannot be read."""
    try:
        with log.open("rb") as file:
            file.seek(max(skipped, os.fstat(file.fileno()).st_size - most))
            return file.read(most)
    except OSError:
        return b""


def written_since(log: Path, before: int) -> bytes:
    """Return the end of what was written since the log had the size `before`."""
    return tail(log, 2000, before if before <= size(log) else 0)


def last_line_of(output: bytes) -> str:
    """Return the last line that is not blank, printable and bounded; "" if there is none."""
    lines = output.replace(b"\0", b"").decode(errors="replace").splitlines()
    line = next((line for line in reversed(lines) if line.strip()), "")
    return "".join(c if c.isprintable() else " " for c in line).strip()[:300]
