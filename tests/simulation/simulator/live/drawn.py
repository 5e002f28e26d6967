"""Which seeds have live guests. A range of their own, so the histories of the others stay."""

from random import Random

from holdfast.config.model import ClusterFile, Group, ProcessResource
from holdfast.kinds.vm.section import VmResource
from holdfast.structs import replace
from tests.simulation.simulator.people.programs import has_programs

SEEDS = range(800_000, 900_000)
GUEST = "r0"


def has_guests(seed: int) -> bool:
    return seed in SEEDS and not has_programs(seed)


def is_gentle(seed: int) -> bool:
    """Whether the seed has only faults that must not cost a guest its memory."""
    return has_guests(seed) and seed % 4 == 0


def with_guests(file: ClusterFile, seed: int) -> ClusterFile:
    """The first process of most groups becomes a live guest, and all volumes are synchronous."""
    if not has_guests(seed):
        return file
    chance = Random(f"guests of {seed}")
    groups = {
        name: _live(group) if name == "g0" or chance.random() < 0.6 else group
        for name, group in file.groups.items()
    }
    volumes = {name: replace(one, mode="sync", max_lag=None) for name, one in file.volumes.items()}
    return replace(file, groups=groups, volumes=volumes)


def _live(group: Group) -> Group:
    first = group.resources[GUEST]
    guest = VmResource(
        domain="guest",
        live_migration=True,
        after=first.after,
        recovery=first.recovery,
        start_timeout=3.0,
        stop_timeout=6.0,
    )
    resources = {
        name: replace(one, after=[GUEST]) if isinstance(one, ProcessResource) else one
        for name, one in group.resources.items()
    }
    return replace(group, resources={**resources, GUEST: guest})
