"""What is remembered of verifies, when the next is due, and which results are notified."""

from datetime import datetime, timedelta

import pytest
from msgspec import UNSET

from holdfast.events.storage import VolumeRangeRecovered, VolumeVerified
from holdfast.ids import moment, uuid7
from holdfast.notifier.core.notifications import notable
from holdfast.storage_replication.core import differences, membership
from holdfast.storage_replication.core.differences import known, note, set_repairing, suspects
from holdfast.storage_replication.core.recoveries import REPORT_EVERY, Recoveries
from holdfast.storage_replication.engine.ports import Differences, RangeRecovered
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord


def record(names: str = "abc") -> VolumeRecord:
    made = membership.create_blank("v", uuid7(), 1 << 20, list(names))
    for name in names:
        made = membership.started(made, name, f"copy-{name}")
    return replace(made, primary="a", epoch=1)


def marked(made: VolumeRecord) -> str:
    return "".join(name for name in made.members if known(made, name)[0])


@pytest.mark.parametrize(
    ("ranges", "blamed"),
    [
        ({"b": []}, {}),
        ({"b": [(0, 4), (8, 4)]}, {"b": (2, "a")}),
        ({"b": [(0, 4)], "c": []}, {"b": (1, "a")}),
        ({"b": [(0, 4)], "c": [(0, 4)]}, {"a": (1, "b")}),
        ({"b": [(0, 4)], "c": [(4, 4)]}, {"b": (1, "a"), "c": (1, "a")}),
        ({"b": [(0, 8)], "c": [(4, 4)]}, {"a": (1, "b"), "b": (1, "a")}),
        ({"b": [], "c": [(0, 4)], "d": [(0, 4)], "e": [(0, 4)]}, {"a": (1, "c"), "b": (1, "c")}),
    ],
)
def test_the_minority_is_blamed(ranges: dict, blamed: dict) -> None:
    assert suspects("a", {name: Differences(name, one) for name, one in ranges.items()}) == blamed


def test_a_mark_lasts_until_those_two_copies_are_equal_or_one_is_removed() -> None:
    made = note(record(), "abc", {"b": (1, "a")})
    assert marked(note(made, "ac", {})) == "b"
    assert marked(note(made, "ab", {})) == ""
    assert marked(membership.remove_member(replace(made, primary="c"), "c", 1, "a")) == ""


def test_two_copies_do_not_overrule_the_majority() -> None:
    made = note(record(), "abc", {"a": (1, "b")})
    assert marked(note(made, "ab", {"b": (1, "a")})) == "a"
    assert marked(note(made, "abc", {"b": (1, "a")})) == "b"


def test_equal_copies_prove_nothing_after_an_interrupted_repair() -> None:
    made = set_repairing(note(record("ab"), "ab", {"b": (1, "a")}), "a", unfinished=True)
    assert marked(note(made, "ab", {})) == "b"
    assert differences.repairing(set_repairing(made, "b", unfinished=False)) == "a"
    assert marked(note(set_repairing(made, "a", unfinished=False), "ab", {})) == ""


def test_only_a_new_volume_is_verified_monthly_by_default() -> None:
    made = record()
    created = moment(made.uuid)
    assert created is not None

    def due(made: VolumeRecord, days: int, every=UNSET, since: datetime = created) -> bool:
        now = (since + timedelta(days)).isoformat()
        return differences.due(made, differences.period(every), now)

    assert [due(made, 29), due(made, 31), due(made, 31, 0.0)] == [False, True, False]
    earlier = replace(made, verify_monthly=False)
    assert [due(earlier, 31), due(earlier, 1, 3600.0)] == [True, True]
    verified = replace(made, verified_at=(created + timedelta(100)).isoformat())
    assert [due(verified, 129), due(verified, 131)] == [False, True]
    assert due(verified, 1), "a clock that was far ahead does not put it off"


def test_recovered_ranges_are_reported_at_once_and_then_together() -> None:
    recoveries, ranges = Recoveries(), [RangeRecovered("b", at, 1) for at in range(3)]
    recoveries.add(ranges[0])
    assert recoveries.due(5.0) == (ranges[0], 1)
    recoveries.add(ranges[1])
    recoveries.add(ranges[2])
    assert recoveries.due(6.0) is None
    assert recoveries.due(5.0 + REPORT_EVERY) == (ranges[2], 2)
    assert recoveries.due(5.0 + 3 * REPORT_EVERY) is None


def test_damage_is_notified_and_a_clean_verify_is_not() -> None:
    clean = VolumeVerified(volume="v", node="a", epoch=1, member="b", differences=0, ranges=[])
    assert not notable(clean, None)
    assert notable(replace(clean, differences=1), None)
    recovered = VolumeRangeRecovered(volume="v", node="a", epoch=1, member="b", offset=0, length=1)
    assert notable(recovered, None)
