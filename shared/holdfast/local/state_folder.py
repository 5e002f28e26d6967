"""A service's state folder: writable, private, and used by one process at a time."""

import fcntl
import os
from pathlib import Path
from types import TracebackType

from holdfast.errors import HoldfastError
from holdfast.local.files import PRIVATE, make_private

LOCK = "lock"
ALIVE = "alive"


class StateFolderUnusable(HoldfastError):
    """It cannot be created or written, or another process uses it."""


def locked(path: Path) -> bool:
    """Whether somebody holds a lock file. One that cannot be opened is not held."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


class StateFolder:
    """`<state>/<service>`, locked while entered. Raises StateFolderUnusable."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock: int | None = None

    def __enter__(self) -> StateFolder:
        try:
            self.path.mkdir(parents=True, exist_ok=True)
            # The descriptor is not inherited, so workloads that outlive us do not hold the lock.
            self._lock = os.open(self.path / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, PRIVATE)
        except OSError as error:
            raise StateFolderUnusable(
                f"cannot be used: {error.strerror}",
                place=str(self.path),
                cure="create it on a writable file system and give it to this service's user",
            ) from error
        self._take(self._lock)
        make_private(self.path, depth=2)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def _take(self, lock: int) -> None:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            os.close(lock)
            raise StateFolderUnusable(
                "another process of this service runs here",
                place=str(self.path),
                cure="stop it first, or use another state folder; a second cluster needs its own",
            ) from error
