"""A witness has no monitor: what is wrong with its cluster file comes with its vote."""

import msgspec

from holdfast.client.findings import degradations
from holdfast.failover_decider.core.messages import VoteReceived
from holdfast.failover_decider.status.reply import status
from holdfast.lease import LEADER_LEASE
from holdfast.lease.voter import forgotten
from holdfast.wire import LeaseTerm, Vote
from tests.support.decider_world import World, cluster


def test_a_voter_without_memory_is_shown_for_it_does_not_count_yet() -> None:
    world = World(cluster())
    world.run(15.0)
    leader = world.leader()
    assert leader is not None
    voter = next(name for name in world.voters if name != leader)
    world.voters[voter] = forgotten(world.voters[voter], world.now)
    world.run(1.0)
    state = world.deciders[leader]
    assert state is not None
    assert any("no memory yet" in one for one in degradations(status(state, world.now)))


def test_it_is_shown_as_long_as_the_voter_says_so() -> None:
    world = World(cluster())
    world.run(15.0)
    leader = world.leader()
    assert leader is not None

    def told(reason: str) -> list[str]:
        stored = LeaseTerm(lease=LEADER_LEASE)
        vote = Vote(voter="gamma", round=0, granted=True, stored=stored, reason=reason)
        world.feed(leader, VoteReceived(vote))
        state = world.deciders[leader]
        assert state is not None
        reply = msgspec.json.encode(status(state, world.now))
        return list(degradations(msgspec.json.decode(reply, type=type(status(state, world.now)))))

    assert told("the file: a typo; mend it") == ["witness gamma: the file: a typo; mend it"]
    assert told("") == []
