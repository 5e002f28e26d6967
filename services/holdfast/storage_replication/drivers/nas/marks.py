"""The epoch on the export itself: `.holdfast/<epoch>` is a symbolic link to its owner's name.

No file is opened or locked. That would wait for the lease of a dead owner, 90 s on most servers,
and for the grace period of a server that has restarted. Making a link is atomic on every NFS.
"""

import contextlib
import os
from pathlib import Path

from holdfast.storage_replication.drivers.base import VolumeProblem
from holdfast.storage_replication.epochs import Mark, refusal

FOLDER = ".holdfast"


def claim(root: Path, wanted: Mark, *, marked: bool) -> None:
    """Raise the epoch. `marked`: it was active before. Raises VolumeProblem, OSError."""
    folder = root / FOLDER
    if not marked:
        folder.mkdir(exist_ok=True)
    confirm(root, wanted)
    with contextlib.suppress(FileExistsError):
        (folder / str(wanted.epoch)).symlink_to(wanted.node)
    confirm(root, wanted)
    for epoch in _epochs(folder):
        if epoch < wanted.epoch:
            (folder / str(epoch)).unlink(missing_ok=True)


def confirm(root: Path, mine: Mark) -> None:
    """It takes writes, and no other node has claimed it since. Raises VolumeProblem, OSError."""
    folder = root / FOLDER
    try:
        os.utime(folder)  # goes to the server, and ends what this node has cached of the folder
    except FileNotFoundError as error:
        raise VolumeProblem(
            f"the export has lost its folder {FOLDER}: is the file system mounted on the server? "
            "If this is the right data, make that folder there"
        ) from error
    if problem := refusal(latest(root), mine):
        raise VolumeProblem(problem)


def latest(root: Path) -> Mark:
    """The highest epoch on the export, and its owner. Only reads. Raises OSError."""
    epoch = max(_epochs(root / FOLDER), default=0)
    return Mark(epoch=epoch, node=os.readlink(root / FOLDER / str(epoch))) if epoch else Mark()


def _epochs(folder: Path) -> list[int]:
    return [int(name) for name in os.listdir(folder) if name.isdecimal()]
