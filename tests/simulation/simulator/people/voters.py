"""An operator who changes the list of voters, place by place, while everything else goes wrong."""

from random import Random

from holdfast.config.model import Witness
from holdfast.lease import reconfiguration
from holdfast.structs import replace

FIRST_SEED = 1_000_000
"""The seeds from here on have such a change."""
SPARE = ["phi", "psi"]


def with_next_voters(file, seed):
    """The file with spare witnesses, and the list that it is to get; None if it keeps its own."""
    if seed < FIRST_SEED:
        return file, None
    chance, old = Random(f"voters of {seed}"), file.cluster.voters
    while set(new := chance.sample([*old, *SPARE], chance.choice([3, 3, 5]))) == set(old):
        pass
    spare = {name: Witness(address="127.0.0.1") for name in SPARE if name in new}
    return replace(file, witnesses=file.witnesses | spare), new


class VoterChange:
    """As `holdfast voters set`, but it does not wait for a healthy cluster between two places."""

    def __init__(self, world):
        self._world, self._chance = world, Random(f"change of voters of {world.seed}")

    def plan(self):
        if self._world.next_voters:
            self._world.engine.at(self._chance.uniform(10.0, 30.0), self._go_on, self._steps())

    def _go_on(self, steps):
        world = self._world
        if next(steps, "done") == "done":
            world.seen["voters changed"] += 1
            return
        if not (world.off_for_good or world.without_recovery):  # else it may have to stay halfway
            world.rests_from = max(world.rests_from, world.engine.now + 10.0)
        world.engine.after(self._chance.uniform(0.5, 3.0), self._go_on, steps)

    def _steps(self):
        world = self._world
        while not all(world.places[name].votes for name in world.file.cluster.voters):
            yield  # a new cluster
        yield from self._roll(next_voters=world.next_voters)
        while not all(map(self._agrees, world.voters)):
            yield
        yield from self._roll(voters=world.next_voters)

    def _agrees(self, name):
        decider = self._world.decider(name)
        return decider and not decider.voter.blank and reconfiguration.arrived(decider.voter)

    def _roll(self, **keys):
        world = self._world
        file = replace(world.file, cluster=replace(world.file.cluster, **keys))
        for place in self._chance.sample(list(world.places.values()), len(world.places)):
            while place.paused or place.shuts_down:
                yield
            world.note(place, f"gets a cluster file with {keys}")
            world.files[place.name] = file
            for slot in ("decider", "recovery"):
                if service := place.service(slot):
                    world.crash(service)
                    world.begin(place, slot, place.number)
            yield
