"""Reads the logs of users' programs for `holdfast logs`, and gives them to operators alone."""

import asyncio
import contextlib
import os
import stat
from collections.abc import Sequence
from pathlib import Path

from holdfast.local.program_logs import FOLDER
from holdfast.wire import Refused
from holdfast.wire.logs import MAX_BYTES, MAX_FILES, LogsReply, LogsRequest, LogTail

NODE_FOLDERS = (
    "recovery/log",
    *(f"{service}/{FOLDER}" for service in ("recovery", "monitor", "storage_replication")),
)
DECIDER_FOLDERS = (f"failover_decider/{FOLDER}",)
"""Each is served by a service that can read it: in Compose the decider is not root."""
READ_WITHIN = 3.0


async def answer(state: Path, folders: Sequence[str], request: LogsRequest) -> LogsReply | Refused:
    """Reply to a request that the gate has verified."""
    try:
        async with asyncio.timeout(READ_WITHIN):
            return await asyncio.to_thread(read, state, folders, request)
    except TimeoutError:
        return Refused(reason=f"the disk of {state} does not answer: see the kernel's log there")


def read(state: Path, folders: Sequence[str], request: LogsRequest) -> LogsReply:
    """Return the ends of the logs, which share the room in one message."""
    found, logs = list[tuple[float, str]](), list[LogTail]()
    for folder in folders:
        try:
            with contextlib.suppress(FileNotFoundError), os.scandir(state / folder) as entries:
                found += [
                    (entry.stat().st_mtime, f"{folder}/{entry.name}")
                    for entry in entries
                    if _is_wanted(entry.name, request) and entry.is_file(follow_symlinks=False)
                ]
        except OSError as error:
            logs.append(_unreadable(folder, error))
    newest = sorted(found)[len(logs) - MAX_FILES :]
    for modified, file in newest:
        try:
            content = _read_lines(state / file, request.lines, MAX_BYTES // len(newest))
        except OSError as error:
            logs.append(_unreadable(file, error))
        else:
            logs += [LogTail(file=file, modified=modified, content=content)] if content else []
    return LogsReply(logs=logs, omitted=len(found) - len(newest))


def _unreadable(file: str, error: OSError) -> LogTail:
    return LogTail(file=file, modified=0.0, content=b"", problem=error.strerror or "an error")


def _is_wanted(file: str, request: LogsRequest) -> bool:
    match file.split("."):
        case [name, part, "log"]:
            return name == request.name and request.part in (None, part)
    return False


def _read_lines(log: Path, lines: int, size: int) -> bytes:
    """Return the last lines within `size` bytes. A log that was just rotated goes on in `.1`."""
    content = _read_end(log, size)
    if len(content) < size:
        content = _read_end(log.with_name(f"{log.name}.1"), size - len(content)) + content
    return b"\n".join(content.strip(b"\0").rstrip().split(b"\n")[-lines:])


def _read_end(file: Path, size: int) -> bytes:
    try:
        fd = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        return b""
    try:
        about = os.fstat(fd)
        regular = stat.S_ISREG(about.st_mode)
        return os.pread(fd, size, max(0, about.st_size - size)) if regular else b""
    finally:
        os.close(fd)
