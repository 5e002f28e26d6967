"""Live migrations in the midst of all trouble, of guests that somebody resumes too early (V9)."""

from functools import partial
from itertools import count
from random import Random

from holdfast.storage_replication.engine.replica import Replica
from holdfast.storage_replication.engine.waiting import WaitingExport
from tests.simulation.volumes.clients import Request
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import content


def plan(world, random: Random, trouble: float) -> None:
    """Standbys wait for a guest; the source then stops in order, unless trouble comes first."""
    labels = count(1 << 40)

    def look():
        if world.loop.now >= trouble:
            return
        world.loop.at(0.1, look)
        record = world.service.record
        machine = world.machines[random.choice(sorted(world.machines))]
        if not isinstance(machine.process, Replica) or machine.name not in record.in_sync:
            return
        if machine.guest is not None:
            if world.loop.now >= machine.guest.arrives_at:
                world.decider.switch()
            return
        export = WaitingExport(machine.process)
        if export.readable and machine.process_epoch() == record.epoch and not world.moving:
            guest = Guest(world, machine, export, random, labels)
            if random.random() < 0.4:  # long enough for the copy to be left out
                pair = frozenset((machine.name, str(record.primary)))
                world.cuts.add(pair)
                world.loop.at(1.0, lambda: world.cuts.discard(pair))
                guest.arrives_at += 1.0

    look()


class Guest:
    """The client of a waiting export. The history learns of its writes only at the handover, so
    one that reaches a disk in another way is found there as a write that nobody made."""

    def __init__(self, world, machine, export, random, labels):
        self.world, self.machine, self.export = world, machine, export
        self.random, self.labels = random, labels
        self.replica, self.epoch = machine.process, machine.process_epoch()
        self.resumed = random.random() < 0.5
        self.arrives_at = world.loop.now + 0.1
        self.held: dict[int, int] = {}
        """Sector: the write."""
        self.requests: dict[int, Request] = {}
        self.outdated = self.promoted = False
        machine.guest = self
        world.count("arrival")
        self._act()

    def _act(self):
        if self.machine.process is not self.replica or self.world.calm:
            return
        if self.export.spoiled:
            self.world.count("arrival cut")
            self.machine.guest = None
            return
        self.machine.later(0.03, self._act)
        index = self.random.randrange(self.export.size // SECTOR // 4)
        if self.resumed and index not in self.held and self.random.random() < 0.4:
            label = self.held[index] = next(self.labels)
            fua = self.random.random() < 0.5
            done = partial(self._written, index, fua)
            self.export.write(index * SECTOR, memoryview(content(label)), fua, done)
        else:
            first = index // 16 * 16
            self.export.read(first * SECTOR, 16 * SECTOR, partial(self._read, first))

    def _read(self, first, error, data):
        history = self.world.history
        if error:
            return
        if self.promoted:
            history.read(self.machine.name, first, bytes(data))
            return
        self.world.check(not self.held, "V9: a guest that runs too early is answered a read")
        for index, start in enumerate(range(0, len(data), SECTOR), first):
            if history.place(index, bytes(data[start : start + SECTOR])) is None:
                self.outdated = True

    def _written(self, index, fua, error):
        self.world.check(self.promoted, "V9: a waiting export answers a write")
        if not error:
            self.world.count("held write")
        if self.requests[index] in self.world.client.open:
            self.world.client.end(self.requests[index], not error, fua)

    def promote(self, primary, order, spoiled):
        """The machine leads; `spoiled` is what the export said just before."""
        world = self.world
        same_move = order.epoch == self.epoch + 1 and order.counted
        if spoiled or not same_move or not all(world.history.free(at, at) for at in self.held):
            world.count("arrival cut")
            return
        world.check(not self.outdated, "V9: a guest that read outdated data is promoted")
        world.count("arrival promoted")
        self.promoted = True
        for index, label in self.held.items():
            places = world.history.issue(label, label, index, index)
            self.requests[index] = Request(self.machine, places)
            world.client.open[self.requests[index]] = None
        self.export.hand_over(primary)
