"""The first start in a cluster that `holdfast rebuild` has given new records."""

import pytest

from holdfast.failover_decider.core.placement.redundancy import homeless
from holdfast.structs import replace
from tests.support.decider_world import World, cluster


@pytest.mark.parametrize("survivor", ["beta", "far"])
def test_a_group_starts_where_it_was_rescued_and_is_free_afterwards(survivor):
    world = World(cluster(nodes=("alpha", "beta", "far"), of_nodes={"far": {"distant": True}}))
    world.hosts[survivor].cut_off = True
    for name, state in world.deciders.items():
        world.deciders[name] = replace(state, rebuilt_at=100_000, rebuilt_on={"g0": survivor})
    world.run(30)
    world.hosts[survivor].cut_off = False
    world.run(15)
    assert (world.record().owner, world.record().epoch) == (survivor, 100_001)
    assert not homeless(world.deciders[world.leader()], survivor, world.now)
    world.kill(survivor)
    world.run(15)
    assert world.record().owner == "alpha"
