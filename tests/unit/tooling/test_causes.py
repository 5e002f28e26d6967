"""The score of the causes: its table, its arithmetic, and the pages that quote it."""

import pytest

from holdfast.diagnosis import Cause
from holdfast.events.fields import Layer
from tests.system.causes import score
from tests.system.causes.__main__ import page, stage_of
from tests.system.causes.table import FAULTS, HARMLESS, ROWS


def event(name, **data):
    return {"type": f"holdfast.{name}.v1", "data": data}


RESTARTED = event("recovery_started")


def test_the_table_covers_every_layer_and_each_row_has_an_injection():
    assert {row.layer for row in FAULTS} == {row.layer for row in HARMLESS} == set(Layer)
    assert {row.cause for row in FAULTS} <= set(Cause)
    assert [name for name, row in ROWS.items() if name not in stage_of(row.stage).INJECTIONS] == []


@pytest.mark.parametrize(
    ("events", "action"),
    [
        ([event("cause_diagnosed", response="report")], "none"),
        ([event("cause_diagnosed", response="restart"), RESTARTED], "restart"),
        ([event("cause_diagnosed", response="reset"), RESTARTED], "reset"),
        ([RESTARTED, event("decision_made", kind="relocate")], "restart, then move"),
        ([event("decision_made", kind="relocate")], "switchover"),
        ([RESTARTED, event("decision_made", kind="failover")], "failover"),
    ],
)
def test_the_most_disturbing_action_counts(events, action):
    assert score.action(events) == action


def test_a_wrong_object_a_needless_restart_and_a_row_that_did_not_run_all_count():
    results = {
        "process-killed": score.Result("application", "web/server", "restart", 1.0),
        "neighbour-program": score.Result("noisy_neighbour", "x", "none", 1.0, names_object=False),
        "backup": score.Result("application", "web/server", "restart", 1.0),
    }
    text = score.headline(results)
    assert f"for 1 of {len(FAULTS)} " in text
    assert f"nothing in 0 of {len(HARMLESS)} " in text
    assert "1 harmful action." in text
    assert not score.meets_goal(results)


def test_the_page_quotes_the_stored_results():
    results = score.load()
    assert score.RESULTS.with_suffix(".md").read_text() == page(results)
