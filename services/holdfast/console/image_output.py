"""Where an export goes: a file that appears only when it is whole, or standard output."""

import array
import contextlib
import errno
import fcntl
import os
import select
import stat
import sys
import termios
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path

from holdfast.errors import HoldfastError
from holdfast.local.files import PRIVATE, sync_folder
from holdfast.local.volume_image.image import BLOCK
from holdfast.local.volume_image.sparse_file import SparseFile, require_room

_DRAIN_POLL_MS = 20


class NewFile:
    """Has no name while it is written, if its file system allows that; else a hidden one."""

    def __init__(self, path: Path) -> None:
        """Raises HoldfastError."""
        self.name, self._path = str(path), path
        self._hidden: Path | None = None
        if os.path.lexists(path):
            cure = "name a new file, or `-` for standard output"
            raise HoldfastError("it exists already", place=self.name, cure=cure)
        try:
            try:
                self._fd = os.open(path.parent, os.O_WRONLY | os.O_TMPFILE, PRIVATE)
            except OSError:
                self._hidden = path.with_name(f".holdfast-export-{os.urandom(4).hex()}.unfinished")
                self._fd = os.open(self._hidden, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE)
        except OSError as error:
            cure = "name a file in a folder that exists and that this user may write"
            raise HoldfastError(str(error.strerror), place=self.name, cure=cure) from error

    def write(self, chunks: Iterable[bytes], keep_free: Mapping[int, int]) -> int:
        """Write all, and give the file its name. Returns its size. Raises OSError."""
        folder, size = self._path.parent, 0
        file = SparseFile(self._fd, partial(require_room, folder, keep_free))
        for chunk in chunks:
            file.write(size, chunk)
            size += len(chunk)
        file.finish(size)
        if self._hidden is not None:
            self._hidden.rename(self._path)
        else:
            # With a folder's descriptor Python calls linkat, which can follow the link in /proc.
            own = os.open("/proc/self/fd", os.O_RDONLY)
            try:
                os.link(str(self._fd), self._path, src_dir_fd=own)
            finally:
                os.close(own)
        sync_folder(folder)
        return size

    def discard(self) -> None:
        """Remove an unfinished file. One without a name ends with this process."""
        if self._hidden is not None:
            with contextlib.suppress(OSError):
                self._hidden.unlink()


class StandardOutput:
    """Written without Python's buffer, so that no error waits for the end of the process."""

    name = "standard output"

    def __init__(self) -> None:
        """Raises HoldfastError."""
        if sys.stdout is None or sys.stdout.isatty():
            problem = "it is closed" if sys.stdout is None else "it is a terminal"
            raise HoldfastError(problem, place=self.name, cure="add a pipe, or name a file")
        self._fd = sys.stdout.fileno()

    def write(self, chunks: Iterable[bytes], keep_free: Mapping[int, int]) -> int:
        """Write all, and wait until it is read or durable. Returns its size. Raises OSError."""
        mode, size = os.fstat(self._fd).st_mode, 0
        if stat.S_ISFIFO(mode):
            with contextlib.suppress(OSError):
                fcntl.fcntl(self._fd, fcntl.F_SETPIPE_SZ, 16 * BLOCK)
        for chunk in chunks:
            if stat.S_ISREG(mode):
                require_room(Path(f"/proc/self/fd/{self._fd}"), keep_free, len(chunk))
            rest = memoryview(chunk)
            while rest:
                try:
                    rest = rest[os.write(self._fd, rest) :]
                except BlockingIOError:
                    select.select([], [self._fd], [])
            size += len(chunk)
        if stat.S_ISFIFO(mode):
            self._drain()
        elif stat.S_ISREG(mode) or stat.S_ISBLK(mode):
            os.fsync(self._fd)
        return size

    def _drain(self) -> None:
        """A reader that goes away with data still in the pipe causes no error by itself."""
        poll, unread = select.poll(), array.array("i", [1])
        poll.register(self._fd, 0)
        while unread[0]:
            closed = poll.poll(_DRAIN_POLL_MS)
            fcntl.ioctl(self._fd, termios.FIONREAD, unread)
            if closed and unread[0]:
                raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE))

    def discard(self) -> None:
        """What was written cannot be taken back. A restore refuses it as truncated."""
