"""A host whose copy is restored from a snapshot, together with the files beside it."""

from random import Random

from holdfast.storage_replication.disk import generation, superblock
from tests.simulation.volumes import snapshots

LOOK_EVERY = 0.5


class Restores:
    """One restore in about half of the worlds with volumes, drawn by a chance of its own."""

    def __init__(self, world, faults):
        self._world, self._faults = world, faults
        self._chance = Random(f"restores of {world.seed}")

    def plan(self):
        configs = self._world.volumes.configs
        if not configs or self._chance.random() < 0.5:
            return
        volume = self._chance.choice(list(configs))
        copy = self._world.volumes.copies[
            self._chance.choice(list(configs[volume].members)), volume
        ]
        self._world.engine.at(self._chance.uniform(5.0, 25.0), self._take, copy)

    def _take(self, copy):
        snapshot = snapshots.take(copy)
        if generation.NAME in snapshot.files:
            self._faults.later(self._chance.uniform(5.0, 20.0), lambda: self._try(copy, snapshot))

    def _try(self, copy, snapshot):
        if snapshot.store is not copy.store:
            return
        if not self._noticeable(copy, snapshot):
            self._faults.later(LOOK_EVERY, lambda: self._try(copy, snapshot))
            return
        world, place = self._world, self._world.places[copy.host]
        world.power_off(place, f"is restored from a snapshot of {copy.volume}")
        world.seen["host restored"] += 1
        copy.data.restore(snapshot.data)
        snapshots.restore_files(copy, snapshot)
        self._faults.later(self._chance.uniform(0.5, 8.0), lambda: world.power_on(place))

    def _noticeable(self, copy, snapshot):
        """The record has a later generation of this very copy."""
        record = self._world.volumes.bucket.record(copy.volume)
        known = record.members.get(copy.host) if record is not None else None
        if known is None or known.instance != snapshot.small.get("instance", b"").decode():
            return False
        return generation._unpack(snapshot.files[generation.NAME])[0] < known.generation


def is_stale(world, record, host):
    """Whether a copy has gone back in time, and has not been resynced since."""
    copy = world.volumes.copies[host, record.volume]
    file = copy.store.files.get(generation.NAME)
    number = generation._unpack(bytes(file.memory))[0] if file is not None else 0
    own = superblock.load(copy.store, host)
    return number < record.members[host].generation or (own is not None and own.stale)
