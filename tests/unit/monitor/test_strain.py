"""Whose fault it is that a resource waits, and for how long that finding stands."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast import clock
from holdfast.events.fields import Health, Layer
from holdfast.ids import uuid7
from holdfast.monitor.core import signals, strain
from holdfast.monitor.core.neighbours import MEBIBYTE, Usage, User, busiest, used_before
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.core.strain import Findings, Limits, Reading, Task, judge
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.probes.strain import StrainProbe
from holdfast.structs import replace

ONE_CPU = frozenset({0})
PARTS = ["/", "-", "7", ".scope", ".libvirt-qemu", "machine-", "qemu-", r"\x2d", "\n", "\u00e9"]
NAMES = st.lists(st.sampled_from(PARTS)).map("".join)


def verdict(stalls=None, tasks=(), limits=None, state="S"):
    """Of one second in which the counters rose from zero to these."""
    stalls = {("own", *key.split()): value for key, value in (stalls or {}).items()}
    limits = limits or {}
    before = Reading(
        at=0.0,
        stalls=dict.fromkeys(stalls, 0.0),
        tasks={number: Task(0.0, 0.0, state) for number in range(len(tasks))},
        limits={name: Limits(one.own) for name, one in limits.items()},
    )
    threads = dict(enumerate(tasks))
    found = judge(
        before, Reading(at=1.0, stalls=stalls, tasks=threads, limits=limits, cpus=ONE_CPU)
    )
    return found and (found.scarce, found.fault)


@pytest.mark.parametrize(
    ("some", "full", "throttled", "expected"),
    [
        (0.06, 0.06, 0.0, None),
        (0.97, 0.04, 0.0, ("cpu", "own")),
        (0.52, 0.52, 0.0, ("cpu", "others")),
        (0.83, 0.83, 0.79, ("cpu", "limit")),
    ],
)
def test_pressure_tells_the_three_troubles_apart(some, full, throttled, expected) -> None:
    limits = {"own": Limits(True, throttled)}
    assert verdict({"cpu some": some, "cpu full": full}, limits=limits) == expected


def test_without_pressure_the_threads_tell() -> None:
    assert verdict(tasks=[Task(0.1, 0.9, "R")]) == ("cpu", "others")
    assert verdict(tasks=[Task(0.25, 0.75, "R")] * 4) == ("cpu", "own")
    assert verdict(tasks=[Task(0.0, 0.0, "R")], state="R") == ("cpu", "others")


@pytest.mark.parametrize(
    ("ran", "sleeps", "expected"),
    [(0.004, 7, ("cpu", "others")), (0.004, 8, None), (0.004, None, None), (0.5, 7, None)],
)
def test_a_wait_that_has_not_ended_counts_if_the_thread_never_slept(ran, sleeps, expected) -> None:
    before = Reading(at=0.0, tasks={1: Task(0.0, 0.0, "R", sleeps and 7)})
    found = judge(before, Reading(at=1.0, tasks={1: Task(ran, 0.1, "R", sleeps)}, cpus=ONE_CPU))
    assert (found and (found.scarce, found.fault)) == expected


def test_what_is_stopped_or_only_wakes_now_and_then_has_no_excuse() -> None:
    parent = {"slice": Limits(False, throttled=0.9, reclaims=5)}
    assert verdict(tasks=[Task(0.0, 0.0, "T")], limits=parent) is None
    assert verdict(tasks=[Task(0.001, 0.05, "S")] * 100) is None


def test_the_limit_of_a_parent_counts_if_the_resource_waits() -> None:
    parent = {"slice": Limits(False, throttled=0.9)}
    assert verdict(tasks=[Task(0.1, 0.9, "R")], limits=parent) == ("cpu", "limit")


def test_memory_explains_the_io_that_it_causes() -> None:
    stalls = {"memory some": 0.7, "io full": 0.7}
    assert verdict(stalls) == ("memory", "others")
    assert verdict(stalls, limits={"own": Limits(True, reclaims=3)}) == ("memory", "limit")
    assert verdict({"io full": 0.7}, limits={"own": Limits(True, reclaims=3)}) == ("io", "others")


def test_a_finding_outlasts_the_check_that_it_explains_however_rarely_that_runs() -> None:
    findings = Findings()
    findings.confirm("neighbour-cpu", 0.0)
    findings.timed_out("http-1", explained=True, next_by=600.0)
    assert findings.close(500.0) == []
    findings.answered("http-1")
    assert findings.close(strain.LINGER - 1) == []
    assert findings.close(500.0) == ["neighbour-cpu"]


def test_a_finding_ends_if_checks_time_out_although_the_resource_no_longer_waits() -> None:
    findings = Findings()
    findings.confirm("neighbour-cpu", 0.0)
    findings.timed_out("http-1", explained=False, next_by=100.0)
    assert findings.close(strain.BACKLOG) == []
    findings.timed_out("http-1", explained=False, next_by=100.0)
    assert findings.close(strain.BACKLOG - 1) == []
    assert findings.close(strain.BACKLOG) == ["neighbour-cpu"]


@pytest.mark.parametrize(
    ("where", "name"),
    [
        ({}, "worker"),
        ({"cgroup": "/"}, "worker"),
        ({"cgroup": "/system.slice/backup.service/part"}, "system.slice/backup.service"),
        ({"cgroup": r"/machine.slice/machine-qemu\x2d7\x2dbig\x2dvm.scope/libvirt"}, "big-vm"),
        ({"cgroup": "/machine/qemu-7-big-vm.libvirt-qemu/emulator"}, "big-vm"),
        ({"cgroup": "/holdfast-0123/shop:db", "resource": "shop/db"}, "shop/db"),
    ],
)
def test_a_neighbour_is_all_its_processes_together(where, name) -> None:
    users = [User(program="editor", amount=0.3), *[User(program="worker", amount=0.1, **where)] * 6]
    found = busiest(users, "cpu")
    assert found is not None
    assert (found.name, "worker" in found.text, "60%" in found.text) == (name, True, True)


def test_nobody_is_blamed_for_little() -> None:
    assert busiest([User(program="cron", amount=MEBIBYTE)], "memory") is None


@given(st.lists(st.builds(User, program=NAMES, amount=st.floats(0, 1e15), cgroup=NAMES)))
def test_any_names_are_accepted(users) -> None:
    busiest(users, "io")


def test_a_change_between_slow_and_outright_is_a_new_signal_of_the_same_incident() -> None:
    subject = Subject(entity="resource/g/r", node="a", layer=Layer.APPLICATION, probe="http-1")
    state, shown = signals.State(observer="a"), []
    for slow in (True, True, False, True, False, False):
        seen = replace(subject.seen(Health.FAILED, "no answer", failures=2), slow=slow)
        state, _ = signals.observe(state, seen, 0.0, uuid7)
        shown += signals.pulse_signals(state)
    assert [one.slow for one in shown] == [True, True, True, True, False]
    assert (len({one.event for one in shown}), len({one.incident for one in shown})) == (2, 1)


def test_a_parent_is_not_blamed_for_what_its_ended_children_used_earlier():
    before = {
        10: Usage("make", 1, 1.0),
        11: Usage("sh", 10, 2.0),
        12: Usage("cc", 11, 40.0),
        13: Usage("cc", 10, 7.0),
    }
    assert used_before(before, {1, 10, 13}) == {10: 43.0, 13: 7.0}


@pytest.mark.parametrize(("in_a_row", "closed"), [(1, ["own-load"]), (strain.NEAR_IN_A_ROW, [])])
async def test_a_finding_is_kept_open_only_by_what_would_open_it(monkeypatch, in_a_row, closed):
    now = 0.0
    monkeypatch.setattr(clock, "monotonic", lambda: now)
    monkeypatch.setattr(strain, "judge", lambda *_: strain.Strain("cpu", 0.9, "own"))
    probe = StrainProbe(host_subject("alpha", "own-load"), "web/server", {})
    assert await probe.end("http-1", Reading(at=now - 1), timed_out=True)
    now = strain.LINGER - 1
    probe.prompt("http-1")
    for _ in range(in_a_row):
        await probe.end("http-1", Reading(at=now - 1), timed_out=False)
    assert probe.findings.close(strain.LINGER) == closed
