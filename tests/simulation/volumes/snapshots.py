"""Copies that are restored from a snapshot: their data alone, or with the files beside it."""

from dataclasses import dataclass
from random import Random

from msgspec.structs import replace

from holdfast.storage_replication.disk import generation
from tests.simulation.volumes.disks import SECTOR, SimFile
from tests.simulation.volumes.history import rotten
from tests.simulation.volumes.machine import GEOMETRY, Machine
from tests.simulation.volumes.world import SIZE, World

REMEMBER_EVERY = 0.2


@dataclass
class Snapshot:
    """What a power loss would have left of a machine."""

    store: object
    data: bytes
    small: dict[str, bytes]
    files: dict[str, bytes]


def take(machine: Machine) -> Snapshot:
    files = {name: file.durable() for name, file in machine.store.files.items()}
    return Snapshot(machine.store, machine.data.durable(), dict(machine.store.small), files)


def restore(machine: Machine, snapshot: Snapshot, *, whole: bool) -> None:
    """While its power is off."""
    machine.die(True)
    machine.restored, machine.before = True, (-1, b"")
    machine.data.restore(snapshot.data)
    if whole:
        restore_files(machine, snapshot)


def restore_files(machine: Machine, snapshot: Snapshot) -> None:
    """The files beside the data."""
    machine.highest = 0
    machine.store.small, machine.store.files = dict(snapshot.small), {}
    for name, content in snapshot.files.items():
        machine.store.files[name] = SimFile(machine.power, len(content))
        machine.store.files[name].restore(content)


def remember(world: World) -> None:
    """From now on each member's service keeps its generation in the record."""
    record = world.service.record
    members = dict(record.members)
    for name, known in record.members.items():
        machine = world.machines[name]
        if machine.process is not None and machine.member and machine.disk is not None:
            number = max(known.generation, machine.disk.generation.number)
            members[name] = replace(known, generation=number)
    world.service.record = replace(record, members=members)
    world.loop.at(REMEMBER_EVERY, lambda: remember(world))


def plan(world: World, random: Random, trouble: float) -> None:
    """In some synchronous worlds one copy goes back, while another is in sync."""
    remember(world)
    if world.asynchronous or world.distant or random.random() < 0.5:
        return
    machine, whole = world.machines[random.choice(sorted(world.machines))], random.random() < 0.5

    def attempt(snapshot: Snapshot) -> None:
        if world.calm or snapshot.store is not machine.store:
            return
        if _survivable(world, machine) and _detectable(world, machine, snapshot, whole):
            world.count("host restored" if whole else "data restored")
            world.note(f"{machine.name} is restored, whole: {whole}")
            restore(machine, snapshot, whole=whole)
            _use_by_hand(world, machine, random)
        else:
            world.loop.at(0.05, lambda: attempt(snapshot))

    def begin() -> None:
        snapshot = take(machine)
        world.loop.at(random.uniform(0.3, 1.5), lambda: attempt(snapshot))

    world.loop.at(random.uniform(0.2, trouble / 2), begin)


def _use_by_hand(world: World, machine: Machine, random: Random) -> None:
    """Sometimes there is no room to keep that work, until a person makes some."""
    size, store = GEOMETRY.block, machine.store
    for at in random.sample(range(0, SIZE, size), 5):
        for sector in range(at, at + size, SECTOR):
            machine.data.rot(sector, rotten(bytes(machine.data.memory[sector:][:SECTOR])))
        world.by_hand.append((store, at, bytes(machine.data.memory[at : at + size])))
    if random.random() < 0.3:
        world.count("no room to keep")
        store.free = 0
        world.loop.at(2.5, lambda: setattr(store, "free", 1 << 30))


def _survivable(world: World, machine: Machine) -> bool:
    """Another copy has everything, and nothing is under way that would change that."""
    record, leader = world.service.record, world.leader
    if leader is None or world.moving or machine.process is None or record.loss:
        return False
    quiet = all(peer.asked is None for peer in leader.members.peers.values())
    others = set(record.in_sync) - {machine.name}
    return quiet and world.service.idle and bool(others) and machine.name in record.members


def _detectable(world: World, machine: Machine, snapshot: Snapshot, whole: bool) -> bool:
    """Whether the snapshot is older than the window that the design leaves."""
    if len(snapshot.data) != machine.data.size or generation.NAME not in snapshot.files:
        return False
    if whole:
        number, _ = generation._unpack(snapshot.files[generation.NAME])
        return number < world.service.record.members[machine.name].generation
    stored, now, size = machine.store.files[generation.NAME], machine.data.durable(), GEOMETRY.block
    _, samples = generation._unpack(stored.durable())
    blocks = (slice(block * size, (block + 1) * size) for block in samples)
    settled = stored.memory == stored.durable()
    return settled and any(snapshot.data[block] != now[block] for block in blocks)
