"""The mark that takes a place out of its cluster, and what a rebuild leaves for the next one."""

from collections.abc import Iterable
from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.rescue import files
from holdfast.rescue.notices import SIGNER, Notice
from holdfast.volumes import VolumeRecord

MARK, PROGRESS = "rescue.json", "recovery/rescued.json"
SUPERSEDED = "failover_decider/superseded.json"
"""In the state folder: a `Mark`, a `Progress`, and the `Notice` of another host."""
REBUILT = "rebuilt.json"
"""In the secrets folder of every place of a cluster that has got new records."""
_EPOCH_STEP = 100_000


class Rescue(msgspec.Struct, frozen=True, kw_only=True):
    """One group that a host runs without its cluster."""

    group: str
    node: str
    operator: str
    reason: str
    at: str
    epoch: int
    loss: str
    """What the operator was told may be lost."""


class Mark(msgspec.Struct, frozen=True, kw_only=True):
    """While it exists, the place does not vote, and runs the rescued groups and no other."""

    id: str
    """New with each write."""
    rescues: list[Rescue] = []
    notices: list[Notice] = []
    ending: bool = False
    """A rebuild has the rescued groups stopped, too."""

    def running(self) -> dict[str, Rescue]:
        """By group, what is to run."""
        return {} if self.ending else {one.group: one for one in self.rescues}


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """How far recovery has carried out a mark in this boot."""

    mark: str
    boot: str
    phases: dict[str, str]
    problems: dict[str, str]
    """By group, why its last start or stop failed."""


class Rebuilt(msgspec.Struct, frozen=True, kw_only=True):
    """What a cluster with new records must know of the one before."""

    epoch: int = 0
    """Above every epoch of the old cluster and of its rescues."""
    notices: list[Notice] = []
    volumes: list[VolumeRecord] = []
    """The first records of the replicated volumes."""
    owners: dict[str, str] = {}
    """By group, the host that has its data. It starts there, even if that host is distant."""
    lagging: list[str] = []
    """The volumes whose other copies have nothing that the chosen one lacks."""
    absent: dict[str, str] = {}
    """By voter that had no machine, the unusable key that the register got for its decider."""


def rebuilt(secrets: Path) -> Rebuilt:
    """Empty for a cluster that was never rebuilt. Raises HoldfastError."""
    return files.load(secrets / REBUILT, Rebuilt) or Rebuilt()


def never_joined(secrets: Path) -> list[str]:
    """The voters that a rebuild has left out, and that have had no keys since.

    They have never voted, and keep no stream. A file that cannot be read names no such voter.
    """
    try:
        absent = rebuilt(secrets).absent
        register = operators.read_register(secrets) if absent else {}
    except HoldfastError:
        return []
    return [name for name, key in absent.items() if register.get(f"{SIGNER}@{name}") == key]


def epoch_above(known: Iterable[int]) -> int:
    """An epoch that the lost places have not reached either, so their writes are refused (I2)."""
    return (max(known, default=0) // _EPOCH_STEP + 1) * _EPOCH_STEP
