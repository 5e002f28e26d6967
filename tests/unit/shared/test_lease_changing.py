"""Single steps of a change of the voters that chance hardly finds."""

import pytest

from holdfast.config.model import Cluster
from holdfast.console.membership import to_leave
from holdfast.errors import HoldfastError
from holdfast.lease import VoterState, learn, reconfiguration, teach
from holdfast.structs import replace

OLD, BOTH, NEW = STEPS = "a,b,c", "a,b,c>b,c,d", "b,c,d"
NOW = {"asked_at": 100.0, "now": 100.0}


def voter(name, among=OLD, filed=BOTH, **more):
    step = STEPS.index(among)
    return VoterState(name, 0.0, 6.0, electorate=among, step=step, filed=filed, **more)


def told(*voters):
    return {one.name: teach(one, 100.0) for one in voters}


def test_a_voter_that_lost_its_disk_does_not_bring_the_old_list_back():
    others = told(voter("a"), voter("c", BOTH), voter("d"))
    assert learn(voter("b", blank=True), others, 4, **NOW).electorate == BOTH
    del others["d"]
    assert learn(voter("b", filed=OLD, blank=True), others, 3, **NOW).blank


def test_nobody_is_left_without_a_lease_by_the_first_step():
    first, others = voter("a"), told(voter("b"), voter("c", filed=OLD), voter("d"))
    assert reconfiguration.advance(first, others, ["b"], **NOW) is first
    assert "for the decider on c, recovery on b to" in reconfiguration.progress(
        first, others, ["b"]
    )
    first, others = replace(first, renewed_among={"node/b": BOTH}), others | told(voter("c"))
    assert reconfiguration.advance(first, others, ["b"], **NOW).electorate == BOTH


def test_late_answers_open_no_new_list():
    first, others = voter("b", BOTH), told(voter("c", BOTH))
    assert reconfiguration.advance(first, others, [], asked_at=100.0, now=104.0) is first
    assert reconfiguration.advance(first, others, [], **NOW).electorate == NEW


def test_a_new_list_in_the_file_counts_only_where_another_voter_has_taken_it():
    late = voter("b", filed=NEW)
    assert (
        reconfiguration.advance(late, told(*(voter(n, filed=NEW) for n in "cd")), [], **NOW) is late
    )
    assert reconfiguration.advance(late, told(voter("c", NEW, NEW)), [], **NOW).electorate == NEW


def test_the_command_goes_on_where_it_was_and_turns_back_only_in_its_first_round():
    old, new = Cluster(name="x", voters=[*"abc"]), Cluster(name="x", voters=[*"bcd"])
    both = replace(old, next_voters=new.voters)
    assert to_leave([both, old], new.voters) == to_leave([both, both], new.voters) == old.voters
    assert to_leave([both, new], new.voters) == to_leave([both, old], old.voters) == []
    for found in ([both, both], [both, new]):
        with pytest.raises(HoldfastError, match="voters set b c d"):
            to_leave(found, old.voters)
