"""Skipping the groups at rest changes no decision. The scenarios check that for every rule."""

import pytest

from tests.simulation.simulator import failing_layers
from tests.simulation.simulator.run import run
from tests.support.rest import resting

__all__ = ["resting"]
pytestmark = pytest.mark.simulation


def test_no_rule_has_a_verdict_on_a_group_at_rest(resting):
    for seed in [*range(2), *failing_layers.SEEDS[:2]]:
        assert not run(seed).violation
    assert resting
