"""The order of a rolling restart, and when it puts groups at risk."""

import pytest

from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.preflight import Restart, in_turn, obstacles, risk
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.wire import MarkStatus
from holdfast.wire.pulses import WatchdogReport
from tests.unit.console.test_commands import NODE, REPLY
from tests.unit.console.test_revocation import TEXT

CLUSTER = parsed(TEXT)
ARMED = replace(REPLY, nodes=[replace(NODE, watchdog=WatchdogReport(armed=True, timeout=10))])


def restart(place="alpha", services=("failover_decider", "recovery"), **known):
    return Restart(place=place, services=list(services), **known)


def order(*restarts):
    return [one.place for one in in_turn(list(restarts), CLUSTER, REPLY)]


def test_witnesses_come_first_and_busy_hosts_last_unless_a_vote_changes():
    alpha, beta, witness = map(restart, ("alpha", "beta", "witness"))
    assert order(alpha, beta, witness) == ["witness", "beta", "alpha"]
    gains, loses = restart("alpha", votes_gained=1), restart("witness", votes_gained=-1)
    assert order(loses, beta, gains) == ["alpha", "beta", "witness"]


@pytest.mark.parametrize(
    ("planned", "status", "why"),
    [
        (restart(), REPLY, ""),
        (restart(watchdog=True), REPLY, "its watchdog"),
        (restart(), ARMED, "its watchdog"),
        (restart(services=["monitor", "storage_replication"]), ARMED, ""),
        (restart(services=["storage_replication"], keeps_children=False), REPLY, "a restart of"),
        (restart(services=["monitor"], keeps_children=False), REPLY, ""),
        (restart("beta", watchdog=True, keeps_children=False), REPLY, ""),
    ],
)
def test_only_groups_at_risk_need_the_permission_to_move(planned, status, why):
    found = risk(planned, status)
    assert found.startswith(why)
    assert bool(found) is bool(why)
    cures = [one.cure for one in obstacles([planned], status, may_move=False)]
    assert ["--move-if-needed" in one for one in cures] == [True] * bool(why)
    assert not list(obstacles([planned], status, may_move=True))


def test_a_maintenance_stops_the_restarts_that_would_end_it():
    about = {"scope": Scope.NODE, "name": "beta", "reason": "fans", "operator": "", "incident": ""}
    status = replace(REPLY, marks=[MarkStatus(kind="maintenance", left=60, **about)])
    assert [one.key for one in obstacles([restart()], status, may_move=True)] == ["beta"]
    assert not list(obstacles([restart()], status, ["beta"], may_move=True))
    unannounced = restart(services=["monitor"], affects_leases=False)
    assert not list(obstacles([unannounced], status, may_move=True))
