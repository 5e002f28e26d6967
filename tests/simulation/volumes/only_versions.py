"""V10: what only one copy holds outlasts every resync."""

from holdfast.storage_replication.disk.undo import KEPT, UndoLog, generation_of
from tests.simulation.volumes.machine import GEOMETRY

BLOCK = GEOMETRY.block


def kept(machine):
    """Offset and content of each block in the machine's kept logs."""
    for name, file in machine.store.files.items():
        if name.startswith(KEPT):
            for chunk, data in UndoLog(file, generation_of(file), GEOMETRY).entries():
                data = data or bytes(GEOMETRY.chunk)
                for at in range(0, len(data), BLOCK):
                    yield chunk * GEOMETRY.chunk + at, data[at : at + BLOCK]


def require(world, versions):
    """Each of these blocks, by offset and content, is on some copy or in a kept log."""
    logs = {one for machine in world.machines.values() for one in kept(machine)}
    for at, data in versions:
        held = any(m.data.memory[at : at + BLOCK] == data for m in world.machines.values())
        world.check(held or (at, data) in logs, f"V10: the only version of block {at} is gone")
