"""The seeds that `make test` plays. They are too few to tell whether a fault has become rare."""

from tests.simulation.simulator.crowd import Figures, play_here
from tests.simulation.volumes.run import run


def test_no_history_breaks_an_invariant():
    figures = Figures()
    for result in play_here(range(20)):
        figures.add(result)
    assert figures.found == [], "replay it: make simulate SEED=..."
    assert figures.faults.total() > 5 * figures.seeds == 100


def test_no_crash_of_a_volume_breaks_a_promise():
    results = [run(seed) for seed in range(50)]
    found = {one.seed: one.violation for one in results if one.violation}
    assert found == {}, "replay it: make crash-replay SEED=..."
    assert sum(one.figures["write"] for one in results) > 30 * len(results)
