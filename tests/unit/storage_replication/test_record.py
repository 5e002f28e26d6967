"""I5 on the record's transitions: who is promoted without a stated loss has all that was said."""

import contextlib
from dataclasses import dataclass, field

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from msgspec import UNSET

from holdfast.storage_replication.core import membership, transitions
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord
from tests.support.clocks import CLOCKS, later

NODES = ["alpha", "beta", "gamma"]
NOW = CLOCKS.time
_node = st.sampled_from(NODES)
_some = st.sets(_node)
_step = st.one_of(
    st.tuples(st.just("write"), _node, _some),
    st.tuples(st.just("take_out"), _node, _node),
    st.tuples(st.just("take_in"), _node, _node),
    st.tuples(st.just("promote"), _node, _some),
    st.tuples(st.just("accept"), _node, _node),
)


@dataclass
class Model:
    """Members that refuse older epochs, and primaries that may not know that they are past."""

    record: VolumeRecord = field(
        default_factory=lambda: membership.create("v", "uuid", 1 << 20, NODES, "alpha")
    )
    has: dict[str, set[int]] = field(default_factory=lambda: {node: set() for node in NODES})
    epoch: dict[str, int] = field(default_factory=lambda: dict.fromkeys(NODES, 0))
    leads: dict[str, tuple[int, VolumeRecord]] = field(default_factory=dict)
    """Epoch at which a node believes to lead, and the record that it wrote last."""
    said: set[int] = field(default_factory=set)
    """Acknowledged."""
    writes: int = 0
    checked: int = 0

    def write(self, node: str, reached: set[str]) -> None:
        """Acknowledged if everybody has it on whom the primary's record counts."""
        if node not in self.leads:
            return
        epoch, known = self.leads[node]
        self.writes += 1
        for name in {node, *reached}:
            if self.epoch[name] <= epoch:
                self.epoch[name] = epoch
                self.has[name].add(self.writes)
        if all(self.writes in self.has[name] for name in known.in_sync):
            self.said.add(self.writes)

    def take_out(self, node: str, member: str) -> None:
        """By a node that believes to lead."""
        if node in self.leads and node != member:
            epoch, _ = self.leads[node]
            self._wrote(node, transitions.take_out(self.record, node, epoch, member))

    def take_in(self, node: str, member: str) -> None:
        """After a resync: the member has what the primary has."""
        if node in self.leads and self.epoch[member] <= self.leads[node][0] and node != member:
            epoch, _ = self.leads[node]
            new = transitions.take_in(self.record, node, epoch, member, asynchronous=False)
            self.epoch[member] = epoch
            self.has[member] |= self.has[node]
            self._wrote(node, new)

    def accept(self, node: str, _: str) -> None:
        """An operator's word."""
        self.record = transitions.accept_loss(self.record, node, "ana", "some", now=CLOCKS)

    def promote(self, node: str, present: set[str]) -> None:
        """At the next epoch. The invariant is looked at here."""
        epoch = self.record.epoch + 1
        promoted = transitions.promote(self.record, node, epoch, present, "", now=CLOCKS)
        again = transitions.promote(promoted.record, node, epoch, set(), "", now=CLOCKS)
        assert again.record == promoted.record, "a repetition writes the same"
        counted = {*self.record.in_sync, *self.record.following}
        known = counted - {node} if node in counted else set[str]()
        assert set(promoted.record.before) == known, "of the replaced record, and of no other"
        if not promoted.record.loss:
            self.checked += 1
            assert promoted.counted
            assert self.said <= self.has[node]
        else:
            # Stated, and accepted. No member stops an older primary then, so here, and only here,
            # safety rests on the fence: a group starts only when its old owner is surely dead.
            self.said &= self.has[node]
            self.leads.clear()
        self.leads[node] = (epoch, promoted.record)
        self.epoch[node] = epoch
        self.record = promoted.record

    def _wrote(self, node: str, record: VolumeRecord) -> None:
        self.leads[node] = (self.leads[node][0], record)
        self.record = record


def _both() -> VolumeRecord:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    return transitions.take_in(record, "alpha", 1, "beta", asynchronous=False)


PAST_PRIMARY = [
    ("take_in", "alpha", "gamma"),
    ("promote", "beta", {"alpha", "gamma"}),
    ("take_out", "alpha", "beta"),
    ("take_out", "alpha", "gamma"),
    ("write", "alpha", set[str]()),
    ("take_in", "beta", "gamma"),
    ("promote", "gamma", set[str]()),
]
"""Alpha does not know that it is past, and tries to go on alone. Chance seldom finds it."""


@example(PAST_PRIMARY)
@settings(max_examples=150, deadline=None)
@given(st.lists(_step, max_size=60))
def test_only_who_has_everything_is_promoted_without_a_stated_loss(
    steps: list[tuple[str, str, object]],
) -> None:
    model = Model()
    model.promote("alpha", set())
    model.take_in("alpha", "beta")
    for action, node, argument in steps:
        with contextlib.suppress(ChangeRefused):
            getattr(model, action)(node, argument)
    assert model.checked


def test_a_primary_that_is_past_changes_nothing() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=False)
    record = transitions.promote(record, "beta", 2, {"alpha"}, "").record
    assert record.in_sync == ["alpha", "beta"]
    with pytest.raises(ChangeRefused, match="alpha is not its primary at epoch 1"):
        transitions.take_out(record, "alpha", 1, "beta")
    with pytest.raises(ChangeRefused, match="epoch 1 is past"):
        transitions.promote(record, "alpha", 1, set(), "")


def test_an_async_member_is_promoted_within_max_lag_or_by_an_operators_word() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=True)
    with pytest.raises(ChangeRefused, match="beta follows") as refused:
        transitions.promote(record, "beta", 2, set(), "")
    assert "--accept-loss" in refused.value.cure
    within = transitions.promote(record, "beta", 2, set(), "1MiB and 5 s").record
    assert (within.loss, within.in_sync, within.following) == (
        "it follows, within 1MiB and 5 s",
        ["beta"],
        [],
    )
    with pytest.raises(ChangeRefused, match="may lack acknowledged writes"):
        transitions.promote(record, "beta", 2, set(), "1MiB and 5 s", intact=False)
    word = transitions.accept_loss(record, "beta", "ana", "the last 2 s", now=CLOCKS)
    told = transitions.promote(word, "beta", 2, set(), "", now=CLOCKS).record
    assert told.loss == "ana accepts: the last 2 s"
    assert told.accepted is None


@pytest.mark.parametrize("step", [0, 7200, -7200, -601])
@pytest.mark.parametrize(("after", "holds"), [(0, True), (600, True), (601, False)])
def test_an_accepted_loss_holds_for_ten_minutes(after: int, holds: bool, step: int) -> None:
    record = transitions.take_out(_both(), "alpha", 1, "beta")
    word = transitions.accept_loss(record, "beta", "ana", "4 KiB", now=CLOCKS)
    if holds:
        assert transitions.promote(word, "beta", 2, set(), "", now=later(after, step)).record.loss
    else:
        with pytest.raises(ChangeRefused, match="beta is behind"):
            transitions.promote(word, "beta", 2, set(), "", now=later(after, step))


@pytest.mark.parametrize(("after", "holds"), [(-1, False), (600, True), (601, False)])
def test_the_wall_clock_judges_a_loss_of_another_boot_or_version(after: int, holds: bool) -> None:
    word = transitions.accept_loss(_both(), "beta", "ana", "4 KiB", now=CLOCKS)
    old = replace(word, accepted=replace(word.accepted, clocks=UNSET))
    undated = replace(old, accepted=replace(old.accepted, at=""))
    rebooted = replace(later(0, after), boot="second")
    assert bool(transitions.holding(word, "beta", rebooted)) is holds
    assert bool(transitions.holding(old, "beta", later(0, after))) is holds
    assert not transitions.holding(undated, "beta", later(0, after))


def test_an_accepted_loss_is_over_once_nothing_is_lacking() -> None:
    record = transitions.take_out(_both(), "alpha", 1, "beta")
    word = transitions.accept_loss(record, "beta", "ana", "4 KiB", now=CLOCKS)
    back = transitions.take_in(word, "alpha", 1, "beta", asynchronous=False)
    again = transitions.take_out(back, "alpha", 1, "beta")
    with pytest.raises(ChangeRefused, match="beta is behind"):
        transitions.promote(again, "beta", 2, set(), "", now=CLOCKS)


@pytest.mark.parametrize("epoch", [1, 2])
def test_who_followed_is_behind_once_the_volume_is_sync(epoch: int) -> None:
    """In place, without an undo log, only what is consistent in any mixture is compared."""
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "", asynchronous=True).record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=True)
    changed = transitions.promote(record, "alpha", epoch, {"beta"}, "", now=CLOCKS)
    assert (changed.record.in_sync, changed.record.following) == (["alpha"], [])
    assert changed.record.members["beta"].in_step == NOW
    repeated = transitions.promote(changed.record, "alpha", epoch, {"beta"}, "", now=CLOCKS)
    assert repeated.record == changed.record
    whole = transitions.take_in(changed.record, "alpha", epoch, "beta", asynchronous=False)
    assert whole.in_sync == ["alpha", "beta"]


def test_a_member_that_is_added_again_is_not_known_from_before() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=False)
    record = transitions.promote(record, "beta", 2, set(), "").record
    assert (record.in_sync, record.before) == (["beta"], ["alpha"])
    record = membership.remove_member(record, "beta", 2, "alpha")
    record = membership.add_member(record, "beta", 2, "alpha")
    assert record.before == []


def test_an_async_member_that_has_everything_when_the_primary_stops_loses_nothing() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "", asynchronous=True).record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=True)
    stopped = transitions.complete(record, "alpha", 1, ["beta"])
    assert (stopped.in_sync, stopped.following) == (["alpha", "beta"], [])
    assert transitions.complete(stopped, "alpha", 1, ["beta"]) == stopped
    moved = transitions.promote(stopped, "beta", 2, {"alpha"}, "", asynchronous=True).record
    assert (moved.in_sync, moved.following, moved.loss) == (["beta"], [], "")
    assert moved.before == ["alpha"]
    with pytest.raises(ChangeRefused, match="alpha is not its primary at epoch 1"):
        transitions.complete(moved, "alpha", 1, ["beta"])


@pytest.mark.parametrize("epoch", [1, 2])
def test_an_async_member_is_complete_no_more_when_the_primary_goes_on(epoch: int) -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "", asynchronous=True).record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=True)
    stopped = transitions.complete(record, "alpha", 1, ["beta"])
    again = transitions.promote(stopped, "alpha", epoch, {"beta"}, "", asynchronous=True)
    assert (again.record.in_sync, again.record.following) == (["alpha"], ["beta"])
    repeated = transitions.promote(again.record, "alpha", epoch, set(), "", asynchronous=True)
    assert repeated.record == again.record
    with pytest.raises(ChangeRefused, match="beta follows"):
        transitions.promote(again.record, "beta", 3, set(), "", asynchronous=True)


def test_a_primary_whose_disk_failed_does_not_go_on_while_another_has_everything() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    transitions.go_on(record, "alpha")
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=False)
    with pytest.raises(ChangeRefused, match="it may lack what beta has"):
        transitions.go_on(record, "alpha")


def test_a_member_that_lost_its_files_is_not_taken_for_a_new_one() -> None:
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = membership.started(record, "beta", "first")
    assert membership.started(record, "beta", "first") == record
    with pytest.raises(ChangeRefused, match="has lost the files"):
        membership.started(record, "beta", "second")


def test_only_a_copy_that_does_not_count_falls_back() -> None:
    record = membership.create("v", "uuid", 1 << 20, NODES, "alpha")
    led = transitions.promote(record, "alpha", 1, set(), "").record
    led = transitions.take_in(led, "alpha", 1, "beta", asynchronous=False)
    led = transitions.take_out(led, "alpha", 1, "beta")
    undone = transitions.fall_back(led, "beta")
    assert transitions.fall_back(undone, "beta") == undone
    transitions.still(undone, node="alpha", epoch=1)  # who serves goes on
    gamma = transitions.take_in(undone, "alpha", 1, "gamma", asynchronous=False)
    with pytest.raises(ChangeRefused, match="beta was rolled back"):
        transitions.take_in(gamma, "alpha", 1, "beta", asynchronous=False)
    resumed = transitions.promote(undone, "alpha", 1, set(), "").record
    with pytest.raises(ChangeRefused, match="beta was rolled back"):
        transitions.take_in(resumed, "alpha", 1, "beta", asynchronous=False)
    again = transitions.promote(undone, "alpha", 2, set(), "").record
    assert transitions.take_in(again, "alpha", 2, "beta", asynchronous=False).counts("beta")
    anew = membership.remove_member(undone, "alpha", 1, "beta")
    assert membership.add_member(anew, "alpha", 1, "beta").went_back == []
    following = transitions.promote(record, "alpha", 1, set(), "").record
    following = transitions.take_in(following, "alpha", 1, "beta", asynchronous=True)
    for counts in ("alpha", "beta"):
        with pytest.raises(ChangeRefused, match="a counted copy"):
            transitions.fall_back(following, counts)


def test_a_copy_that_never_counted_has_no_state_to_fall_back_to() -> None:
    record = membership.create("v", "uuid", 1 << 20, NODES, "alpha")
    led = transitions.promote(record, "alpha", 1, set(), "").record
    counted = transitions.take_in(led, "alpha", 1, "beta", asynchronous=False)
    removed = membership.remove_member(counted, "alpha", 1, "beta")
    added = membership.add_member(removed, "alpha", 1, "beta")
    for never in (record, led, added, transitions.promote(added, "alpha", 2, set(), "").record):
        with pytest.raises(ChangeRefused, match="was never complete"):
            transitions.fall_back(never, "beta")
    for left in (
        transitions.take_out(counted, "alpha", 1, "beta"),
        transitions.promote(counted, "alpha", 2, set(), "").record,
    ):
        assert transitions.fall_back(left, "beta").went_back == ["beta"]


def test_how_long_ago_it_had_everything_is_known_of_whoever_counts_no_more() -> None:
    first, second = NOW, later(5).time
    record = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
    record = transitions.promote(record, "alpha", 1, set(), "").record
    record = transitions.take_in(record, "alpha", 1, "beta", asynchronous=True)
    out = transitions.take_out(record, "alpha", 1, "beta", at=first)
    assert out.members["beta"].in_step == first
    assert transitions.take_out(out, "alpha", 1, "beta", at=second) == out, "it lacks more, no less"
    assert membership.started(out, "beta", "one").members["beta"].in_step == first
    back = transitions.take_in(out, "alpha", 1, "beta", asynchronous=True)
    assert back.members["beta"].in_step == ""
    moved = transitions.promote(record, "beta", 2, set(), "4MiB and 5 s", now=later(5)).record
    assert moved.members["alpha"].in_step == second
    assert moved.members["beta"].in_step == ""


def test_a_renewed_copy_counts_no_more_and_the_last_one_is_not_renewed():
    record = _both()
    *others, last = record.in_sync
    for name in others:
        record = membership.renew_member(record, name)
        assert not record.counts(name)
        assert record.primary != name
    assert others
    with pytest.raises(ChangeRefused, match="its only copy with all writes"):
        membership.renew_member(record, last)
