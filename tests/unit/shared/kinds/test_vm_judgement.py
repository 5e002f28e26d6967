"""What looks at a domain mean, and that no answer of a guest makes a reader raise."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.kinds.vm import answers, judgement
from holdfast.kinds.vm.answers import Agent, Counters, FileSystem
from holdfast.kinds.vm.judgement import Check, History, Look, Thread
from holdfast.kinds.vm.states import State

RUNNING = State("running", "booted")
BOOT_WITHIN = 120.0
FAILING, PASSING = "failing", "passing"
MAIN = Thread("qemu", "S", "do_sys_poll")
LOCKED = Thread("qemu", "S", "futex_wait_queue")
HUNG = {"guest-hang": "failed", "guest-agent": "degraded", "vm": "failed"}
ONLY_SILENT = {"guest-agent": "degraded"}
FROZEN_QEMU = {"qemu": "failed", "vm": "failed"}


def series(seconds=20, *, first=Agent.ANSWERS, event=None, checks=None, **changes):
    """One look at -10 s, the event, and then a look each 10 s at a guest that seems to hang."""
    history = judgement.after_look(History(), Look(at=-10, state=RUNNING, agent=first))
    if event:
        history = judgement.after_event(history, *event, -5)
    writes, sends = changes.pop("writes", 0), changes.pop("sends", 0)
    runs, queued = changes.pop("runs", 1.0), changes.pop("queued", 0.0)
    for at in range(0, seconds + 1, 10):
        processor = Thread("CPU 0/KVM", "R", "", 1 + runs * at, queued * at)
        look = Look(
            at=at,
            state=RUNNING,
            agent=Agent.SILENT,
            counters=Counters(writes * at, sends * at),
            threads=[MAIN, processor],
            threads_at=at,
        )
        look = replace(look, **changes)
        history = judgement.after_look(history, look)
    known = {FAILING: Check(-10, 0), PASSING: Check(seconds)}
    return history, look, [known[one] for one in checks or ()]


def state(text):
    return {"state": State.parse(text), "agent": Agent.UNASKED, "counters": None}


def occupied(*threads):
    return {"first": Agent.ABSENT, "occupied": True, "counters": None, "threads": threads}


PANIC, REBOOT = ("lifecycle", "Crashed Panicked"), ("reboot", "")
CRASHED = {"guest-crash": "failed", "vm": "failed"}
STOPPED = {"agent": Agent.UNASKED, "counters": None, "threads": [Thread("qemu", "T")]}
CASES = {
    "sound": ({"agent": Agent.ANSWERS}, {}),
    "hangs": ({"checks": [FAILING], "runs": 0.01}, HUNG),
    "two pings missed": ({"checks": [FAILING], "seconds": 10}, {}),
    "its I/O goes on": ({"checks": [FAILING], "writes": 1}, ONLY_SILENT),
    "a check passes": ({"checks": [FAILING, PASSING]}, ONLY_SILENT),
    "its storage hangs": ({"checks": [FAILING], "in_flight": True}, ONLY_SILENT),
    "its host's disk hangs": (
        {"checks": [FAILING], "threads": [MAIN, Thread("worker", "D")]},
        ONLY_SILENT,
    ),
    "it is starved": ({"checks": [FAILING], "runs": 0.001, "queued": 0.99}, ONLY_SILENT),
    "QEMU tells no counters": ({"checks": [FAILING], "counters": None}, ONLY_SILENT),
    "frozen for a backup": ({"checks": [FAILING], "first": Agent.FROZEN}, ONLY_SILENT),
    "another client has the agent": ({"checks": [FAILING], "agent": Agent.BUSY}, {}),
    "its agent can never be asked": (
        {"agent": Agent.BUSY, "seconds": 600},
        {"guest-agent": "unknown"},
    ),
    "it boots": ({"checks": [FAILING], "event": REBOOT}, {}),
    "its agent never answered": ({"checks": [FAILING], "first": Agent.CLOSED}, {}),
    "it shuts down": ({"checks": [FAILING], "agent": Agent.CLOSED, "seconds": 50}, {}),
    "it hangs in its shutdown": (
        {"checks": [FAILING], "agent": Agent.CLOSED, "seconds": 120},
        HUNG,
    ),
    "no checks, spins": ({}, HUNG),
    "no checks, spins on a busy host": ({"runs": 0.1, "queued": 0.9}, HUNG),
    "no checks, halted": ({"runs": 0.0}, HUNG),
    "no checks, idle": ({"runs": 0.0001}, ONLY_SILENT),
    "no checks, sends": ({"sends": 1}, ONLY_SILENT),
    "no checks, processors unseen": ({"threads": [MAIN]}, ONLY_SILENT),
    "no checks, agent stopped": ({"agent": Agent.CLOSED, "seconds": 600}, ONLY_SILENT),
    "paused": ({"checks": [FAILING], **state("paused (user)")}, {"vm": "degraded"}),
    "disk error": (state("paused (I/O error)"), {"vm-disk": "failed", "vm": "failed"}),
    "storage full": (
        {**state("paused (I/O error)"), "disk_full": True},
        {"vm-disk": "degraded", "vm": "degraded"},
    ),
    "panic": (state("crashed (panicked)"), CRASHED),
    "watchdog": (state("paused (watchdog)"), CRASHED),
    "panic, destroyed": ({**state("shut off (crashed)"), "event": PANIC}, CRASHED),
    "QEMU killed": (state("shut off (crashed)"), {"vm": "failed"}),
    "reset by its watchdog": (
        {"agent": Agent.ANSWERS, "event": ("watchdog", "reset")},
        {"guest-crash": "degraded"},
    ),
    "QEMU stopped": (STOPPED, FROZEN_QEMU),
    "flushed for a snapshot": ({"flushing": True, "checks": [FAILING]}, ONLY_SILENT),
    "QEMU stopped briefly": ({**STOPPED, "seconds": 10}, {}),
    "QEMU deadlocked": (occupied(LOCKED), FROZEN_QEMU),
    "QEMU locked, checks pass": ({**occupied(LOCKED), "checks": [PASSING]}, {}),
    "QEMU waits for a disk": (occupied(LOCKED, Thread("worker", "D")), {}),
    "QEMU's processor drains": (occupied(LOCKED, Thread("CPU 0/KVM", "S", "do_sys_poll")), {}),
    "QEMU drains for long": ({**occupied(MAIN), "seconds": 50}, {"qemu": "degraded"}),
    "QEMU in a debugger": (occupied(Thread("qemu", "t")), {}),
    "QEMU saves": ({**occupied(LOCKED), **state("paused (saving)")}, {"vm": "degraded"}),
    "libvirt is silent": (
        {"checks": [FAILING], "state": None, "agent": Agent.UNASKED, "counters": None},
        {"qemu": "unknown", "guest-hang": "unknown", "vm": "unknown"},
    ),
}


@pytest.mark.parametrize(("situation", "expected"), CASES.values(), ids=CASES)
def test_the_verdicts(situation, expected):
    verdicts = judgement.judge(*series(**situation), BOOT_WITHIN)
    assert {one.probe: one.health for one in verdicts if one.health not in (None, "ok")} == expected
    assert verdicts[-1].probe == "vm"


@pytest.mark.parametrize("agent", [Agent.ABSENT, Agent.CLOSED, Agent.SILENT])
def test_an_agent_that_has_never_answered_is_unsupported(agent):
    verdicts = judgement.judge(*series(first=agent, agent=agent), BOOT_WITHIN)
    assert {one.probe for one in verdicts if one.health is None} == {"guest-agent", "guest-hang"}


@pytest.mark.parametrize(
    ("situation", "last"),
    [
        ({}, 40),
        ({"agent": Agent.FROZEN}, 590),
        ({"agent": Agent.BUSY}, 110),
        ({"agent": Agent.CLOSED}, 110),
        ({"agent": Agent.ANSWERS, "event": REBOOT}, 110),
        (STOPPED, 40),
    ],
)
def test_a_failed_check_is_excused_for_a_bounded_time(situation, last):
    for seconds, excused in (0, True), (last, True), (last + 10, False):
        history, look, (check,) = series(seconds, checks=[FAILING], **situation)
        assert bool(judgement.excuse(history, look, check, BOOT_WITHIN)) is excused


def test_a_failed_check_is_excused_while_a_flush_keeps_the_agent_silent():
    history, look, (check,) = series(100, checks=[FAILING], flushing=True)
    assert judgement.excuse(history, look, check, BOOT_WITHIN)


def test_no_excuse_for_a_sound_guest_a_check_that_has_passed_since_the_boot_or_a_reboot_loop():
    history, look, _ = series(agent=Agent.ANSWERS)
    assert not judgement.excuse(history, look, Check(-10, 0), BOOT_WITHIN)
    history, look, _ = series(agent=Agent.ANSWERS, event=REBOOT)
    assert not judgement.excuse(history, look, Check(10, 20), BOOT_WITHIN)
    assert not judgement.excuse(history, look, Check(-300, -290), BOOT_WITHIN)


@pytest.mark.parametrize(
    ("error", "agent"),
    [
        ("argument unsupported: QEMU guest agent is not configured", Agent.ABSENT),
        ("Guest agent is not responding: QEMU guest agent is not connected", Agent.CLOSED),
        ("Guest agent is not responding: Guest agent not available for now", Agent.SILENT),
        ("guest agent command timed out: guest agent didn't respond to command", Agent.SILENT),
        ("Timed out during operation: cannot acquire state change lock", Agent.BUSY),
        ("unable to execute QEMU agent command 'x': agent is not connected", Agent.ANSWERS),
    ],
)
def test_errors_of_the_agent(error, agent):
    assert answers.agent_of_error(error) is agent


def test_counters_are_summed_and_absent_while_qemu_is_occupied():
    text = "block.count=2\n  block.0.wr.reqs=3\n  block.1.rd.reqs=4\n  net.0.tx.pkts=5"
    assert answers.counters(text) == Counters(7, 5)
    assert answers.counters("block.count=1\n  block.0.name=vda") is None


def test_each_writable_file_system_counts_once():
    rows = [("a", "/srv/bound", "xfs"), ("a", "/", "xfs"), ("b", "D:\\", "CDFS")]
    sizes = {"used-bytes": 3, "total-bytes": 4}
    result = [{"name": name, "mountpoint": at, "type": kind, **sizes} for name, at, kind in rows]
    assert answers.file_systems(json.dumps({"return": result})) == [FileSystem("/", 3, 4)]


_KEYS = st.sampled_from(["name", "mountpoint", "type", "used-bytes", "total-bytes", "path"])
_VALUES = st.none() | st.integers() | st.floats() | st.text() | st.just(["virtio-blk"])
_RESULTS = st.lists(st.dictionaries(_KEYS, _VALUES) | _VALUES, max_size=3) | _VALUES


@given(st.text() | _RESULTS.map(lambda one: json.dumps({"return": one})) | st.just("[" * 100_000))
def test_no_answer_makes_a_reader_raise(answer):
    answers.agent_of_error(answer)
    answers.counters(answer)
    answers.disk_controllers(answer)
    assert all(0 <= one.used <= one.total > 0 for one in answers.file_systems(answer))
