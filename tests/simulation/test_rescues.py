"""The old machines return after a rescue (I16)."""

import pytest

from holdfast.failover_decider.core.nodes import leadership
from tests.simulation.simulator.rescues import Return
from tests.simulation.simulator.violation import Violation


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.slow)])
def test_they_start_nothing_and_fence_nothing(seeds):
    assert not any(Return(seed, rescued=True).play() for seed in seeds)


def test_they_start_unattended_after_a_blackout():
    assert all(Return(seed, rescued=False).play() for seed in range(3))


@pytest.mark.slow
def test_a_decider_that_leads_without_asking_is_found(monkeypatch):
    monkeypatch.setattr(leadership, "knows_of_no_rescue", lambda *_: True)
    with pytest.raises(Violation, match="I16"):
        test_they_start_nothing_and_fence_nothing(range(8))
