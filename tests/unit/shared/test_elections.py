"""Which Raft groups are called to elect after the loss of a nats-server, and how often."""

import pytest

from holdfast.bus.elections import ELECTED_WITHIN, MAX_CALLS, Call, Member, Peer, Progress

PEERS = {"AAAAAAAA": Peer("alpha"), "BBBBBBBB": Peer("beta")}
LOST, OTHER = PEERS


def member(term: int, leader: str = "", state: str = "FOLLOWER") -> Member:
    return Member(state=state, term=term, quorum_needed=2, leader=leader, peers=PEERS)


def test_a_group_that_the_lost_server_led_is_called_in_its_name() -> None:
    assert Progress("alpha").call("g", [member(4, LOST)] * 2, 0.0) == Call("g", 5, LOST)


@pytest.mark.parametrize(
    ("lost", "members"),
    [
        ("alpha", [member(4, OTHER), member(4, OTHER)]),
        ("alpha", [member(4, LOST), member(5, OTHER)]),
        ("alpha", [member(4, LOST), member(4, state="LEADER")]),
        ("alpha", [member(4, LOST)]),
        ("gamma", [member(4), member(4)]),
    ],
    ids=["another leads", "another was elected", "a leader answers", "no majority", "no member"],
)
def test_other_groups_are_left_alone(lost: str, members: list[Member]) -> None:
    progress = Progress(lost)
    assert [progress.call("g", members, now) for now in (0.0, 1.0, 2.0)] == [None] * 3
    assert not progress.called


@pytest.mark.parametrize("named", ["", LOST], ids=["2.15", "2.12 still names the old leader"])
def test_an_election_gets_its_time_before_the_next_call(named: str) -> None:
    progress = Progress("alpha")
    assert progress.call("g", [member(4, LOST)] * 2, 0.0)
    assert progress.call("g", [member(5, named)] * 2, ELECTED_WITHIN - 0.1) is None
    assert progress.call("g", [member(5, named)] * 2, ELECTED_WITHIN) == Call("g", 6, LOST)


def test_an_election_that_another_decider_called_is_not_interrupted() -> None:
    assert Progress("alpha").call("g", [member(5)] * 2, 0.0) is None


def test_a_split_vote_is_repeated_at_the_next_look() -> None:
    progress, split = Progress("alpha"), [member(6, state="CANDIDATE")] * 2
    assert progress.call("g", split, 0.0) is None
    assert progress.call("g", split, 0.1) == Call("g", 7, LOST)


def test_calls_are_bounded() -> None:
    progress = Progress("alpha")
    calls = [progress.call("g", [member(4, LOST)] * 2, float(now)) for now in range(10)]
    assert len(list(filter(None, calls))) == MAX_CALLS
