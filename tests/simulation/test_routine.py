"""Rules that wait for the next tick after a routine or deferred input keep the invariants."""

import pytest

from tests.simulation.simulator.decider import ROUTINE_SEEDS
from tests.simulation.simulator.run import run

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(900)]


def test_routine_heartbeats_break_no_invariant() -> None:
    results = [run(seed) for seed in ROUTINE_SEEDS[:200]]
    assert {one.seed: one.violation for one in results if one.violation} == {}
    assert all(one.seen["routine heartbeat"] > 100 for one in results)
    assert all(one.seen["deferred input"] > 100 for one in results[1::2])
