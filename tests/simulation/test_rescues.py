"""The old machines return after a rescue (I16)."""

import pytest

from holdfast.failover_decider.core.nodes import leadership
from tests.simulation.simulator.rescues import Return
from tests.simulation.simulator.violation import Violation


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 80), marks=pytest.mark.slow)])
def test_they_start_nothing_and_fence_nothing(seeds):
    assert not any(Return(seed, rescued=True).play() for seed in seeds)


def test_they_start_unattended_after_a_blackout():
    assert all(Return(seed, rescued=False).play() for seed in range(3))


def deaf(monkeypatch):
    monkeypatch.setattr(leadership, "knows_of_no_rescue", lambda *_: True)


def trusts_the_silence_of_a_dead_network(monkeypatch):
    async def voters(_):
        return ["assumed"]

    monkeypatch.setattr(Return, "_voters", voters)


@pytest.mark.slow
@pytest.mark.parametrize("plant", [deaf, trusts_the_silence_of_a_dead_network])
def test_a_planted_bug_is_found(plant, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(Violation, match="I16"):
        test_they_start_nothing_and_fence_nothing(range(200))
