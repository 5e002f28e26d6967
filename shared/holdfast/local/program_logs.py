"""Keeps the output of users' programs on their machine, and names the log in its place.

Output may hold secrets, and a reason reaches events, channels, traces and the page. So a reason
never quotes it. It goes to a file that only the service's user can read, and `holdfast logs` shows
it to operators.

A resource's own programs write to `recovery/log/GROUP.RESOURCE.log` themselves. What a service
captures, as from a check or a fence agent, is appended to `SERVICE/output/NAME.PART.log`.
"""

import functools
import logging
import queue
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from holdfast.local import child_log

FOLDER = "output"
ROLE_COMMAND, FOLLOWED, FENCE, GRANT = "on_role_change", "follows", "fence", "grant"
"""The parts that are no resource. Each is named after its key in the cluster file."""
MAX_ENTRY = 8 * 1024
MAX_QUEUED = 256
REPEAT_AFTER = 60.0
"""Seconds before the same entry is written again. A failing check may run 20 times a second."""
MAX_REMEMBERED = 1024
_log = logging.getLogger("holdfast.logs")


@dataclass(slots=True)
class _Destination:
    folder: Path | None = None
    quotes: bool = False


_destination = _Destination()
_queued: queue.Queue[tuple[Path, bytes]] = queue.Queue(MAX_QUEUED)
_written_at: dict[int, float] = {}


def keep_in(service_folder: Path) -> None:
    """Choose the state folder in which this process keeps what it captures."""
    _destination.folder = service_folder / FOLDER


def quote_in_reasons() -> None:
    """Make reasons quote the output, in a process whose reasons reach only an operator."""
    _destination.quotes = True


@dataclass(frozen=True, slots=True)
class ProgramLog:
    """The log that `holdfast logs NAME PART` shows, such as that of a group's resource."""

    name: str
    part: str

    def keep(self, title: str, output: bytes) -> str:
        """Append the output to the log, and return the words that a reason ends with.

        This neither waits for the disk nor raises, so an entry is lost if the disk takes none.
        """
        output = output[-MAX_ENTRY:].replace(b"\0", b"").rstrip()
        if output and _destination.folder is not None:
            _enqueue(_destination.folder / f"{self.name}.{self.part}.log", title, output)
        return self.refer_to(output)

    def refer_to(self, output: bytes) -> str:
        """Return the words that a reason ends with, for output that is in the log already."""
        line = child_log.last_line_of(output)
        if not line:
            return ""
        if _destination.quotes:
            return f": {line}"
        return f"; see `holdfast logs {self.name} {self.part}`"


def _enqueue(file: Path, title: str, output: bytes) -> None:
    entry, now = hash((file, title, output)), time.monotonic()
    if entry in _written_at and now < _written_at[entry] + REPEAT_AFTER:
        return
    if len(_written_at) >= MAX_REMEMBERED:
        _written_at.clear()
    _written_at[entry] = now
    heading = f"--- {time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())} {title}\n"
    try:
        _start_writer()
        _queued.put_nowait((file, heading.encode(errors="replace") + output + b"\n"))
    except queue.Full, RuntimeError:  # RuntimeError: no thread can be started
        _log.warning("%s: a program's output is not kept, because it cannot be written now", file)


@functools.cache
def _start_writer() -> None:
    threading.Thread(target=_write_forever, name="program logs", daemon=True).start()


def _write_forever() -> None:
    while True:
        file, entry = _queued.get()
        try:
            file.parent.mkdir(mode=0o700, exist_ok=True)
            with child_log.open_log(file) as opened:
                opened.write(entry)
        except OSError as error:
            _log.warning("%s: a program's output is not kept: %s", file, error.strerror)
