"""Tells whether the kernel has logged something about a block device. Never waits."""

import contextlib
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path

KMSG = Path("/dev/kmsg")
MOST_RECORDS = 500
"""Records that one call reads. The next call goes on from there."""
_RECORD_BYTES = 8192


@contextlib.contextmanager
def following() -> Iterator[Callable[[str], bool]]:
    """Yields a function that says whether a message since its last call names a device, given as
    `major:minor`. It always says no where the log cannot be read, as in a container."""
    try:
        log = os.open(KMSG, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        yield lambda _: False
        return
    try:
        os.lseek(log, 0, os.SEEK_END)
        yield lambda number: _names(_read(log), number)
    finally:
        os.close(log)


def _read(log: int) -> bytes:
    records = []
    for _ in range(MOST_RECORDS):
        try:
            record = os.read(log, _RECORD_BYTES)
        except BrokenPipeError:  # records were overwritten; the next read gives the oldest
            continue
        except OSError:
            break
        if not record:
            break
        records.append(record)
    return b"".join(records)


def _names(messages: bytes, number: str) -> bool:
    if not messages:
        return False
    try:
        name = os.path.basename(os.readlink(f"/sys/dev/block/{number}"))
    except OSError:
        return False
    return re.search(rf"\b{re.escape(name)}\b".encode(), messages) is not None
