"""`directory`: one folder that every node reaches (NFS, or simply one machine).

The mark `.holdfast-epoch` lies on the volume itself, so a node that lost its memory, or that comes
back, sees that others were here. It is changed under a lock and replaced as a whole. A folder that
had one and has none is another folder: the mount point without its file system, most of all.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from holdfast.local import absent
from holdfast.local.files import replace_durably
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.mounts import not_mounted

MARK = ".holdfast-epoch"
LOCK = ".holdfast-lock"


class DirectoryDriver:
    """A volume of kind `directory`. There is nothing to mount: it is there, or it is not."""

    name = "directory"

    def __init__(self, path: str, node: str) -> None:
        self.place, self._path = path, Path(path)
        self._probe_file = self._path / f".holdfast-probe-{node}"

    def activate(self, wanted: Mark, *, marked: bool) -> None:
        """Write and sync a probe, then raise the mark to `wanted`. Nothing is written to a folder
        that is not the volume."""
        self._require_directory()
        self._require_mark(marked)
        self._write_probe()
        with self._locked():
            self._require_mark(marked)
            known = self._read_mark()
            if problem := refusal(known, wanted):
                raise VolumeProblem(problem)
            if known != wanted:
                replace_durably(self._path / MARK, msgspec.json.encode(wanted), mode=0o644)

    def release(self) -> None:
        """Nothing is held here; the mark stays, because epochs only rise."""

    def probe(self, active: Mark) -> None:
        """Write and sync a probe, and read the mark."""
        self._require_directory()
        self._require_mark(True)
        self._write_probe()
        if self._read_mark() != active:
            raise VolumeProblem(f"the mark on the volume is no longer that of epoch {active.epoch}")

    def _require_directory(self) -> None:
        if not self._path.is_dir():
            raise VolumeProblem(f"{self._path} is not a directory, or is not mounted")

    def _require_mark(self, marked: bool) -> None:
        if absent.exists(self._path / MARK):
            return
        if point := not_mounted(str(self._path)):
            raise VolumeProblem(f"{point} is not mounted, though /etc/fstab names it: mount it")
        if marked:
            raise VolumeProblem(
                f"{self._path} is not the same folder as before: its mark {MARK} is gone. Mount "
                f"its file system; or, if this is the folder: `touch {self._path / MARK}`"
            )

    def _write_probe(self) -> None:
        fd = os.open(self._probe_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        try:
            os.write(fd, b"holdfast")
            os.fsync(fd)
        finally:
            os.close(fd)

    def _read_mark(self) -> Mark:
        path = self._path / MARK
        try:
            raw = path.read_bytes()
            # Empty: an operator made it, to say that this is the folder.
            return msgspec.json.decode(raw, type=Mark) if raw.strip() else Mark()
        except FileNotFoundError:
            return Mark()
        except msgspec.DecodeError as error:
            # Guessing an epoch could let a past owner in. A person must look.
            raise VolumeProblem(f"{path} is damaged ({error}); restore it or remove it") from error

    @contextmanager
    def _locked(self) -> Iterator[None]:
        fd = os.open(self._path / LOCK, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            yield
        finally:
            os.close(fd)
