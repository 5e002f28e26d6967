"""A cluster file that is to be applied, checked as `holdfast config check` does."""

from pathlib import Path

import msgspec

from holdfast.config import ClusterFile, volume_check
from holdfast.config.capacity import weaknesses
from holdfast.config.load import MAX_BYTES, understood
from holdfast.errors import HoldfastError


class New(msgspec.Struct, frozen=True, kw_only=True):
    """What is to be applied. `notes`: what is weak about it."""

    name: str
    text: bytes
    cluster: ClusterFile
    notes: list[str] = []
    in_file: bool = False
    """The operator keeps this text in a file of his own."""


def read_new(file: Path) -> New:
    """Raises HoldfastError, with every problem of the file.

    The files of passwords that it names are on the places, not here.
    """
    try:
        with file.open("rb") as opened:
            text = opened.read(MAX_BYTES + 1)
    except OSError as error:
        cure = "give the path of a cluster file that you may read"
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(file), cure=cure) from error
    cluster, read = understood(text, str(file), new=True)
    notes = [*read.notes, *volume_check.weaknesses(cluster)]
    if cluster.cluster.admission != "enforce":
        notes += weaknesses(cluster)
    return New(name=str(file), text=text, cluster=cluster, notes=notes, in_file=True)
