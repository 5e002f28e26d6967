"""Every bug that somebody could make is found by the simulator."""

from collections.abc import Callable

import pytest

from tests.simulation import (
    planted,
    planted_clones,
    planted_copies,
    planted_events,
    planted_notifier,
    planted_policies,
    planted_programs,
    planted_reboots,
    planted_work,
)
from tests.simulation.histories import SEEDS
from tests.simulation.simulator import faults
from tests.simulation.simulator.notifying.scene import notified
from tests.simulation.simulator.people.clones import has_clones
from tests.simulation.simulator.people.network import has_work
from tests.simulation.simulator.people.programs import has_programs
from tests.simulation.simulator.people.reboots import has_reboots
from tests.simulation.simulator.run import run
from tests.simulation.simulator.storage.drawn import has_volumes


def any_seed(_seed: int) -> bool:
    """Every seed will do."""
    return True


SHOWS_IN: list[tuple[list[planted.Bug], Callable[[int], bool]]] = [
    (planted.BUGS, any_seed),
    (planted_policies.BUGS, any_seed),
    (planted_events.BUGS, any_seed),
    (planted_copies.BUGS, has_volumes),
    (planted_notifier.BUGS, notified),
    (planted_programs.BUGS, has_programs),
    (planted_clones.BUGS, has_clones),
    (planted_reboots.BUGS, has_reboots),
    (planted_work.BUGS, has_work),
]
"""The other seeds have nothing in which it could show."""
BUGS = {bug: of for bugs, of in SHOWS_IN for bug in bugs}
FOUND_AT = (
    planted.FOUND_AT
    | planted_policies.FOUND_AT
    | planted_copies.FOUND_AT
    | planted_programs.FOUND_AT
    | planted_clones.FOUND_AT
    | planted_reboots.FOUND_AT
    | planted_work.FOUND_AT
)
LAGGING_LEADERS = {
    "watch lags": 8,
    "decider killed": 8,
    "switchover in trouble": 5,
    "trouble at an order": 4,
    "partition": 3,
    "pause": 3,
    "operator asks": 3,
}
"""The weights of faults under which a new leader is often shown an old record."""


def lag_the_leaders(monkeypatch):
    """Draw those faults only. Thousands of ordinary seeds have no such history that does harm."""
    real = faults.Faults.plan

    def plan(self):
        self._weights = [LAGGING_LEADERS.get(kind, 0) for kind in self.kinds]
        real(self)

    monkeypatch.setattr(faults.Faults, "plan", plan)
    monkeypatch.setattr(faults, "WATCHES_LAG", (10.0, 25.0))


@pytest.mark.simulation
@pytest.mark.timeout(900)
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.__name__)
def test_a_planted_bug_is_found(bug: planted.Bug, monkeypatch: pytest.MonkeyPatch) -> None:
    """The seeds at which it was found before come first, because a search takes its time."""
    if bug is planted.predecessors_order_repeated_unseen:
        lag_the_leaders(monkeypatch)
    before = FOUND_AT.get(bug.__name__, ())
    seeds = filter(BUGS[bug], range(SEEDS))
    with bug():
        found = next((s for s in (*before, *seeds) if run(s).violation), None)
    assert found is not None, f"{SEEDS} seeds do not notice: {bug.__doc__}"
    assert run(found).violation == "", f"seed {found} fails without the bug, too"
