"""The disk of a host under test: its copy of the volume and its state folders."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

PIECE = 4 << 20
WITHIN = 900.0


class Snapshot:
    """A host's disk as a hypervisor saves it. The host must be off to take and to restore it."""

    def __init__(self, folder: Path, copy: Path, *states: Path) -> None:
        self._folder, self._copy = folder, copy
        self._saved = {state: folder / f"state-{n}" for n, state in enumerate(states)}
        folder.mkdir()
        _run("cp", "--sparse=always", copy, folder / "copy")
        for state, saved in self._saved.items():
            _mirror(state, saved)

    def restore(self) -> None:
        """Put the disk back, and delete the snapshot. The copy keeps its inode and attributes."""
        _run("cp", "--sparse=always", self._folder / "copy", self._copy)
        for state, saved in self._saved.items():
            _mirror(saved, state)
        shutil.rmtree(self._folder)


def allocated(file: Path) -> int:
    """The bytes that a sparse file takes on its disk."""
    return file.stat().st_blocks * 512


def differences(one: Path, other: Path) -> list[int]:
    """The offsets of the pieces in which two sparse files of one size differ."""
    assert one.stat().st_size == other.stat().st_size
    with one.open("rb", buffering=0) as first, other.open("rb", buffering=0) as second:
        a, b = first.fileno(), second.fileno()
        pieces = sorted({*_pieces_with_data(a), *_pieces_with_data(b)})
        return [at for at in pieces if os.pread(a, PIECE, at) != os.pread(b, PIECE, at)]


def _pieces_with_data(descriptor: int) -> Iterator[int]:
    offset = 0
    while True:
        try:
            offset = os.lseek(descriptor, offset, os.SEEK_DATA) // PIECE * PIECE
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            return
        yield offset
        offset += PIECE


def _mirror(source: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    _run("find", target, "-mindepth", "1", "-delete")
    _run("cp", "--archive", "--sparse=always", f"{source}/.", target)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, timeout=WITHIN)
