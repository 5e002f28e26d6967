"""How long a failed migration keeps automatic moves from the next one."""

import pytest

from holdfast.failover_decider.core.rules.live import recent_failure
from holdfast.failover_decider.core.state import GroupView
from holdfast.ownership import MigrationEnd, OwnershipRecord, Phase


@pytest.mark.parametrize(("failures", "minutes"), [(1, 10), (2, 20), (5, 160), (5000, 24 * 60)])
def test_the_wait_doubles_up_to_a_day(failures, minutes):
    last = MigrationEnd(incident="", called_off="too slow", failures=failures)
    record = OwnershipRecord(group="web", owner="alpha", phase=Phase.ACTIVE, last_migration=last)
    view = GroupView("web", record, phase_since=100.0)
    assert recent_failure(view, 99.0 + 60 * minutes) == "too slow"
    assert recent_failure(view, 100.0 + 60 * minutes) == ""
