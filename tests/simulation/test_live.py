"""Guests that migrate live: with faults at every step, and with bugs that must be found."""

from collections import Counter
from unittest.mock import patch

import pytest
from msgspec import UNSET

from holdfast.failover_decider.core.moves import live_move, ordering_phase, transitions, writing
from holdfast.failover_decider.core.rules import live
from holdfast.failover_decider.status import summary
from holdfast.recovery.core import arrivals
from holdfast.structs import replace
from tests.simulation.simulator.live.drawn import SEEDS, has_guests
from tests.simulation.simulator.run import run

PLAYED = [seed for seed in SEEDS[:300] if has_guests(seed)]
STEPS = ("preparing", "sending", "copying", "paused", "answer lost", "sent", "arrived", "resumed")


def _seen(seeds):
    results = [run(seed) for seed in seeds]
    assert {one.seed: one.violation for one in results if one.violation} == {}
    return sum((one.seen for one in results), Counter[str]())


def test_guests_migrate_in_a_few_seeds():
    seen = _seen([800_008, 800_232])
    assert seen["guest is resumed"]
    assert seen["migration is called off"]


@pytest.mark.simulation
@pytest.mark.timeout(1800)
def test_a_fault_at_any_step_breaks_no_invariant():
    seen = _seen(PLAYED)
    aimed = [
        f"fault at the {at}: {step}" for at in ("source", "target", "leader") for step in STEPS
    ]
    others = ["long migration", "migration ends in a boot", "volume receive: done"]
    rules = [f"decided: {rule}" for rule in ("failback", "host_failing", "owner_leaves")]
    assert [name for name in (*aimed, *others, *rules) if not seen[name]] == []


def _resumed_because_it_has_arrived(step, view, *args, real=transitions.no_longer_live, **keys):
    intent = view.record.intent
    if intent.live == "sending" and view.group in step.node(intent.target).arrivals and not keys:
        arrived = transitions.changed(view, intent=replace(intent, live="arrived"))
        return replace(view, record=arrived)
    return real(step, view, *args, **keys)


def _stopped_instead(step, view, _reason):
    intent = writing.next_intent(step, view, "migrate", live=UNSET)
    writing.write(step, view, transitions.changed(view, intent=intent))


BUGS = {
    "a guest is resumed because it has arrived": (
        (transitions, "no_longer_live", _resumed_because_it_has_arrived),
        "its disk is newer",
        800_163,
    ),
    "any start keeps an arrival": (
        (arrivals, "is_resumed_by", lambda state, _: bool(state.held_arrival())),
        "stale memory",
        800_013,
    ),
    "no arrival is discarded": (
        (live_move, "discard_stray", lambda *_: None),
        "still holds an arrival",
        800_013,
    ),
    "a failed migration becomes a stop": (
        (ordering_phase, "called_off", _stopped_instead),
        "without a fault",
        800_008,
    ),
    "the reply of a source that shuts down is not awaited": (
        (ordering_phase, "alive", lambda *_: False),
        "without a fault",
        800_232,
    ),
    "a failed failback is repeated at once": (
        (live, "postponed", lambda *_: False),
        "repeats the migration",
        800_164,
    ),
    "an outdated report opens an incident": (
        (summary, "_outdated", lambda *_: False),
        "outage",
        800_004,
    ),
}
"""What is replaced, how the bug shows, and the seed that has shown it."""


@pytest.mark.simulation
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("bug", "found_as", "before"), BUGS.values(), ids=BUGS)
def test_a_planted_bug_is_found(bug, found_as, before):
    with patch.object(*bug):
        assert any(found_as in run(seed).violation for seed in (before, *PLAYED))
