"""Reservation keys, and how a node takes a logical unit at an epoch and checks that it holds it.

A key is 64 bits that encode cluster, epoch and node.

Between any two commands another node may take the unit at a higher epoch. So every command that
gives a node the right to write names a key that it replaces, and fails if that is gone; the one
that cannot is sent only while nothing on this node could write over that path. The right to write
is that of a path: each is registered by itself, with the same key.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from typing import NamedTuple, Protocol

from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san.scsi import WRITE_EXCLUSIVE_REGISTRANTS, Holder

LAST_EPOCH = (1 << 32) - 1
TRIES = 16
"""Keys of earlier owners that are removed, and disturbances, in one activation."""


class Keys(NamedTuple):
    """Of the cluster and its nodes: a key has room for a trace of them only."""

    cluster: str
    nodes: tuple[str, ...]

    def key(self, mark: Mark) -> int:
        """Of an owner. Raises ValueError: no such epoch fits."""
        if not 0 < mark.epoch <= LAST_EPOCH:
            raise ValueError(f"epoch {mark.epoch} does not fit into a reservation key")
        return self._trace << 48 | mark.epoch << 16 | _trace(mark.node)

    def ours(self, key: int) -> bool:
        """Whether a node of this cluster made it."""
        return key >> 48 == self._trace

    def epoch(self, key: int) -> int:
        """Of a key that is ours."""
        return key >> 16 & LAST_EPOCH

    def node(self, key: int) -> str:
        """Whose it is, for people."""
        return next((n for n in self.nodes if _trace(n) == key & 0xFFFF), "another node")

    def latest(self, keys: Iterable[int]) -> int:
        """The highest epoch among ours; 0: there is none."""
        return max((self.epoch(key) for key in keys if self.ours(key)), default=0)

    @property
    def _trace(self) -> int:
        return _trace(self.cluster)


def _trace(name: str) -> int:
    """16 bits, never 0: small numbers are what people use as keys by hand."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:2]) or 1


class Unit(Protocol):
    """A logical unit as one path reaches it. Orders return False on a reservation conflict: what
    they rest on is not so (any more). All raise OSError, VolumeProblem."""

    name: str

    def keys(self) -> list[int]:
        """All that are registered."""
        ...

    def holder(self) -> Holder | None:
        """Who has it reserved."""
        ...

    def register(self, old: int, new: int) -> bool:
        """Replace this path's key; 0: it has none, or shall have none."""
        ...

    def reserve(self, key: int) -> bool:
        """For registered paths only."""
        ...

    def preempt(self, key: int, other: int) -> bool:
        """Remove the other key, end its writes under way, and take over its reservation."""
        ...

    def flush(self) -> None:
        """Write out the cache of the storage."""
        ...

    def rewrite(self) -> None:
        """Write what is there already: a write like any other, which changes nothing."""
        ...


Unused = Callable[[], AbstractContextManager[None]]
"""Meanwhile nothing on this node can write to it, and nothing of it is cached. Raises
VolumeProblem: it is in use."""


def take(paths: Sequence[Unit], unused: Unused, names: Keys, mine: int) -> None:
    """Only this node may write when it returns, by all these paths. Raises OSError, VolumeProblem.

    While it is in use, a path that was not registered before is left out; `still` admits it. And
    nothing is written: it might undo what a user writes just then, which proves as much.
    """
    found = _none_above(paths[0].keys(), names, mine)
    kept = [one for one in paths if any(one.register(key, mine) for key in [mine, *found])]
    with ExitStack() as meanwhile:
        try:
            meanwhile.enter_context(unused())
        except VolumeProblem:
            if not kept:
                raise
            _alone(kept, [], names, mine)
        else:
            new = [one for one in paths if one not in kept]
            _alone(paths, new, names, mine)
            _by_one(paths, lambda one: one.rewrite())
        _by_one(paths, lambda one: one.flush())


def _alone(paths: Sequence[Unit], new: Sequence[Unit], names: Keys, mine: int) -> None:
    """Register those that are new, and put all others out. If that fails, none is registered."""
    unit = paths[0]
    try:
        if new:
            _none_above(unit.keys(), names, mine)
        if not all(one.register(0, mine) for one in new):
            raise VolumeProblem("its storage refuses to register this node")
        for _ in range(TRIES):
            found = _none_above(unit.keys(), names, mine)
            others = [key for key in found if key != mine]
            holder = unit.holder()
            if mine in found and not others and holder == _held(mine):
                return
            if others:
                unit.preempt(mine, others[0])
            elif holder is None:
                unit.reserve(mine)
            else:
                unit.preempt(mine, holder.key)
        raise VolumeProblem("its reservations keep changing: who else uses this storage?")
    except VolumeProblem:
        for one in paths:
            one.register(mine, 0)
        raise


def still(
    paths: Sequence[Unit], names: Keys, mine: int, hold: Callable[[str], None]
) -> Sequence[Unit]:
    """The storage takes this node's writes, and no other's; returns the paths that may write.

    A path that has returned without a key is registered, after `hold` has taken it out of use.
    Raises OSError, VolumeProblem.
    """
    refused = [one for one in paths if not one.register(mine, mine)]
    if refused == list(paths) and paths[0].holder() != _held(mine):
        raise VolumeProblem(_lost(paths[0].keys(), names, mine))
    for one in list(refused):
        hold(one.name)
        with suppress(OSError):  # the path is down again, and stays out of use
            if _admit(one, mine):
                refused.remove(one)
    if not (working := [one for one in paths if one not in refused]):
        raise VolumeProblem(_lost(paths[0].keys(), names, mine))
    unit = working[0]
    holder = unit.holder()
    if holder is None and unit.reserve(mine):
        holder = unit.holder()
    if holder != _held(mine):
        raise VolumeProblem("this node no longer holds its reservation: others could write to it")
    for key in filter(names.ours, unit.keys()):
        # The multipathd of a past owner may have registered a path just after the takeover.
        if names.epoch(key) < names.epoch(mine):
            unit.preempt(mine, key)
    _by_one(working, lambda one: one.flush())
    return working


def _admit(path: Unit, mine: int) -> bool:
    """Register a path that is out of use. If the reservation is still ours afterwards, the next
    takeover removes this registration with the others; if not, it is taken back."""
    if path.holder() != _held(mine) or not path.register(0, mine):
        return False
    ours = False
    try:
        ours = path.holder() == _held(mine)
    finally:
        if not ours:
            path.register(mine, 0)
    return ours


def _by_one(paths: Sequence[Unit], work: Callable[[Unit], None]) -> None:
    """By each path, and by one at least: one on standby cannot."""
    failed = []
    for one in paths:
        try:
            work(one)
        except OSError as error:
            failed.append(error)
    if len(failed) == len(paths):
        raise failed[0]


def _held(mine: int) -> Holder:
    return Holder(mine, WRITE_EXCLUSIVE_REGISTRANTS)


def _lost(keys: list[int], names: Keys, mine: int) -> str:
    above = [key for key in keys if names.ours(key) and names.epoch(key) > names.epoch(mine)]
    if above:
        last = max(above, key=names.epoch)
        return (
            f"{names.node(last)} took it over at epoch {names.epoch(last)}: the storage refuses "
            f"all writes of this node, which had it at epoch {names.epoch(mine)}"
        )
    if mine in keys:
        return "this node reaches it by another path than before, on which it may not write"
    return "the storage has forgotten this node's key, or it was removed"


def _none_above(keys: list[int], names: Keys, mine: int) -> list[int]:
    """The keys, if this epoch may have it. Raises VolumeProblem."""
    for key in keys:
        if not names.ours(key):
            raise VolumeProblem(
                f"key 0x{key:x} is registered on it, which no node of this cluster made: another "
                "cluster uses it. If that is long gone: `sg_persist --out --clear` with that key"
            )
        epoch, wanted = names.epoch(key), names.epoch(mine)
        if epoch > wanted:
            raise VolumeProblem(f"epoch {wanted} is past: {names.node(key)} has it at {epoch}")
        if epoch == wanted and key != mine:
            raise VolumeProblem(f"epoch {wanted} belongs to {names.node(key)}")
    return keys
