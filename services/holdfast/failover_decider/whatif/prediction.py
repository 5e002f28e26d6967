"""From a question and the live state to what would happen. Pure."""

from typing import Any

import msgspec

from holdfast.config.comparison import same
from holdfast.config.machines import machine_of
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events.ownership import (
    Alternative,
    DecisionMade,
    DecisionRefused,
    LeaderElected,
    MoveCompleted,
)
from holdfast.failover_decider.inputs.codec import Snapshot
from holdfast.failover_decider.whatif.hosts import ASSUMPTIONS, OF_MIGRATIONS
from holdfast.failover_decider.whatif.question import Question, parse
from holdfast.failover_decider.whatif.world import World
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire import GroupRequest, MaintenanceRequest, Refused

SLICE = 0.5
QUIET = 20.0
"""Seconds without an event or a change of ownership after which the cluster is at rest."""
LONGEST = 600.0
"""Virtual seconds after which the answer is given although it is not at rest."""
MOVING = (Phase.FENCING, Phase.STOPPING, Phase.STARTING)


class NoAnswer(HoldfastError):
    """The live state does not allow a prediction."""


class Made(msgspec.Struct, frozen=True, kw_only=True):
    """A decision that would be made."""

    at: float
    """Seconds after the change."""
    group: str
    rule: str
    kind: str
    source: str | None
    target: str | None
    alternatives: list[Alternative]
    live: bool
    """Its guest would keep running."""
    anyway: bool = False
    """The new cluster file is not the cause: the old one leads to this decision, too."""


class NotMade(msgspec.Struct, frozen=True, kw_only=True):
    """Something that would call for action, and be refused."""

    at: float
    group: str | None
    rule: str
    reason: str


class Moved(msgspec.Struct, frozen=True, kw_only=True):
    """A move that would be completed."""

    at: float
    group: str
    node: str
    phases: dict[str, float]
    """Seconds in each phase, as `move_completed` tells them."""


class GroupEnd(msgspec.Struct, frozen=True, kw_only=True):
    """Where a group would be in the end."""

    group: str
    before: str | None
    owner: str | None
    phase: str
    reason: str
    served: bool


class Prediction(msgspec.Struct, frozen=True, kw_only=True):
    """What would happen."""

    question: str
    leader: str
    """Who leads now."""
    leader_after: str | None
    answer: str
    """What an operator would be told: begun, or why not. Empty: nobody asked."""
    decisions: list[Made]
    refusals: list[NotMade]
    moves: list[Moved]
    groups: list[GroupEnd]
    unserved: list[str]
    at_rest_after: float | None
    """Seconds until nothing changes any more; None: that was not reached."""
    removed: dict[str, str | None] = {}
    """Groups that the new cluster file lacks, and who may run each."""
    missing: list[str]
    """Places that did not tell their state: taken for lost already."""
    assumptions: tuple[str, ...] = ASSUMPTIONS


def predict(
    text: str, snapshots: dict[str, Snapshot], new: ClusterFile | None = None
) -> Prediction:
    """Answer the question `text`. Raises BadQuestion and NoAnswer.

    `new` is the cluster file that the question names, if it is about one.
    """
    if not snapshots:
        raise NoAnswer(
            "no decider reported its state",
            place="the cluster",
            cure="are deciders running? See `holdfast status`",
        )
    cluster = next(iter(snapshots.values())).state.cluster
    question = parse(text, cluster)
    world = World(snapshots)
    leader = world.leader()
    if leader is None:
        raise NoAnswer(
            "there is no leader now", place="the cluster", cure="ask again in a few seconds"
        )
    before = {name: record.owner for name, (record, _) in world.records.items()}
    if new is not None:
        world.configure(new)
    _change(world, question, cluster)
    rested = _to_rest(world)
    made, refused, moves, elected = _outcomes(world)
    if new is not None and made:
        made = _with_causes(made, snapshots, cluster, new)
    kept = (new or cluster).groups
    groups = _groups(world, before, list(kept))
    return Prediction(
        question=text,
        leader=leader,
        leader_after=elected or world.leader(),
        answer=_answer(world, question),
        decisions=made,
        refusals=refused,
        moves=moves,
        groups=groups,
        unserved=[end.group for end in groups if not end.served],
        at_rest_after=round(world.changed_at, 3) if rested else None,
        removed={name: before.get(name) for name in cluster.groups if name not in kept},
        missing=[place for place in cluster.cluster.all_voters() if place not in snapshots],
        assumptions=ASSUMPTIONS + (OF_MIGRATIONS,) * any(one.live for one in made),
    )


def _with_causes(
    made: list[Made], snapshots: dict[str, Snapshot], old: ClusterFile, new: ClusterFile
) -> list[Made]:
    """Mark the decisions that would also be made without the new file.

    A group with other resources is left out, because the change may be what lets its start succeed.
    """
    unchanged = World(snapshots)
    _to_rest(unchanged)
    regardless = {
        (decision.group, decision.source, decision.target)
        for decision in _outcomes(unchanged)[0]
        if decision.group in new.groups
        and same(old.groups[decision.group].resources, new.groups[decision.group].resources)
    }
    return [
        replace(decision, anyway=(decision.group, decision.source, decision.target) in regardless)
        for decision in made
    ]


def _change(world: World, question: Question, cluster: ClusterFile) -> None:
    match question.change:
        case "lost" | "silent":
            world.remove(question.subject, silent=question.change == "silent")
        case "machine":
            for place in cluster.places():
                if machine_of(cluster, place) == question.subject:
                    world.remove(place, silent=False)
                    world.without_machine.add(place)
        case "fails":
            record = world.records.get(question.subject)
            owner = record[0].owner if record else None
            runs = world.hosts[owner].groups if owner in world.hosts else {}
            if owner is None or question.subject not in runs:
                raise NoAnswer(
                    "it is not running, so it cannot fail",
                    place=f"group {question.subject}",
                    cure="see `holdfast status`",
                )
            world.fail(owner, question.subject)
        case "switchover" | "stop" | "start":
            world.ask(
                GroupRequest(
                    action=question.change,
                    group=question.subject,
                    target=question.target,
                    operator="whatif",
                )
            )
        case "on" | "off" | "drain":
            ends = question.change == "off"
            world.ask(
                MaintenanceRequest(
                    action="off" if ends else "on",
                    scope=question.scope,
                    name=question.subject,
                    seconds=None if ends else 2 * LONGEST,
                    drain=question.change == "drain",
                    reason="whatif",
                    operator="whatif",
                )
            )
            if question.change == "drain" and not any(
                isinstance(one, Refused) for one in world.answers
            ):
                _empty(world, question.subject)


def _empty(world: World, node: str) -> None:
    """Ask each group there to leave, as `holdfast node drain` does: again if another has left."""

    def present() -> list[str]:
        return [name for name, (record, _) in world.records.items() if record.owner == node]

    def wait() -> None:
        world.run(SLICE)
        while world.now < LONGEST and _moving(world):
            world.run(SLICE)

    wait()
    asked: list[str] = []
    while asked != present():
        asked = present()
        for group in asked:
            if group in present():
                world.ask(GroupRequest(action="switchover", group=group, operator="whatif"))
                wait()


def _moving(world: World) -> bool:
    return any(record.phase in MOVING for record, _ in world.records.values())


def _to_rest(world: World) -> bool:
    """Let time pass until nothing changes any more; whether that was reached."""
    while world.now < LONGEST:
        world.run(SLICE)
        quiet = world.now - world.changed_at >= QUIET
        if quiet and not _moving(world) and not world.precaution_pending():
            return True
    return False


def _outcomes(world: World) -> tuple[list[Made], list[NotMade], list[Moved], str | None]:
    made, refused, moves, elected = list[Made](), list[NotMade](), list[Moved](), None
    for at, draft in world.emitted:
        when: dict[str, Any] = {"at": round(at, 3)}
        match draft.data:
            case DecisionMade() as data:
                made.append(
                    Made(
                        **when,
                        group=data.group,
                        rule=data.rule,
                        kind=data.kind,
                        source=data.source,
                        target=data.target,
                        alternatives=data.alternatives,
                        live=data.live is True,
                    )
                )
            case DecisionRefused() as data:
                refused.append(
                    NotMade(**when, group=data.group, rule=data.rule, reason=data.reason)
                )
            case MoveCompleted() as data:
                moves.append(Moved(**when, group=data.group, node=data.node, phases=data.phases))
            case LeaderElected() as data:
                elected = data.leader
            case _:
                pass
    return made, refused, moves, elected


def _groups(world: World, before: dict[str, str | None], names: list[str]) -> list[GroupEnd]:
    ends = []
    for name in names:
        record = world.records[name][0] if name in world.records else None
        owner = record.owner if record else None
        host = world.hosts.get(owner) if owner else None
        report = host.groups.get(name) if host is not None and host.state == "on" else None
        ends.append(
            GroupEnd(
                group=name,
                before=before.get(name),
                owner=owner,
                phase=record.phase if record else Phase.STOPPED,
                reason=record.reason if record else "",
                served=report is not None and report.state == "active" and not report.unserved,
            )
        )
    return ends


def _answer(world: World, question: Question) -> str:
    if question.change not in ("switchover", "stop", "start", "drain", "on", "off"):
        return ""
    if not world.answers:
        return "no decider answers"
    reply = world.answers[0]
    return f"refused: {reply.reason}" if isinstance(reply, Refused) else "begun"
