"""What an operator says when he asks for something is told wherever that is looked at."""

import pytest

from holdfast.events.system import OperatorRequest
from holdfast.failover_decider.core.messages import GroupAsked
from holdfast.failover_decider.status.reply import status
from holdfast.wire import GroupRequest
from tests.support.decider_world import World, cluster


@pytest.mark.parametrize("stops", ["in order", "once its host is off"])
def test_a_group_that_was_stopped_says_why(stops: str) -> None:
    world = World(cluster())
    world.run(20.0)
    leader = world.leader()
    assert leader is not None
    if stops != "in order":
        world.hosts["alpha"].stop_fails = True
    request = GroupRequest(action="stop", group="g0", operator="ann", reason="new disk")
    world.feed(leader, GroupAsked(1, request))
    world.run(5.0)
    if stops != "in order":
        world.kill("alpha")
        world.run(30.0)
    state = world.deciders[world.leader() or ""]
    assert state is not None
    (group,) = status(state, world.now).groups
    assert (group.phase, group.owner) == ("held", None)
    assert "new disk" in group.reason
    assert "holdfast start" in group.reason
    assert world.emitted(OperatorRequest)[-1].arguments == {"reason": "new disk"}
