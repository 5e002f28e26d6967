"""Restarts, stops and upgrades by others are excused, and only for a bounded time."""

import math

import pytest

from holdfast.events.fields import Health, Layer
from holdfast.kinds.base import Pause, PausedBy
from holdfast.kinds.systemd.course import Course, Ending
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.core.pauses import LONGEST, Pauses, Reach

OK, DEGRADED, FAILED = Health.OK, Health.DEGRADED, Health.FAILED
START_TIMEOUT = 60.0
ORDER = ["resource/wiki/files", "resource/wiki/db", "resource/wiki/web"]


class Wiki:
    """`states` is what the monitor's core has heard last of each probe."""

    def __init__(self):
        self.now, self.packages, self.states = 1.0, False, {}
        self.pauses = Pauses(
            lambda entity: Reach(START_TIMEOUT, ORDER[ORDER.index(entity) :], ORDER),
            lambda: self.packages,
        )
        for probe in ("db/systemd", "db/tcp-0", "web/systemd", "web/http-0", "files/filesystem"):
            self.sees(probe, OK)

    def sees(self, probe, state, reason="as seen"):
        resource, name = probe.split("/")
        subject = Subject(
            entity=f"resource/wiki/{resource}", node="alpha", layer=Layer.APPLICATION, probe=name
        )
        self.now += 0.01
        self.hears(self.pauses.take(subject.seen(state, reason), self.now))

    def pause(self, resource, by, lasts=100.0, otherwise=FAILED):
        self.sees(f"{resource}/systemd", DEGRADED, Pause("why", by, lasts, otherwise))

    def waits(self, seconds):
        self.now += seconds
        self.hears(self.pauses.due(self.now))

    def hears(self, observations):
        for seen in observations:
            assert type(seen.reason) is str
            self.states[f"{seen.subject.entity.split('/')[2]}/{seen.subject.probe}"] = seen.state

    def all_pass(self):
        for probe in ("db/systemd", "web/systemd", "db/tcp-0", "web/http-0"):
            self.sees(probe, OK)

    @property
    def bad(self):
        return {probe: state for probe, state in self.states.items() if state is not OK}


@pytest.fixture
def wiki():
    return Wiki()


def test_each_restart_has_the_time_of_a_start(wiki):
    for _ in range(5):
        wiki.pause("db", PausedBy.ORDER)
        wiki.sees("db/systemd", OK)
        wiki.sees("db/tcp-0", FAILED)
        wiki.sees("web/http-0", FAILED)
        wiki.waits(START_TIMEOUT - 1)
        assert wiki.bad == {"db/paused": DEGRADED}
    wiki.all_pass()
    assert wiki.bad == {}
    wiki.sees("db/tcp-0", FAILED)
    assert wiki.bad == {"db/tcp-0": FAILED}


def test_a_start_that_is_overdue_has_failed(wiki):
    wiki.sees("db/systemd", OK, Pause("why", PausedBy.ORDER, 0.0, OK))
    wiki.sees("db/tcp-0", FAILED)
    assert wiki.bad == {"db/paused": DEGRADED}
    wiki.waits(START_TIMEOUT)
    assert wiki.bad == {"db/tcp-0": FAILED}


def test_endless_restarts_do_not_hide_a_service_that_never_answers(wiki):
    for _ in range(int(LONGEST / 10) + 1):
        wiki.pause("db", PausedBy.ORDER, otherwise=DEGRADED)
        wiki.sees("db/systemd", OK)
        wiki.sees("db/tcp-0", FAILED)
        wiki.waits(10)
    assert wiki.bad == {"db/tcp-0": FAILED}


def test_a_second_end_before_the_checks_pass_is_not_excused(wiki):
    for expected in ({"db/paused": DEGRADED}, {"db/tcp-0": FAILED}, {"db/tcp-0": FAILED}):
        wiki.sees("db/systemd", OK, Pause("why", PausedBy.ITSELF, 0.0, OK))
        wiki.sees("db/tcp-0", FAILED)
        assert wiki.bad == expected


def test_a_unit_that_recycles_itself_excuses_nothing_before_it(wiki):
    wiki.pause("web", PausedBy.ITSELF)
    wiki.sees("db/tcp-0", FAILED)
    assert wiki.bad == {"web/paused": DEGRADED, "db/tcp-0": FAILED}


def test_a_restart_does_not_excuse_the_storage(wiki):
    wiki.pause("db", PausedBy.ORDER)
    wiki.sees("files/filesystem", FAILED)
    assert wiki.bad["files/filesystem"] is FAILED


def test_a_restart_that_fails_counts_at_once(wiki):
    wiki.pause("db", PausedBy.ORDER)
    wiki.sees("db/systemd", FAILED)
    assert wiki.bad == {"db/systemd": FAILED}


def test_a_stop_holds_for_good_and_ends_when_the_checks_pass(wiki):
    wiki.pause("db", PausedBy.ORDER)
    wiki.pause("db", PausedBy.HOLD, math.inf)
    for probe in ("db/tcp-0", "web/systemd", "files/filesystem"):
        wiki.sees(probe, FAILED)
    wiki.waits(10 * LONGEST)
    wiki.sees("files/filesystem", OK)
    wiki.pause("db", PausedBy.ORDER)
    wiki.sees("db/systemd", OK)
    wiki.waits(START_TIMEOUT / 2)
    assert wiki.bad == {"db/left-down": DEGRADED}
    assert "resource/wiki/web" in wiki.pauses.take_stale()
    wiki.all_pass()
    assert wiki.bad == {}


@pytest.mark.parametrize("ends", [True, False])
def test_a_failure_waits_for_the_package_manager_and_is_shown(wiki, ends):
    wiki.packages = True
    wiki.sees("web/systemd", FAILED)
    wiki.waits(LONGEST - 1)
    assert wiki.bad == {"web/left-down": DEGRADED}
    wiki.packages = not ends
    wiki.waits(0.1 if ends else 2)
    assert wiki.bad == {"web/systemd": FAILED}


def test_a_package_that_leaves_its_unit_stopped_is_overdue_in_the_end(wiki):
    wiki.pause("db", PausedBy.PACKAGES, math.inf)
    wiki.waits(LONGEST + 1)
    assert wiki.bad == {"db/systemd": FAILED}


def test_a_stop_that_a_new_watcher_finds_holds_unless_it_was_seen_to_be_none(wiki):
    wiki.pause("web", PausedBy.UNSEEN, math.inf)
    assert wiki.bad == {"web/systemd": FAILED}
    wiki.all_pass()
    wiki.pauses.forget("resource/wiki/db", wiki.now)
    for _ in range(2):
        wiki.pause("db", PausedBy.UNSEEN, math.inf)
        assert wiki.bad == {"db/left-down": DEGRADED}


def test_a_check_that_was_removed_is_not_awaited(wiki):
    wiki.sees("db/tcp-1", OK)
    wiki.pauses.forget_checks("resource/wiki/db")
    wiki.pause("db", PausedBy.ORDER)
    wiki.all_pass()
    assert wiki.bad == {}


def test_a_pause_ends_with_its_resource(wiki):
    wiki.pause("db", PausedBy.HOLD, math.inf)
    wiki.hears(wiki.pauses.forget("resource/wiki/db", wiki.now))
    assert wiki.bad == {}


@pytest.mark.parametrize(
    ("signals", "ending", "crashes"),
    [
        ("active+ deactivating+ inactive", Ending.ORDERED, 0),
        ("active+ deactivating+ exit-code deactivating+ failed", Ending.ORDERED, 0),
        ("active+ deactivating+ activating+ exit-code failed", Ending.CRASHED, 1),
        ("deactivating inactive", Ending.ITSELF, 0),
        ("timeout deactivating activating success active", Ending.ITSELF, 0),
        ("signal deactivating activating success active", Ending.CRASHED, 1),
        ("active+ reloading+ active signal failed", Ending.CRASHED, 1),
        ("active+ reloading+ signal deactivating+ failed", Ending.CRASHED, 1),
        ("signal auto-restart auto-restart+ inactive", Ending.ORDERED, 1),
        ("signal auto-restart auto-restart+ inactive+ activating+", Ending.CRASHED, 1),
        ("signal activating success active active+ inactive", Ending.ORDERED, 1),
    ],
)
def test_systemd_s_signals_tell_why_a_unit_has_ended(signals, ending, crashes):
    """A word is a `Result`, or an `ActiveState`, with + while the unit has a job."""
    course = Course()
    for word in signals.split():
        if word in ("success", "exit-code", "timeout", "signal"):
            course.hear({"Result": word})
        else:
            sub, job = word.rstrip("+"), (int("+" in word), "/")
            state = "activating" if sub == "auto-restart" else sub
            course.hear({"ActiveState": state, "SubState": sub, "Job": job})
    assert (course.ending, course.take_crashes()) == (ending, crashes)


def test_server_errors_wait_for_a_restart_by_others_and_leave_the_next_one_excused(wiki):
    for _ in range(2):
        wiki.pause("web", PausedBy.ORDER)
        wiki.sees("web/http-0", FAILED)
        wiki.sees("web/server-errors-0", DEGRADED)
        assert wiki.bad == {"web/paused": DEGRADED}
        wiki.all_pass()
        assert wiki.bad == {"web/server-errors-0": DEGRADED}
        wiki.sees("web/server-errors-0", OK)
