"""`holdfast why` and the trace show the same steps, and book the time where it was spent."""

from uuid import UUID

import pytest
from rich.console import Console

from holdfast import ids
from holdfast.events import ChainHead, Draft, Envelope, EventData, hands, seal
from holdfast.events.ownership import DecisionMade, MoveCompleted, MoveFailed, MoveKind
from holdfast.history import timeline, why
from holdfast.telemetry.spans import Span, Spans

INCIDENT = "019b0000-0000-7000-8000-000000000000"
INTENT = ids.uuid7()


class Story:
    """Events at given times, as the record has them and as each service's telemetry sees them."""

    def __init__(self, ahead: float = 0.0) -> None:
        self.record: list[Envelope] = []
        self.spans: list[Span] = []
        self._services: dict[str, Spans] = {}
        self._ahead = ahead
        """Seconds by which the clock of the node `two` is ahead."""

    def add(self, at: float, data: EventData, incident: str = INCIDENT) -> None:
        decider = isinstance(data, DecisionMade | MoveCompleted | MoveFailed)
        source = "witness/failover_decider" if decider else f"{getattr(data, 'node', '')}/recovery"
        at += self._ahead if source.startswith("two") else 0
        made = UUID(int=UUID(INCIDENT).int + (round(at * 1000) << 80) + len(self.record))
        draft = Draft(id=str(made), data=data, entity="group/web", incident=incident)
        time = f"2026-01-01T00:00:{at + 10:06.3f}Z"
        self.record.append(seal(draft, ChainHead(), source=f"/c/{source}", time=time)[0])
        self.spans += self._services.setdefault(source, Spans({})).see(draft, at)


def on(node: str, epoch: int) -> dict[str, object]:
    return {"group": "web", "node": node, "epoch": epoch}


def switchover(ahead: float = 0.0) -> Story:
    """The start fails on `two`, and is slow on `three`."""
    story, kind = Story(ahead), MoveKind.SWITCHOVER
    decision = {"rule": "operator", "source": "one", "target": "two", "epoch": 2}
    unasked = {"evidence": [], "alternatives": []}
    story.add(0.0, DecisionMade(group="web", kind=kind, intent=INTENT, **decision, **unasked))
    story.add(0.1, hands.OrderAccepted(action="stop", intent=INTENT, **on("one", 1)))
    story.add(0.6, hands.ResourceStopped(resource="db", took=0.5, **on("one", 1)))
    story.add(0.7, hands.OrderAccepted(action="start", intent=INTENT, **on("two", 2)))
    story.add(2.7, hands.ResourceFailed(resource="db", action="start", reason="no", **on("two", 2)))
    story.add(2.8, hands.OrderAccepted(action="stop", intent=INTENT, **on("two", 2)))
    story.add(2.9, hands.ResourceStopped(resource="db", took=0.1, **on("two", 2)))
    story.add(3.0, hands.OrderAccepted(action="start", intent=INTENT, **on("three", 3)))
    story.add(7.0, hands.ResourceStarted(resource="db", instance="", took=4.0, **on("three", 3)))
    story.add(7.2, hands.ResourceStarted(resource="app", instance="", took=0.2, **on("three", 3)))
    story.add(7.5, hands.GroupVerified(checks=1, took=4.5, **on("three", 3)))
    phases = {"decide": 0.1, "stop": 0.8, "start": 6.7}
    done = MoveCompleted(kind=kind, intent=INTENT, total=7.6, phases=phases, **on("three", 3))
    story.add(7.6, done)
    return story


def migration_until_the_copy(ahead: float = 0.0) -> Story:
    story, kind = Story(ahead), MoveKind.SWITCHOVER
    decision = {"rule": "operator", "source": "one", "target": "two", "epoch": 2, "live": True}
    unasked = {"evidence": [], "alternatives": []}
    story.add(0.0, DecisionMade(group="web", kind=kind, intent=INTENT, **decision, **unasked))
    story.add(0.1, hands.OrderAccepted(action="receive", intent=INTENT, **on("two", 1)))
    story.add(0.6, hands.MigrationStep(step="ready", peer="one", took=0.5, **on("two", 1)))
    story.add(0.7, hands.OrderAccepted(action="migrate", intent=INTENT, **on("one", 1)))
    return story


@pytest.mark.parametrize("ahead", [0.0, 25.0])
def test_a_live_migration_is_one_trace_with_a_span_for_each_step(ahead: float) -> None:
    story, kind = migration_until_the_copy(ahead), MoveKind.SWITCHOVER
    story.add(20.7, hands.MigrationStep(step="sent", peer="two", took=20.0, **on("one", 1)))
    story.add(20.8, hands.ResourceStopped(resource="vm", took=0.1, **on("one", 1)))
    story.add(20.9, hands.OrderAccepted(action="resume", intent=INTENT, **on("two", 2)))
    story.add(21.1, hands.ResourceStarted(resource="vm", instance="", took=0.2, **on("two", 2)))
    story.add(21.3, hands.GroupVerified(checks=1, took=0.4, **on("two", 2)))
    phases = {"decide": 0.1, "prepare": 0.6, "migrate": 20.2, "start": 0.5}
    times = {"total": 21.4, "phases": phases, "pause": 0.7}
    story.add(21.4, MoveCompleted(kind=kind, intent=INTENT, **times, **on("two", 2)))
    (line,) = timeline.timelines(why.explain(story.record, INCIDENT))
    steps = ["decide", "receive", "migrate", "stop", "start", "verify"]
    assert [one.name for one in line.steps] == [*steps, "other"]
    assert "a pause of 700 ms" in line.title
    assert sorted(one.name for one in story.spans if one.parent) == sorted(steps)
    (root,) = [one for one in story.spans if not one.parent]
    assert {one.trace for one in story.spans} == {root.trace}
    assert (root.attributes["holdfast.pause"], root.error) == (0.7, "")


def test_a_migration_that_is_called_off_ends_its_trace() -> None:
    story = migration_until_the_copy()
    about = {"step": "stop", "reason": "too slow", "runs_on": True, **on("one", 1)}
    story.add(9.0, MoveFailed(kind=MoveKind.SWITCHOVER, intent=INTENT, **about))
    (root,) = [one for one in story.spans if not one.parent]
    assert (root.took, root.attributes["holdfast.to"]) == (9.0, "two")
    assert "too slow" in root.error
    assert list(why.traces(why.explain(story.record, INCIDENT)).values()) == [f"{root.trace:032x}"]


def shown(story: Story) -> list[str]:
    found, console = why.explain(story.record, INCIDENT), Console(width=80)
    with console.capture() as captured:
        why.show(found, console, why.current_state(story.record, found))
    return captured.get().splitlines()


@pytest.mark.parametrize("ahead", [0.0, -5.0, 9.0])
def test_why_has_the_steps_of_the_trace_whatever_the_clocks_show(ahead: float) -> None:
    story = switchover(ahead)
    (line,) = timeline.timelines(why.explain(story.record, INCIDENT))
    assert [(one.name, one.resource, one.node, one.took, one.error) for one in line.steps] == [
        ("decide", "", "", 0.1, ""),
        ("stop", "db", "one", 0.5, ""),
        ("start", "db", "two", 2.0, "no"),
        ("stop", "db", "two", 0.1, ""),
        ("start", "db", "three", 4.0, ""),
        ("start", "app", "three", 0.2, ""),
        ("verify", "", "three", 0.3, ""),
        ("other", "", "", 0.4, ""),
    ]
    traced = [
        (one.name, one.attributes.get("holdfast.resource", ""), round(one.took, 4), one.error)
        for one in story.spans
        if one.parent
    ]
    steps = [(one.name, one.resource, one.took, one.error) for one in line.steps[:-1]]
    assert sorted(traced) == sorted(steps)
    phases = {one.name: one.took for one in line.phases}
    assert phases == {"decide": 0.1, "stop": 0.8, "start": 6.4, "verify": 0.3}


def test_a_slow_start_names_its_resource() -> None:
    lines = shown(switchover())
    assert [one.split()[:2] for one in lines if one.endswith("4.00 s  53%")] == [["start", "db"]]
    assert any(one.startswith("start db failed") for one in lines)


def test_the_deciders_figures_stand_until_the_events_of_recovery_are_on_record() -> None:
    record = [one for one in switchover().record if "decider" in one.source]
    (line,) = timeline.timelines(why.explain(record, INCIDENT))
    steps = [(one.name, one.took) for one in line.steps]
    assert steps == [("decide", 0.1), ("stop", 0.8), ("start", 6.7)]


def test_why_and_the_trace_say_that_the_group_did_not_stay_up() -> None:
    story, later = switchover(), ids.uuid7()
    assert not any("did not stay up" in one for one in shown(story))
    story.add(8.5, hands.RecoveryExhausted(resource="app", reason="off", **on("three", 3)), later)
    (run,) = [one for one in story.spans if one.name == "run"]
    assert run.error == "app failed 1.00 s after its start on three: off"
    assert shown(story)[-2:] == [f"web did not stay up: {run.error}", f"    holdfast why {later}"]
