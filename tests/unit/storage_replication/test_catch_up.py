"""Generations in a volume's record, and which copies are resynced while it is not in use."""

import pytest

from holdfast.storage_replication.control import MemberState, State
from holdfast.storage_replication.core import generations, membership, transitions
from holdfast.storage_replication.shell.replicated.catch_up import behind
from holdfast.structs import replace
from tests.support.clocks import CLOCKS, later

AT = "2026-01-01T00:00:00Z"
STATE = State(
    volume="v", uuid="u", member="a", pid=1, role="replica", epoch=1, primary="a", size=4096,
    port=1, intact=True, resyncing=False, fallback=False, version=1, generation=7,
)  # fmt: skip
OF_B = replace(STATE, member="b")


def led():
    record = membership.create_blank("v", "u", 4096, ["a", "b"])
    for name in record.members:
        record = membership.started(record, name, name.upper())
    record = transitions.promote(record, "a", 1, {"b"}, "").record
    return generations.remember(generations.remember(record, STATE, "A"), OF_B, "B")


@pytest.mark.parametrize("evidence", [{"stale": True}, {"generation": 6}])
def test_a_stale_copy_is_promoted_only_with_an_accepted_loss(evidence):
    record, state = led(), replace(STATE, **evidence)
    assert generations.distrust_stale(record, STATE) == record
    trusted = generations.distrust_stale(record, state)
    for epoch in (1, 2):
        with pytest.raises(transitions.ChangeRefused):
            transitions.promote(trusted, "a", epoch, {"b"}, "", now=CLOCKS)
    accepted = transitions.accept_loss(trusted, "a", "ann", "all", now=CLOCKS)
    done = transitions.promote(accepted, "a", 2, {"b"}, "", now=CLOCKS)
    assert (done.kept_from, done.record.in_sync, done.record.before) == (0, ["a"], [])
    promoted = generations.accept(done.record, state)
    assert not generations.is_stale(promoted, replace(state, stale=False))


def test_the_record_keeps_the_highest_generation_of_this_very_copy():
    record = led()
    lower = generations.remember(record, replace(OF_B, generation=3), "B").members["b"]
    assert (lower.generation, lower.stale) == (7, True)
    assert generations.remember(record, replace(OF_B, generation=9), "removed") == record


def test_only_the_sound_primary_of_the_record_resyncs():
    record = transitions.take_out(led(), "a", 1, "b", at=AT)
    assert behind(led(), STATE, CLOCKS) == []
    assert behind(record, STATE, CLOCKS) == ["b"]
    for unfit in (OF_B, replace(STATE, failed=5), replace(STATE, generation=6)):
        assert behind(record, unfit, CLOCKS) == []


def test_a_stale_member_is_resynced_until_it_is_taken_in():
    record = generations.remember(led(), replace(OF_B, stale=True), "B")
    assert behind(record, STATE, CLOCKS) == ["b"]
    transitions.go_on(record, "a")
    assert behind(transitions.take_in(record, "a", 1, "b", asynchronous=False), STATE, CLOCKS) == []


def test_a_copy_that_an_operator_has_chosen_is_left_as_it_is():
    record = transitions.take_out(led(), "a", 1, "b", at=AT)
    assert behind(transitions.fall_back(record, "b"), STATE, CLOCKS) == []
    accepted = transitions.accept_loss(record, "b", "ann", "all", now=CLOCKS)
    assert behind(accepted, STATE, CLOCKS) == []
    assert behind(accepted, STATE, later(3600)) == ["b"], "the consent has expired"


@pytest.mark.parametrize(("phase", "left"), [("reconciling", ["b"]), ("streaming", [])])
def test_a_resync_lasts_until_the_data_path_has_compared_every_member(phase, left):
    member = MemberState(connected=True, counts=True, asynchronous=False, phase=phase, behind=0)
    assert behind(led(), replace(STATE, resync_only=True, members={"b": member}), CLOCKS) == left


def test_another_copy_leads_a_resync_only_once_the_primary_has_released_the_volume():
    record = membership.started(membership.add_member(led(), "a", 1, "c"), "c", "C")
    assert behind(record, OF_B, CLOCKS) == []
    with pytest.raises(transitions.ChangeRefused):
        transitions.require_released(record, 2)
    released = transitions.release(record, "a", 1)
    transitions.require_released(released, 2)
    assert behind(released, OF_B, CLOCKS) == ["c"]
    assert behind(released, replace(STATE, member="c"), CLOCKS) == []
