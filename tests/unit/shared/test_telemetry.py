"""Which spans and counts follow from which events: pure projection."""

import json
import re
from collections import Counter
from pathlib import Path

import pytest
from docs.generate.metrics import page

from holdfast import ids
from holdfast.events import Draft, EventData, Health, Layer, hands, health
from holdfast.events.incidents import IncidentOpened
from holdfast.events.ownership import DecisionMade, GroupHeld, MoveCompleted, MoveFailed, MoveKind
from holdfast.events.storage import VolumeActivated
from holdfast.structs import replace
from holdfast.telemetry.metrics import METRICS, counted, prometheus
from holdfast.telemetry.spans import Span, Spans, root_span, trace_id, traceparent
from holdfast.telemetry.steps import RECOVERY

DOCS = Path(__file__).parents[3] / "docs"
INCIDENT = ids.uuid7()
WHERE = {"group": "web", "node": "two", "epoch": 3}


def draft(data: EventData, incident: str | None = INCIDENT) -> Draft:
    return Draft(id=ids.uuid7(), data=data, entity="group/web", incident=incident)


def spans_of(*told: EventData, incident: str = INCIDENT) -> list[Span]:
    spans = Spans({"data": "web"})
    return [one for now, data in enumerate(told) for one in spans.see(draft(data, incident), now)]


def decided(kind: MoveKind = MoveKind.FAILOVER) -> DecisionMade:
    return DecisionMade(
        group="web",
        kind=kind,
        rule="owner_proven_dead",
        intent=ids.uuid7(),
        source="one",
        target="two",
        epoch=3,
        evidence=[],
        alternatives=[],
    )


def completed() -> MoveCompleted:
    phases = {"suspect": 1.5, "decide": 0.1, "fence": 0.4, "start": 0.5}
    return MoveCompleted(
        kind=MoveKind.FAILOVER, intent=ids.uuid7(), total=2.5, phases=phases, **WHERE
    )


def failed(step: str = "start") -> MoveFailed:
    return MoveFailed(
        kind=MoveKind.FAILOVER, intent=ids.uuid7(), step=step, reason="disk full", **WHERE
    )


ORDER = hands.OrderAccepted(action="start", intent=ids.uuid7(), **WHERE)
STARTED = hands.ResourceStarted(resource="http", instance="1:2", took=0.4, **WHERE)
VERIFIED = hands.GroupVerified(checks=1, took=0.1, **WHERE)


def diagnosed(cause: str, response: str, group: str = "") -> health.CauseDiagnosed:
    fault = {"layer": Layer.HOST_OS, "object": "node/one", "reason": "it is so"}
    return health.CauseDiagnosed(node="one", group=group, cause=cause, response=response, **fault)


def test_the_root_names_the_cause_of_its_group_or_of_its_host() -> None:
    root, *_ = spans_of(diagnosed("host_lost", "fail_over"), decided(), completed())
    assert {key: value for key, value in root.attributes.items() if ".cause" in key} == {
        "holdfast.cause": "host_lost",
        "holdfast.cause.layer": "host_os",
        "holdfast.cause.object": "node/one",
        "holdfast.cause.response": "fail_over",
    }
    assert [one.name for one in root.notes] == [
        "cause_diagnosed",
        "decision_made",
        "move_completed",
    ]

    own, other = (diagnosed("hardware_failing", "switch_over", name) for name in ("web", "db"))
    assert spans_of(own, decided(), completed())[0].attributes["holdfast.cause"] == own.cause
    assert "holdfast.cause" not in spans_of(other, decided(), completed())[0].attributes


def test_a_move_takes_the_cause_that_another_service_named_from_the_incident() -> None:
    standing = {"state": "recovering", "node": "one", "severity": "warning", "reason": ""}
    opened = IncidentOpened(group="web", key=INCIDENT, since="", cause="guest_hung", **standing)
    assert spans_of(opened, decided(), completed())[0].attributes["holdfast.cause"] == "guest_hung"


def test_a_move_after_which_a_service_in_a_guest_fails_is_an_error() -> None:
    root, *_ = spans_of(decided(), replace(completed(), failing=["app"]))
    assert root.error == "app did not come up"


def test_each_diagnosis_that_no_action_follows_is_a_trace() -> None:
    starved = diagnosed("noisy_neighbour", "move_if_lasting", "web")
    full, failed = (
        diagnosed("storage_warning", "report"),
        diagnosed("application", "restart", "web"),
    )
    spans = spans_of(starved, full, failed, starved)
    assert [one.name for one in spans] == ["diagnose web", "diagnose one", "diagnose web"]
    assert len({one.trace for one in spans}) == 3
    assert all((one.own, one.parent) == (root_span(one.trace), None) for one in spans)
    assert spans[0].attributes["holdfast.cause"] == "noisy_neighbour"
    assert spans[1].attributes["holdfast.cause"] == "storage_warning"


def test_diagnoses_are_counted_by_cause() -> None:
    ((name, attributes),) = counted(diagnosed("own_load", "report", "web"))
    assert attributes["holdfast.cause"] == "own_load"
    assert tuple(attributes) == next(one.attributes for one in METRICS if one.name == name)


def test_a_failover_is_a_root_with_its_steps_in_order() -> None:
    root, *steps = spans_of(decided(), completed())
    assert (root.name, root.took, root.parent, root.error) == ("failover web", 2.5, None, "")
    told = {key: root.attributes[f"holdfast.{key}"] for key in ("from", "to", "rule", "kind")}
    assert told == {"from": "one", "to": "two", "rule": "owner_proven_dead", "kind": "failover"}
    assert [note.name for note in root.notes] == ["decision_made", "move_completed"]
    assert [step.name for step in steps] == ["detect", "decide", "fence"]
    began = [step.ended + step.took for step in steps]
    assert began == pytest.approx([2.5, 1.0, 0.9])
    assert {(step.trace, step.parent) for step in steps} == {(root.trace, root.own)}


def test_the_hands_and_the_storage_find_the_same_root() -> None:
    root = spans_of(decided(), completed())[0]
    volume = VolumeActivated(volume="data", node="two", epoch=3, driver="nas", took=0.2)
    steps = [*spans_of(volume), *spans_of(ORDER, STARTED, VERIFIED)]
    assert [(step.name, step.took) for step in steps] == [
        ("promote", 0.2),
        ("start", 0.4),
        ("verify", 0.1),
    ]
    assert {(step.trace, step.parent) for step in steps} == {(root.trace, root.own)}


def test_a_step_begins_where_the_one_before_it_ended() -> None:
    late = hands.GroupVerified(checks=1, took=5.0, **WHERE)  # counted from the order
    assert [step.took for step in spans_of(ORDER, STARTED, late)] == [0.4, 1]


def test_what_failed_is_an_error_on_its_step_and_on_the_root() -> None:
    refused = hands.ResourceFailed(resource="http", action="start", reason="disk full", **WHERE)
    (step,) = spans_of(ORDER, refused)
    assert (step.name, step.took, step.error) == ("start", 1, "disk full")
    assert spans_of(decided(), failed(), completed())[0].error == "start on two: disk full"
    held = GroupHeld(group="web", epoch=3, reason="no node is left")
    (root,) = spans_of(decided(), failed(), held)
    assert (root.name, root.error) == ("failover web", "no node is left")


def test_a_group_that_is_tried_again_has_one_root() -> None:
    held = GroupHeld(group="web", epoch=3, reason="no node is left")
    first, *rest = spans_of(decided(), held, decided(MoveKind.START), completed())
    assert [one.name for one in rest] == ["failover web", "detect", "decide", "fence"]
    assert {one.parent for one in rest} == {first.own}


def test_a_local_recovery_is_a_trace_of_its_own() -> None:
    began = hands.RecoveryStarted(
        resource="http", rule="restart_resource", attempt=1, attempts_allowed=3, delay=0.0, **WHERE
    )
    done = hands.RecoverySucceeded(resource="http", attempt=1, took=0.6, **WHERE)
    start, root = spans_of(began, STARTED, done)
    assert (root.name, root.trace) == ("recover web", trace_id(INCIDENT, "web", RECOVERY))
    assert (start.trace, start.parent) == (root.trace, root.own)


RESTART = hands.RecoveryStarted(
    resource="http", rule="restart_resource", attempt=2, attempts_allowed=3, delay=0.5, **WHERE
)
GIVEN_UP = hands.RecoveryExhausted(resource="http", reason="local recovery is off", **WHERE)


def test_the_pause_before_a_restart_is_a_step_and_not_part_of_the_next() -> None:
    refused = hands.ResourceFailed(resource="http", action="start", reason="disk full", **WHERE)
    steps = [(one.name, one.took, one.ended) for one in spans_of(RESTART, refused)]
    assert steps == [("wait", 0.5, -0.5), ("start", 0.5, 0)]


def test_a_recovery_that_is_given_up_at_once_has_the_trace_that_why_names() -> None:
    (root,) = spans_of(GIVEN_UP)
    assert (root.trace, root.error) == (trace_id(INCIDENT, "web", RECOVERY), GIVEN_UP.reason)


@pytest.mark.parametrize(
    ("failure", "after", "errors"),
    [
        (
            replace(RESTART, ended="exit"),
            2,
            ["http failed 2.00 s after its start on two: exit"],
        ),
        (GIVEN_UP, 2, ["http failed 2.00 s after its start on two: local recovery is off"]),
        (RESTART, 60, []),
        (replace(RESTART, epoch=4), 2, []),
    ],
)
def test_a_failure_soon_after_a_move_is_an_error_in_the_trace_of_the_move(
    failure: EventData, after: float, errors: list[str]
) -> None:
    spans, later = Spans({}), ids.uuid7()
    for data in (ORDER, STARTED, VERIFIED):
        spans.see(draft(data), 100)
    found = [one for _ in range(2) for one in spans.see(draft(failure, later), 100 + after)]
    of_the_move = [one for one in found if one.trace == trace_id(INCIDENT, "web")]
    assert [one.error for one in of_the_move] == errors
    assert all(one.link == trace_id(later, "web", RECOVERY) for one in of_the_move)


def test_what_is_no_move_has_no_span() -> None:
    signal = health.HealthSignal(
        layer=Layer.APPLICATION,
        node="one",
        observer="one",
        probe="process",
        state=Health.FAILED,
        previous=Health.OK,
        reason="ended",
    )
    assert spans_of(signal, STARTED, VERIFIED) == []
    assert spans_of(ORDER, STARTED, incident="not a uuid") == []


def test_ids_are_spread_evenly_for_samplers_by_ratio() -> None:
    found = [trace_id(ids.uuid7(), "web") or 0 for _ in range(4000)]
    quarters = Counter((trace & (1 << 64) - 1) >> 62 for trace in found)
    assert all(800 < quarters[quarter] < 1200 for quarter in range(4))


def test_an_event_names_the_trace_of_its_group() -> None:
    trace = trace_id(INCIDENT, "web")
    assert trace
    assert traceparent(draft(STARTED)) == f"00-{trace:032x}-{root_span(trace):016x}-01"
    assert traceparent(draft(STARTED, "not a uuid")) is None


def test_the_page_of_metrics_is_fresh() -> None:
    assert (DOCS / "metrics.md").read_text("utf-8") == page(), "run `make generate`"


@pytest.mark.parametrize("name", ["grafana.json", "alerts.yaml"])
def test_the_examples_ask_for_metrics_that_exist(name: str) -> None:
    text = (DOCS / "examples" / name).read_text("utf-8")
    if name.endswith(".json"):
        panels = json.loads(text)["panels"]
        text = " ".join(target["expr"] for panel in panels for target in panel["targets"])
    asked = set(re.findall(r"\bholdfast_[a-z_]+(?=[{)])", text))
    known = {prometheus(one) for one in METRICS}
    attributes = {a.replace(".", "_") for one in METRICS for a in one.attributes}
    found = {one.removesuffix("_bucket") for one in asked} - attributes - {"holdfast_cluster"}
    assert len(found) >= 4
    assert found <= known
