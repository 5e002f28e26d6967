"""Hosts that still answer while a layer below the applications is failing.

Only in a range of seeds of its own, so the histories of the others stay as they are.
"""

from random import Random
from typing import TYPE_CHECKING

from holdfast.events import Health, Layer
from holdfast.events.fields import node_entity
from holdfast.monitor.core.observation import Subject

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

SEEDS = range(500_000, 1_000_000)
PROBES = {
    "smart-sda": Layer.HARDWARE,
    "ecc-mc0": Layer.HARDWARE,
    "bmc-inlet": Layer.HARDWARE,
    "hung-io-sdb": Layer.STORAGE,
}
LAST_CHANGE = 90.0
ANSWERED_WITHIN = 30.0
"""True seconds."""


def plan(world: World) -> None:
    """A few faults, of one host or of all at about the same time. Some never end."""
    if world.seed not in SEEDS or (world.guests.groups and world.seed % 5):
        return
    chance, hosts = Random(f"which layers of {world.seed}"), list(world.machines)
    for probe in chance.sample(list(PROBES), chance.randint(1, 3)):
        begins = chance.uniform(5.0, 60.0)
        ends = chance.choice([None, chance.uniform(begins + 4.0, LAST_CHANGE)])
        for host in hosts if chance.random() < 0.15 else [chance.choice(hosts)]:
            subject = Subject(entity=node_entity(host), node=host, layer=PROBES[probe], probe=probe)
            world.engine.at(begins + chance.uniform(0.0, 2.0), _set, world, subject, Health.FAILED)
            if ends is not None:
                world.engine.at(ends + chance.uniform(0.0, 2.0), _set, world, subject, Health.OK)
    world.rests_from = max(world.rests_from, LAST_CHANGE + ANSWERED_WITHIN)


def _set(world: World, subject: Subject, state: Health) -> None:
    machine = world.machines[subject.node]
    machine.layers[subject] = state
    world.note(machine.place, f"{subject.probe} is {state}", fault=state is Health.FAILED)
    world.seen["a layer fails"] += state is Health.FAILED
