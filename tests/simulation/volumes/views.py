"""Views that are cut, written and read in the midst of all trouble (V8)."""

import errno
from random import Random

from holdfast.storage_replication.control import State
from holdfast.storage_replication.core import views as rules
from holdfast.storage_replication.data_path.views import position
from holdfast.storage_replication.engine.view import View, ViewedFile
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import content
from tests.simulation.volumes.machine import GEOMETRY, Machine
from tests.simulation.volumes.world import World


class MemoryScratch:
    """A `Scratch` whose holes are sectors of zeroes. A `full` one refuses writes."""

    place = "memory"

    def __init__(self, size: int) -> None:
        self.memory = bytearray(size)
        self.free, self.full = 1 << 40, False

    def pread(self, offset: int, length: int) -> bytes:
        return bytes(self.memory[offset : offset + length])

    def pwrite(self, offset: int, data: bytes | bytearray | memoryview) -> None:
        assert offset + len(data) <= len(self.memory)
        if self.full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.memory[offset : offset + len(data)] = data

    def punch(self, offset: int, length: int) -> None:
        self.memory[offset : offset + length] = bytes(length)

    def hole(self, offset: int, length: int) -> int:
        found = length - len(self.memory[offset : offset + length].lstrip(b"\0"))
        return length if found == length else found // SECTOR * SECTOR

    def room(self) -> int:
        return self.free

    def empty(self) -> None:
        self.punch(0, len(self.memory))


def plan(world: World, random: Random, trouble: float) -> None:
    """Views on any machine, at any moment, whatever the record says just then."""

    def begin() -> None:
        machine = world.machines[random.choice(sorted(world.machines))]
        if machine.process is not None and machine.process.consistent:
            Watched(world, machine, random)

    for _ in range(25):
        world.loop.at(random.uniform(0.1, trouble), begin)


class Watched:
    """One view, taken through the service's steps, and what it must hold."""

    def __init__(self, world: World, machine: Machine, random: Random) -> None:
        assert machine.disk is not None
        assert machine.process is not None
        self.world, self.machine, self.random = world, machine, random
        self.disk, self.role, self.position = (
            machine.disk,
            machine.process,
            position(machine.process),
        )
        size, file = self.disk.superblock.size, self.disk.file
        self.file = file if isinstance(file, ViewedFile) else ViewedFile(self.disk, lambda: None)
        self.saved = MemoryScratch(size)
        self.view = View(machine.data, size, GEOMETRY.chunk, self.saved, MemoryScratch(size))
        self.expected = bytearray(machine.data.memory[:size])
        self.epoch, self.intact = world.service.record.epoch, self.disk.superblock.intact
        self.file.cut(self.view)
        self.alone = random.random() < 0.5
        if self.alone:
            self._cut_ends()
        else:
            self.role.hold()
            machine.later(random.choice((0.002, 0.02, 0.1)), self._release)

    def _release(self) -> None:
        self._cut_ends()
        self.role.release()

    def _cut_ends(self) -> None:
        """Whatever was acknowledged until now, another volume's view may depend on."""
        promised = [
            sector.writes[sector.floor if self.intact else sector.durable :]
            for sector in self.world.history.sectors
        ]
        self.machine.later(self.random.choice((0.002, 0.05, 0.5)), lambda: self._confirm(promised))

    def _confirm(self, promised: list[list[int]]) -> None:
        world, record, own = self.world, self.world.service.record, self.disk.superblock
        state = State(
            volume="v1", uuid=own.uuid, member=own.member, pid=0, role="replica", epoch=own.epoch,
            primary=own.primary, size=own.size, port=0, intact=own.intact,
            resyncing=own.resyncing, fallback=own.fallback, stale=own.stale,
        )  # fmt: skip
        moved = record.epoch != self.epoch or position(self.machine.process) != self.position
        if moved or rules.refusal(record, state, alone=self.alone):
            world.count("view refused")
            self.file.remove(self.view)
            return
        world.count("view" if self.alone else "view with a hold")
        if own.member not in record.following and not record.loss:
            for index, writes in enumerate(promised[: self.view.size // SECTOR]):
                found = self.expected[index * SECTOR : (index + 1) * SECTOR]
                world.check(
                    any(found == content(write) for write in writes),
                    f"V8: a view on {own.member} lacks an acknowledged write in sector {index}",
                )
        self._use(self.random.choice((2, 10, 30)))

    def _use(self, left: int) -> None:
        view, kind = self.view, self.random.random()
        offset = self.random.randrange(view.size)
        length = min(self.random.choice((1, 700, 9000, 20_000)), view.size - offset)
        if kind < 0.02:
            self.saved.full = True
        elif kind < 0.03:
            self.saved.free = 0
        view.check_room()
        try:
            if kind > 0.8:
                data = self.random.randbytes(length)
                view.write(offset, data)
                self.expected[offset : offset + length] = data
            elif kind > 0.7:
                view.zero(offset, length)
                self.expected[offset : offset + length] = bytes(length)
            same = view.read(0, view.size) == self.expected
            self.world.check(same, f"V8: a view on {self.machine.name} has changed")
        except OSError:
            self.world.count("view broken")
            cause = self.saved.full or not self.saved.free or not self.world.sound
            self.world.check(cause or "smaller" in view.broken, f"V8: for nothing: {view.broken}")
            left = 0
        self.world.check(not (self.disk.failed and self.world.sound), "V8: a view failed its disk")
        if view.stored:
            self.world.count("view read after a change")
        if left:
            self.machine.later(0.05, lambda: self._use(left - 1))
        else:
            self.file.remove(view)
