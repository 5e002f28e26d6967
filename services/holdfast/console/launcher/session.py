"""A place's first process: started in a session of its own, heard, and seen to its end."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from holdfast.local import pidfds

MAX_LINE = 16 * 1024


class Session:
    """The session leader of a place. `ended` is done once it is gone, and reaped if it is ours."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[None] = loop.create_future()
        self._pidfd = pidfds.of(pid)
        loop.add_reader(self._pidfd, self._end)

    def close(self) -> None:
        """Stop watching; the process goes on."""
        if self._pidfd >= 0:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = -1

    def _end(self) -> None:
        self.close()
        with contextlib.suppress(ChildProcessError):  # another process started it
            os.waitpid(self.pid, 0)
        if not self.ended.done():
            self.ended.set_result(None)


class Lines:
    """Calls `heard` for every line that arrives on a pipe."""

    def __init__(self, descriptor: int, heard: Callable[[str], None]) -> None:
        self._descriptor, self._heard = descriptor, heard
        self._partial = b""
        os.set_blocking(descriptor, False)
        asyncio.get_running_loop().add_reader(descriptor, self._read)

    def close(self) -> None:
        """Listen no more."""
        if self._descriptor >= 0:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1

    def _read(self) -> None:
        data = os.read(self._descriptor, 65536)
        *lines, self._partial = (self._partial + data).split(b"\n")
        self._partial = self._partial[:MAX_LINE]
        for line in lines:
            self._heard(line.decode(errors="replace"))
        if not data:
            self.close()


def start(argv: Sequence[str], log: Path) -> tuple[Session, int]:
    """Start this Python with `argv` in a new session. Returns it, and the end of its output.

    A place may outlive its starter.
    """
    read, write = os.pipe()
    try:
        with open(log, "ab", opener=lambda path, flags: os.open(path, flags, 0o600)) as errors:
            process = subprocess.Popen(
                [sys.executable, *argv],
                stdin=subprocess.DEVNULL,
                stdout=write,
                stderr=errors,
                start_new_session=True,
            )
    except OSError:
        os.close(read)
        raise
    finally:
        os.close(write)
    process.returncode = 0  # the Session reaps it: Popen must neither do that nor warn
    return Session(process.pid), read
