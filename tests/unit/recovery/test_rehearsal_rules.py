"""When a rehearsal may run, is due or gives way, and what is kept of its result."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.events import Health, Layer
from holdfast.events.rehearsals import MOST_STEPS
from holdfast.recovery.core import rehearsals as rules
from holdfast.recovery.core.rehearsals import DAY, History, Node
from holdfast.structs import replace
from holdfast.wire import MAX_MESSAGE_BYTES, Order, SignalSummary
from holdfast.wire.rehearsals import Progress, Ran, Result, Standing

WEEK, NOW, UP = 7 * DAY, 2e9, 1e6
PASSED = Result(outcome="passed", answered_after=2.0)
FAILED = Result(outcome="failed", step="start db", reason="it exited")
CANNOT = rules.cannot("no memory", "add some")
INTERRUPTED = rules.interrupted("a failover")
START = Order(
    action="start", group="shop", node="beta", boot="b", epoch=2, intent="i", incident="i",
    cause="c", not_after=10.0, leader_term=1,
)  # fmt: skip


def after(*results, history=None, at=NOW):
    history = history or History()
    for result in results:
        history = rules.finished(history, rules.bounded(result), WEEK, at, event="e", incident="i")
    return history


def node(shop="stopped", mail="active", **more):
    return Node(name="beta", phases={"shop": shop, "mail": mail}, **more)


def test_only_a_standby_on_which_the_group_is_known_to_be_stopped_rehearses():
    assert rules.refusal(node(), "shop") is None
    assert "not among the nodes" in rules.refusal(node(), "other").reason
    for phase in ("active", "starting", "stopping", "recovering", "failed", "unknown"):
        assert rules.refusal(node(shop=phase), "shop").reason == f"shop is {phase} on beta"


@pytest.mark.parametrize(
    ("now", "ends"),
    [
        (node(), False),
        (node(mail="stopping"), False),
        (node(mail="starting"), True),
        (node(mail="recovering"), True),
        (node(shop="stopping"), True),
        (node(leaving="it shuts down"), True),
        (node(booting="it waits for a mount"), True),
        (Node(name="beta", phases={}), True),
    ],
)
def test_real_work_on_the_node_ends_a_rehearsal(now, ends):
    assert bool(rules.preempted(now, "shop")) is ends


@pytest.mark.parametrize(
    ("changes", "ends"),
    [
        ({}, True),
        ({"action": "stop"}, True),
        ({"group": "mail"}, True),
        ({"group": "mail", "action": "stop"}, False),
        ({"group": "mail", "rearm": True}, False),
        ({"boot": "another"}, False),
        ({"not_after": 1.0}, False),
        ({"group": "mail", "action": "receive"}, True),
    ],
)
def test_any_order_for_the_group_and_any_start_ends_it(changes, ends):
    assert bool(rules.preempted_by(replace(START, **changes), "shop", "b", 5.0)) is ends


def test_only_a_new_trouble_of_a_resource_ends_it():
    slow = SignalSummary(
        entity="resource/mail/smtp", node="beta", layer=Layer.APPLICATION, probe="tcp-1",
        state=Health.DEGRADED, reason="slow", event="e", incident="i", since=6.0,
    )  # fmt: skip
    assert "resource/mail/smtp" in rules.disturbs([slow], 5.0)
    assert not rules.disturbs([replace(slow, since=4.0), replace(slow, entity="node/beta")], 5.0)


def test_a_schedule_is_off_unless_set_and_waits_after_a_boot():
    assert rules.is_due(History(), WEEK, NOW, UP)
    assert not rules.is_due(History(), 0.0, NOW, UP)
    assert not rules.is_due(History(), WEEK, NOW, 599.0)


@pytest.mark.parametrize("result", [PASSED, FAILED])
def test_a_result_lasts_for_the_period_unless_the_clock_was_set_back(result):
    history = after(result, history=rules.tried(History(), NOW))
    assert not rules.is_due(history, WEEK, NOW + WEEK - 1, UP)
    assert rules.is_due(history, WEEK, NOW + WEEK, UP)
    assert rules.is_due(history, WEEK, NOW - 365 * DAY, UP)


@pytest.mark.parametrize("results", [[CANNOT], [INTERRUPTED], []], ids=["cannot", "ended", "crash"])
def test_attempts_without_a_result_grow_rare(results):
    history, minutes = History(), []
    for minute in range(7 * 24 * 60):
        if rules.is_due(history, WEEK, now := NOW + 60 * minute, UP):
            minutes.append(minute)
            history = after(*results, history=rules.tried(history, now), at=now)
    assert minutes[:4] == [0, 10, 30, 70]
    assert minutes[-1] - minutes[-2] == 24 * 60
    assert len(minutes) < 15


def test_a_schedule_that_gets_no_result_for_a_day_is_overdue_until_it_does():
    history = after(CANNOT, history=rules.tried(History(), NOW))
    assert not history.last.overdue
    history = after(CANNOT, history=rules.tried(history, NOW + DAY), at=NOW + DAY)
    assert rules.standing(history, WEEK, running=False).overdue == "no memory"
    assert not rules.standing(history, 0.0, running=False).overdue
    assert not after(PASSED, history=history).last.overdue
    assert not rules.really_ran(history).last.overdue


def test_a_pass_that_cannot_be_repeated_is_reported_at_once_and_tried_again():
    history = after(PASSED, CANNOT, INTERRUPTED)
    assert rules.standing(history, 0.0, running=False).overdue == rules.NO_LONGER + "no memory"
    assert rules.is_due(history, WEEK, NOW + 1, UP)
    assert not after(PASSED, history=history).last.overdue
    never_begun = rules.finished(after(PASSED), CANNOT, WEEK, NOW)
    assert not never_begun.last.overdue


@pytest.mark.parametrize("result", [PASSED, FAILED])
def test_only_a_pass_or_a_failure_replaces_a_pass_or_a_failure(result):
    last = after(CANNOT, result, CANNOT, INTERRUPTED).last
    assert replace(last, overdue="") == after(result).last
    assert after(CANNOT, INTERRUPTED).last.outcome == "cannot"
    assert rules.standing(after(INTERRUPTED), 0.0, running=False) is None


def test_a_failure_ends_when_the_service_answers_even_if_it_reads_no_data():
    answered = replace(CANNOT, answered_after=0.5)
    assert after(FAILED, answered).last.outcome == "cannot"
    assert after(PASSED, answered).last.outcome == "passed"


def test_a_failure_keeps_the_time_of_the_last_pass_and_ends_with_a_real_start():
    failed = after(FAILED, history=after(PASSED), at=NOW + 5)
    assert (failed.last.reason, failed.last.passed_at) == ("start db: it exited", NOW)
    assert rules.really_ran(failed).last.outcome == ""
    assert rules.really_ran(after(PASSED)) == after(PASSED)


def test_nothing_that_a_program_wrote_is_kept():
    loud = replace(FAILED, detail="s3cret", log=["s3cret"], ran=Ran(exit_code=1, output="s3cret"))
    assert b"s3cret" not in msgspec.json.encode(after(loud))


@settings(max_examples=25, derandomize=True, deadline=None)
@given(st.text(st.sampled_from('a"\x00\udc80é😀\n'), min_size=1, max_size=4))
def test_any_result_fits_into_a_message(piece):
    text = piece * 30_000
    short = text[:2000]
    result = Result(
        outcome="failed", step=short, reason=short, cure=short, untried=[short] * 70, detail=text,
        log=[short] * 50, ran=Ran(exit_code=1, output=text),
    )  # fmt: skip
    progress = Progress(
        rehearsal="i" * 36,
        incident="i" * 36,
        steps=[rules.head(short, 100)] * MOST_STEPS,
        result=rules.bounded(result),
        leftover=rules.head(short, 1000),
    )
    encoded = msgspec.json.encode(progress)
    assert len(encoded) <= MAX_MESSAGE_BYTES
    assert msgspec.json.decode(encoded, type=Progress).result.ran.output.endswith("…")
    msgspec.json.decode(msgspec.json.encode(after(result).last), type=Standing)
