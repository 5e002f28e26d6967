"""Where planned work at the main site moves the groups, and when it refuses."""

import pytest

from holdfast.client.findings import unpromised
from holdfast.console.site_work import destinations
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.messages import OverrideAsked
from holdfast.failover_decider.status import reply
from holdfast.structs import replace
from holdfast.wire import MaintenanceRequest, Refused
from tests.support.decider_world import World, cluster


def running(*, nodes=("alpha", "beta", "far"), distant=True):
    file = cluster()
    far = replace(file.nodes["alpha"], distant=distant)
    groups = {name: replace(group, nodes=list(nodes)) for name, group in file.groups.items()}
    world = World(replace(file, nodes={**file.nodes, "far": far}, groups=groups))
    world.run(15)
    return world


def status(world):
    return reply.status(world.deciders[world.leader()], world.now)


def announce(world, hours):
    about = {"scope": Scope.CLUSTER, "name": world.file.cluster.name, "operator": "ann"}
    request = MaintenanceRequest(
        action="on", seconds=hours * 3600, network=True, main_site=True, **about
    )
    return world._asked(OverrideAsked(1, request))


def test_a_running_group_goes_to_its_distant_host_and_a_stopped_one_stays():
    world = running()
    [group] = world.file.groups
    assert destinations(world.file, status(world), away=True) == {group: "far"}
    assert destinations(world.file, status(world), away=False) == {}
    world.ask("stop", group=group)
    world.run(5)
    assert destinations(world.file, status(world), away=True) == {}


def test_a_group_without_a_distant_host_is_refused():
    world = running(nodes=("alpha", "beta"))
    with pytest.raises(HoldfastError, match="holdfast stop"):
        destinations(world.file, status(world), away=True)


def test_nothing_moves_to_or_from_a_distant_host_that_is_not_heard():
    world = running()
    [group] = world.file.groups
    announce(world, 48)
    world.ask("switchover", group=group, target="far")
    world.run(10)
    assert destinations(world.file, status(world), away=False) == {group: "alpha"}
    world.hosts["far"].cut_off = True
    world.run(10)
    with pytest.raises(HoldfastError, match="far is not heard"):
        destinations(world.file, status(world), away=False)


def test_only_the_distant_host_gets_a_long_lease():
    world = running()
    announce(world, 48)
    world.run(10)
    assert [node.node for node in status(world).nodes if node.lease_lasts > 47 * 3600] == ["far"]
    assert not unpromised(status(world))


@pytest.mark.parametrize(("distant", "hours"), [(False, 1), (True, 169)])
def test_the_leader_refuses_work_that_it_cannot_promise(distant, hours):
    assert isinstance(announce(running(distant=distant), hours), Refused)
