"""A copy whose flushes take much longer than those of another."""

from collections.abc import Callable

import pytest

from holdfast.events import Draft
from holdfast.storage_replication.core.slow_copies import SlowCopies
from holdfast.storage_replication.shell.reports import Reports
from tests.support.volume_world import quiet

Flush = Callable[[int], float]
"""The seconds that a copy's flush takes in a given second; 0: there is none."""


def slow_at(a: Flush, b: Flush) -> dict[int, list[str]]:
    """The slow copies in each of 200 seconds that has any."""
    copies, found = SlowCopies(), {}
    totals = {"a": (0, 0.0), "b": (0, 0.0)}
    for second in range(200):
        took = {"a": a(second), "b": b(second)}
        totals = {n: (count + bool(took[n]), all_ + took[n]) for n, (count, all_) in totals.items()}
        if slow := copies.take(totals, float(second), interval=2.0):
            found[second] = list(slow)
    return found


def test_a_copy_is_slow_after_a_minute_until_a_minute_after_it_was() -> None:
    found = slow_at(lambda second: 0.3 if second <= 100 else 0.002, lambda _: 0.002)
    assert found == {second: ["a"] for second in range(60, 160)}


@pytest.mark.parametrize(
    ("a", "b"),
    [
        (lambda _: 0.09, lambda _: 0.001),
        (lambda _: 0.9, lambda _: 0.1),
        (lambda second: 0.5 if second % 60 < 40 else 0.001, lambda _: 0.001),
        (lambda second: 2.0 * (second in (5, 59)), lambda second: 0.001 * (second in (5, 59))),
    ],
    ids=["under the floor", "both are slow", "in bursts", "two flushes"],
)
def test_nothing_else_is_slow(a: Flush, b: Flush) -> None:
    assert slow_at(a, b) == {}


def test_the_signal_is_about_the_member_and_ends() -> None:
    drafts: list[Draft] = []
    reports = Reports("a", drafts.append, lambda: None)
    reports.slow_copies("v", 1, {"b": "slow"})
    assert [(one.probe, one.node, one.state) for one in reports.failing] == [
        ("slow-copy-b", "b", "degraded")
    ]
    reports.slow_copies("v", 1, {})
    assert (reports.failing, len(drafts)) == ((), 2)


def test_a_primary_times_a_flush_on_each_copy() -> None:
    world, primary = quiet()
    times = [primary.stream.flush_times, *(one.flush_times for one in primary.counted.waited)]
    before = [(one.count, one.seconds) for one in times]
    primary.stream.barrier()
    world.loop.run(world.loop.now + 1.0)
    assert len(times) == 2
    for one, (count, seconds) in zip(times, before, strict=True):
        assert one.count > count
        assert 0 < one.seconds - seconds < 1
