"""An outage is the time without service, also when the next failure follows within seconds."""

from holdfast.events.incidents import IncidentResolved
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.summary import GroupSummary
from holdfast.ids import uuid7

UP = GroupSummary("web", "active", "alpha", 1)
STEADY = GroupSummary("web", "active", "alpha", 1, steady=True)
FAILED = GroupSummary("web", "failed", "alpha", 1, unwanted=True)


def outages(timeline):
    last, lasted = {}, []
    for second, summary in timeline.items():
        known = last.get("group/web"), last.get("incident/web")
        for one in publications(summary, *known, f"2026-01-01T00:00:{second:02}Z", uuid7()):
            last[one.keep] = one.data
            lasted += [one.data.lasted] if isinstance(one.data, IncidentResolved) else []
    return lasted


def test_repeated_failures_are_one_incident_without_the_service_between_them():
    assert outages({0: UP, 1: FAILED, 2: UP, 5: FAILED, 7: UP, 9: FAILED, 10: UP, 20: STEADY}) == [
        4
    ]


def test_a_host_that_is_lost_soon_after_a_restart_is_another_incident():
    silent = GroupSummary("web", "unknown", "alpha", 1)
    fencing = GroupSummary("web", "fencing", "alpha", 1, unwanted=True)
    assert outages({0: UP, 1: FAILED, 2: UP, 4: silent, 5: fencing, 7: UP, 20: STEADY}) == [1, 3]


def test_a_stop_soon_after_a_restart_adds_nothing():
    stopping, stopped = (GroupSummary("web", one, None, 1) for one in ("stopping", "stopped"))
    assert outages({0: UP, 1: FAILED, 2: UP, 4: stopping, 9: stopped}) == [1]
