"""Precautionary moves keep the invariants and come one at a time, whatever else goes wrong."""

from collections import Counter
from unittest.mock import patch

import pytest

from holdfast.failover_decider.core.moves import diagnosing
from holdfast.failover_decider.core.rules import precautions
from tests.simulation.simulator.failing_layers import SEEDS
from tests.simulation.simulator.run import run

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(900)]
PLAYED = SEEDS[:200]


def test_failing_layers_break_no_invariant() -> None:
    results = [run(seed) for seed in PLAYED]
    assert {one.seed: one.violation for one in results if one.violation} == {}
    seen = sum((one.seen for one in results), Counter[str]())
    assert seen["decided: host_failing"] >= 20
    assert seen["diagnosed: every_host"] >= 10


@pytest.mark.parametrize(
    ("module", "name", "bug", "found_as"),
    [
        (precautions, "_another_goes_first", lambda *_: False, "as a precaution at once"),
        (diagnosing, "diagnosed", lambda _step, _view, verdict: verdict, "follows no diagnosis"),
    ],
)
def test_a_planted_bug_is_found(module, name, bug, found_as) -> None:
    with patch.object(module, name, bug):
        assert any(found_as in run(seed).violation for seed in PLAYED)
