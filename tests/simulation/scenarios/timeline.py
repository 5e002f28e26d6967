"""Runs a scenario, and writes what the cluster did as a timeline for operators."""

import difflib
from dataclasses import dataclass
from pathlib import Path

from holdfast.events import EventData, ownership, policies
from holdfast.events.hands import RecoveryExhausted, RecoveryStarted, RecoverySucceeded
from holdfast.events.health import CauseDiagnosed
from holdfast.events.sentences import sentence
from holdfast.wire import Refused
from tests.simulation.scenarios.scenario import ScenarioError, Step, read
from tests.simulation.scenarios.world import ScenarioWorld

SHOWN = (
    CauseDiagnosed,
    ownership.LeaderElected,
    ownership.DecisionMade,
    ownership.DecisionRefused,
    ownership.LeaseRevoked,
    ownership.MoveCompleted,
    ownership.MoveFailed,
    ownership.GroupHeld,
    policies.MaintenanceBegan,
    policies.MaintenanceEnded,
    policies.QuarantineBegan,
    policies.QuarantineEnded,
    policies.SwitchoverScheduled,
    policies.SwitchoverUnscheduled,
    RecoveryStarted,
    RecoverySucceeded,
    RecoveryExhausted,
)


@dataclass(frozen=True)
class Row:
    at: float
    text: str
    rule: str = ""
    group: str = ""


@dataclass(frozen=True)
class Timeline:
    rows: list[Row]
    overlaps: list[str]
    """The moments at which a group was started or stopped while two hosts ran it."""

    def __str__(self) -> str:
        """Columns have a fixed width, so that a changed row is the only one in a diff."""
        return "".join(f"{r.at:5.1f}  {r.rule:22} {r.group:5} {r.text}\n" for r in self.rows)

    def diff(self, expected: Path) -> str:
        """A unified diff from the stored timeline to this one; empty if they are equal."""
        stored = expected.read_text() if expected.exists() else ""
        old, new = stored.splitlines(keepends=True), str(self).splitlines(keepends=True)
        return "".join(difflib.unified_diff(old, new, str(expected), "actual"))


def run(path: Path) -> Timeline:
    """The timeline from the first timed line on; the cluster's start before it is left out."""
    scenario = read(path)
    world = ScenarioWorld(scenario.file)
    world.run(scenario.steps[0].at)
    world.drafts.clear()
    rows = _groups(world) if world.elapsed else []
    for step in scenario.steps:
        world.run(max(0.0, step.at - world.elapsed))
        rows += _events(world)
        rows += _perform(world, step)
    return Timeline(rows + _groups(world), world.active_overlaps)


def _perform(world: ScenarioWorld, step: Step) -> list[Row]:
    if step.text.startswith("operator") and world.leader() is None:
        raise ScenarioError(f"{step.location}: no decider leads at {step.at:g}; ask later")
    try:
        reply = step.action(world, *step.arguments)
    except ValueError as error:
        raise ScenarioError(f"{step.location}: {error}") from error
    rows = [Row(step.at, f"> {step.text}"), *_events(world)]
    if isinstance(reply, Refused) and not any(row.rule for row in rows):
        rows.append(Row(step.at, f"The request is refused: {reply.reason}"))
    return rows


def _events(world: ScenarioWorld) -> list[Row]:
    """The events since the last call."""
    rows = []
    for at, _, draft in world.drafts:
        data = draft.data
        if _shown(data):
            text = sentence(data, draft.entity)
            if (command := getattr(data, "command", "")) not in text:
                text += f" [cure: {command}]"
            rule, group = getattr(data, "rule", ""), getattr(data, "group", None) or ""
            if isinstance(data, RecoveryExhausted):  # Its rule is the start of its reason.
                rule = data.reason.partition(":")[0]
            rows.append(Row(round(at - world.began, 3), text, rule, group))
    world.drafts.clear()
    return rows


def _shown(data: EventData) -> bool:
    """A fence device's status is polled all the time: only the answer `off` is of interest."""
    match data:
        case ownership.FenceStarted():
            return data.action == "off"
        case ownership.OrderSent():
            return data.action == "discard"
        case ownership.FenceFinished():
            return "off" in (data.action, data.outcome)
    return isinstance(data, SHOWN)


def _groups(world: ScenarioWorld) -> list[Row]:
    """Each group's state on the hosts that have power, whatever the deciders believe."""
    rows = []
    for group in world.file.groups:
        states = [
            f"{host.groups[group].state} on {name}"
            for name, host in world.hosts.items()
            if host.alive and group in host.groups and host.groups[group].state != "stopped"
        ]
        rows.append(Row(world.elapsed, f"= {', '.join(states) or 'runs nowhere'}", group=group))
    return rows
