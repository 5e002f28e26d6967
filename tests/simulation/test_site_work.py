"""The groups run on a distant host while the main site is switched off."""

import pytest

from holdfast.failover_decider.core import overrides
from tests.simulation.simulator.site_work import SiteWork
from tests.simulation.simulator.violation import Violation


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 40), marks=pytest.mark.slow)])
def test_the_main_site_boots_in_any_order_and_starts_nothing(seeds):
    for seed in seeds:
        SiteWork(seed).play()


def test_a_long_lease_at_the_main_site_is_found(monkeypatch):
    announced = overrides._announced_work
    monkeypatch.setattr(overrides, "_announced_work", lambda step, _node="": announced(step))
    with pytest.raises(Violation, match="every host has a lease"):
        SiteWork(0).play()
