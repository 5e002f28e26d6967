"""The driver `san`: the storage itself keeps the owner's epoch, and refuses all others' writes."""

import logging
import os
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.base import ProbeResult, VolumeProblem
from holdfast.storage_replication.shell.drivers.san import reservations
from holdfast.storage_replication.shell.drivers.san.multipath import Map
from holdfast.storage_replication.shell.drivers.san.reservations import Keys
from holdfast.storage_replication.shell.drivers.san.unit import LogicalUnit, Path

_log = logging.getLogger("holdfast.storage")


class Reached(Protocol):
    """The disk as this node has it. All of it may hang, and raises OSError, VolumeProblem."""

    def about(self) -> tuple[int, str]:
        """Its size in bytes, and the number that its storage gave it; "": it has none."""
        ...

    def paths(self) -> Sequence[Path]:
        """Those that answer, at least one."""
        ...

    def multipath(self) -> Map | None:
        """None: the disk has one path only."""
        ...

    def users(self) -> list[str]:
        """The mounts of it and the devices on top of it, in words. Nothing is claimed for that."""
        ...

    def unused(self) -> AbstractContextManager[None]:
        """As `reservations.Unused`."""
        ...


class SanDriver:
    """One logical unit, which this node knows by the name `place`."""

    name = "san"

    def __init__(self, place: str, disk: Reached, names: Keys, node: str) -> None:
        self.place, self._disk, self._names, self._node = place, disk, names, node
        self._map: Map | None = None
        """The multipath map whose daemon was given this node's key."""

    def activate(self, wanted: Mark, *, marked: bool) -> None:
        """Put all others out, whatever they still write. It needs no mark: it tells its number."""
        paths, key = self._paths(), self._key(wanted)
        reservations.take(paths, self._disk.unused, self._names, key)
        if (multipath := self._disk.multipath()) is None:
            return
        self._map = None
        for name in sorted(set(multipath.paths()) - _short(paths)):
            with self._tolerated():
                multipath.hold(name)
        self._confirm(paths, key)

    def release(self) -> None:
        """The last owner stays registered: nobody else can write by mistake, the storage keeps the
        epoch, and to leave does not depend on a path that may be gone."""
        multipath, self._map = self._map, None
        if multipath is not None:
            with self._tolerated():
                multipath.retract()
                for name in multipath.held():
                    multipath.let_in(name)

    def probe(self, active: Mark) -> None:
        """The storage itself says whether this node may still write."""
        self._confirm(self._paths(), self._key(active))

    def inspect(self) -> ProbeResult:
        """Its size, the epoch of the keys on it, and which one it is.

        A node without a key cannot take a disk that is in use there, and says so beforehand.
        """
        size, number = self._disk.about()
        keys = self._paths()[0].keys()
        if self._node not in map(self._names.node, keys) and (users := self._disk.users()):
            raise VolumeProblem(
                f"it is still in use here ({'; '.join(users)}): unmount it, and keep this host's "
                "LVM and md from activating it"
            )
        return ProbeResult(size, self._names.latest(keys), number)

    def _confirm(self, paths: list[LogicalUnit], key: int) -> None:
        """Check the reservation, and use again the paths that have the key by now."""
        multipath = self._disk.multipath()

        def hold(path: str) -> None:
            if multipath is None:
                raise VolumeProblem(
                    "this node reaches it by another path than before, on which it may not write"
                )
            multipath.hold(os.path.basename(path))

        working = reservations.still(paths, self._names, key, hold)
        if multipath is None:
            return
        with self._tolerated():
            for name in _short(working).intersection(multipath.held()):
                multipath.let_in(name)
            if self._map is None:
                multipath.announce(key)
                self._map = multipath

    @contextmanager
    def _tolerated(self) -> Iterator[None]:
        """The volume works without what fails here."""
        try:
            yield
        except (VolumeProblem, OSError) as error:
            _log.warning("%s: %s", self.place, error)

    def _paths(self) -> list[LogicalUnit]:
        return [LogicalUnit(path) for path in self._disk.paths()]

    def _key(self, mark: Mark) -> int:
        try:
            return self._names.key(mark)
        except ValueError as error:
            raise VolumeProblem(str(error)) from error


def _short(paths: Sequence[reservations.Unit]) -> set[str]:
    """The names that `Map` knows the paths by."""
    return {os.path.basename(one.name) for one in paths}
