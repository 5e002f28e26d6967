"""Summarises each group, node and volume in the terms of the public events, and finds changes."""

from collections.abc import Container, Iterator
from typing import Literal

import msgspec

from holdfast.config.volume_check import copied
from holdfast.events.fields import Health, Layer, group_entity, node_entity, volume_entity
from holdfast.events.ownership import MoveKind
from holdfast.events.standings import GroupStanding
from holdfast.failover_decider.core import cures
from holdfast.failover_decider.core.nodes.silence import leaves
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules import causes, live, maintenance, precautions
from holdfast.failover_decider.core.rules.rest import at_rest
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.failover_decider.status.reply import life
from holdfast.ownership import Intent, Phase
from holdfast.probes import WORKED_ON
from holdfast.structs import replace
from holdfast.wire import GroupReport
from holdfast.wire.volumes import VolumePulse

FORCED = (MoveKind.FAILOVER, MoveKind.RELOCATE)
_PHASES: dict[Phase, GroupStanding] = {
    Phase.STOPPED: "stopped",
    Phase.FENCING: "fencing",
    Phase.STOPPING: "stopping",
    Phase.STARTING: "starting",
    Phase.HELD: "down",
}
STEADY = 5.0
"""Seconds for which a group must serve before its incident is over: a program that ends again at
once after each start is one outage, not several."""
PAUSE_WITHIN = 5.0
"""Seconds for which the handover of a live migration is no change of the group's state."""
BLOCKED_AFTER = 10.0
"""Seconds for which a volume may be frozen: a promotion, or the removal of a lost copy, takes less.
"""


class GroupSummary(msgspec.Struct, frozen=True):
    """One group."""

    group: str
    state: GroupStanding
    node: str | None
    epoch: int
    reason: str = ""
    unwanted: bool = False
    """It does not serve, and neither an operator nor an orderly move is why."""
    command: str = ""
    """What a person has to type for it."""
    steady: bool = False
    """It has served for a while."""
    unwell_for: float = 0.0
    """Once it is steady: the seconds for which it was active before all its checks passed."""
    silent_for: float = 0.0
    """Seconds between its node's last sign of life and the signal that began `after`."""
    down_for: float | None = None
    """Of a live migration that has failed: seconds without service before this phase."""
    serves_by: str = ""
    """The event with which it became active, if known; its id tells the time."""
    cause: str = ""
    """The name of the cause of an outage, if it is known."""
    after: Cause | None = None

    @property
    def entity(self) -> str:
        """The subject of events about it."""
        return group_entity(self.group)


class NodeSummary(msgspec.Struct, frozen=True):
    """One host."""

    node: str
    state: Literal["alive", "suspected", "dead", "off"]
    reason: str = ""
    after: Cause | None = None

    @property
    def entity(self) -> str:
        """The subject of events about it."""
        return node_entity(self.node)


class VolumeSummary(msgspec.Struct, frozen=True):
    """One replicated volume."""

    volume: str
    state: Literal["redundant", "degraded", "frozen", "unknown"]
    primary: str | None
    epoch: int
    in_sync: list[str]
    behind: list[str]
    blocked: bool = False
    """It has been frozen for a while."""
    after: Cause | None = None

    @property
    def entity(self) -> str:
        """The subject of events about it."""
        return volume_entity(self.volume)


Summary = GroupSummary | NodeSummary | VolumeSummary


def same(one: Summary, other: Summary | None) -> bool:
    """Whether there is nothing new to tell, whatever it follows from."""
    return other is not None and replace(one, after=None) == replace(other, after=None)


def summaries(state: State, now: float, without: Container[str] = ()) -> Iterator[Summary]:
    """Everything of which something is known, but for the groups in `without`."""
    for group in state.groups.values():
        if group.group not in without and (one := _group(state, group, now)) is not None:
            one = _with_cure(state, group, one, now)
            yield replace(one, cause=causes.of_outage(state, group)) if one.unwanted else one
    young = now - state.started < state.timing.ttl
    for node in state.nodes.values():
        known = life(state, node, now)
        if known != "unseen" or not young:
            yield _node(node, "off" if known == "unseen" else known)
    for volume, described in copied(state.cluster).items():
        copies = {
            node.node: copy
            for node in state.nodes.values()
            if alive(state, node, now) and (copy := node.copy(volume)) is not None
        }
        if copies or not young:
            yield _volume(volume, list(described.members), copies)


def _with_cure(state: State, view: GroupView, one: GroupSummary, now: float) -> GroupSummary:
    """What waits for a person is an incident unless it serves; announced work is none."""
    cure = cures.of_group(state, view, now)
    if cure is None:
        if cures.passing(state, view, now):
            return replace(one, state="starting", unwanted=_forced(view.record.intent))
        planned = view.record.phase == Phase.ACTIVE and maintenance.over(state, view) is not None
        return replace(one, unwanted=False) if planned else one
    refused = view.refused[1]
    reason = refused if f"`{cure.command}`" in refused and one.state != "down" else one.reason
    return replace(
        one,
        reason=cures.explained(reason, cure),
        command=cure.command,
        unwanted=one.state not in ("active", "stopped"),
    )


def _group(state: State, view: GroupView, now: float) -> GroupSummary | None:
    """None: nobody has said yet how it is."""
    record, intent = view.record, view.record.intent
    if record.phase == Phase.ACTIVE or record.migration in ("preparing", "sending"):
        return _owned(state, view, now)
    if record.migration == "arrived" and now - view.phase_since < PAUSE_WITHIN:
        return None
    if record.epoch == 0 and record.phase == Phase.STOPPED:
        return None
    if record.phase == Phase.HELD and view.writing is not None:
        return None  # why it is held is outdated, and what follows is being stored
    after = view.changed or (Cause(intent.incident, intent.cause) if intent else None)
    state_name = _PHASES[record.phase]
    fenced = record.phase == Phase.FENCING and intent is not None and bool(intent.live)
    if record.ordered_down and record.phase == Phase.HELD:
        state_name = "stopped"
    return GroupSummary(
        group=view.group,
        state=state_name,
        node=record.owner,
        epoch=record.epoch,
        reason=record.reason or (intent.failure if intent else ""),
        unwanted=not record.ordered_down
        and (record.phase == Phase.HELD or _forced(intent) or fenced),
        silent_for=intent.spent.get("suspect", 0.0) if intent else 0.0,
        down_for=_down_for(intent),
        after=after,
    )


def _down_for(intent: Intent | None) -> float | None:
    if intent is None or "migrate" not in intent.spent:
        return None
    serving = ("decide", "prepare", "migrate")
    return sum(seconds for phase, seconds in intent.spent.items() if phase not in serving)


def _forced(intent: Intent | None) -> bool:
    """Whether a failure is the reason for the move, or for its going on."""
    return intent is not None and (intent.kind in FORCED or intent.unplanned or bool(intent.tried))


def _owned(state: State, view: GroupView, now: float) -> GroupSummary | None:
    """The record says that it runs; its owner says how."""
    record = view.record
    assert record.owner is not None
    owner = state.nodes.get(record.owner)
    report = owner.report(view.group) if owner is not None else None
    if owner is None or report is None or report.epoch != record.epoch:
        return None
    if owner.suspicion is not None:
        silent = f"{owner.node} is silent"
        unknown = _of_owner(view, "unknown", silent, unwanted=False, after=owner.suspicion.cause)
        return replace(unknown, silent_for=owner.suspicion.raised - owner.suspicion.since)
    if _outdated(view, report, now) or _record_may_lag(state, view, report, now):
        return None
    after = Cause(report.incident, report.event) if report.incident and report.event else None
    match "active" if record.migration and report.state == "stopping" else report.state:
        case "active" if report.unrestored:
            return _of_owner(view, "failed", report.reason, unwanted=True, after=after)
        case "active" if report.withheld:
            named = Cause(report.withheld.incident, report.withheld.event)
            return _of_owner(view, "failed", report.reason, unwanted=True, after=named)
        case "active" if report.unserved and (instance := report.instance):
            if instance.incident and instance.event:
                after = Cause(instance.incident, instance.event)
            return _of_owner(view, "failed", report.unserved, unwanted=True, after=after)
        case "active":
            active = _of_owner(view, "active", "", unwanted=False, after=view.changed or after)
            # UUIDv7s sort by time: the later of the move's end and a local restart's.
            ends = [view.changed.cause if view.changed else "", report.event or ""]
            return replace(active, serves_by=max(ends))
        case "starting":  # the confirmation of the start has overtaken the owner's next pulse
            return _of_owner(view, "starting", "", unwanted=False, after=after)
        case "unknown":
            return _of_owner(view, "unknown", report.reason, unwanted=False, after=after)
        case "stopped" | "stopping" if leaves(owner):
            return _of_owner(view, "stopping", owner_leaves(owner), unwanted=False, after=after)
        case "stopped" | "failed" if cures.refuses(view) and view.writing is None:
            reason = "; ".join(filter(None, [report.reason, view.refused[1]]))
            waits = cures.standby_starts(state, view, now)  # else nothing can be done
            return _of_owner(
                view, "failed" if waits else "down", reason, unwanted=True, after=after
            )
        case "stopped" | "failed":
            return _of_owner(view, "failed", report.reason, unwanted=True, after=after)
        case _:
            return _of_owner(
                view, report.state, report.reason, unwanted=not report.planned, after=after
            )


def _record_may_lag(state: State, view: GroupView, report: GroupReport, now: float) -> bool:
    """Whether the report may show a live migration that a new leader's record does not have yet."""
    new = (
        not view.record.migration
        and not view.confirmed
        and now - state.leading_since < precautions.NEW_LEADER_WAITS
    )
    return new and report.state in ("stopping", "stopped") and live.is_live(state, view.group)


def _outdated(view: GroupView, report: GroupReport, now: float) -> bool:
    """Whether the report shows a step of a live migration that is over, or is about to be."""
    if view.record.migration:
        return view.record.migration == "sending" and report.state == "stopped"
    just_ended = bool(view.record.last_migration) and now - view.phase_since < PAUSE_WITHIN
    return just_ended and report.state in ("starting", "stopping")


def owner_leaves(owner: NodeView) -> str:
    """Why a group stops although nobody asked for that."""
    return f"{owner.node} shuts down"


def _of_owner(
    view: GroupView, state: GroupStanding, reason: str, *, unwanted: bool, after: Cause | None
) -> GroupSummary:
    record = view.record
    return GroupSummary(
        group=view.group,
        state=state,
        node=record.owner,
        epoch=record.epoch,
        reason=reason,
        unwanted=unwanted,
        after=after,
    )


def _node(view: NodeView, state: Literal["alive", "suspected", "dead", "off"]) -> NodeSummary:
    after = view.revoked or (view.suspicion.cause if view.suspicion else view.seen)
    reason = view.recovery.leaving if view.recovery and state != "alive" else ""
    return NodeSummary(node=view.node, state=state, reason=reason, after=after)


def _volume(volume: str, members: list[str], copies: dict[str, VolumePulse]) -> VolumeSummary:
    """`copies`: what the nodes that are heard say. The newest record counts."""
    if not copies:
        return VolumeSummary(volume, "unknown", None, 0, [], members)
    # A deposed primary that was cut off is heard again before it learns of its successor.
    source, newest = max(
        copies.items(), key=lambda one: (one[1].record, one[1].role == "primary", one[1].epoch)
    )
    primary = source if newest.role == "primary" else None
    whole = {*newest.in_sync, *newest.following}
    in_sync = [node for node in members if node in whole and node in copies]
    behind = [node for node in members if node not in in_sync]
    state: Literal["redundant", "degraded", "frozen"] = "degraded" if behind else "redundant"
    if newest.frozen:
        state = "frozen"
    return VolumeSummary(volume, state, primary, newest.record, in_sync, behind)


class ChangeTracker:
    """What one leader has seen so far."""

    def __init__(self) -> None:
        self._last: dict[str, Summary] = {}
        self._serves_since: dict[str, float] = {}
        self._active_since: dict[str, float] = {}
        self._frozen_since: dict[str, float] = {}

    def __bool__(self) -> bool:
        return bool(self._last)

    def changes(self, state: State, now: float) -> Iterator[Summary]:
        """What is otherwise than when it was last looked at."""
        unchanged = {name for name, view in state.groups.items() if self._still(state, view, now)}
        for one in summaries(state, now, unchanged):
            if isinstance(one, GroupSummary):
                one = self._steady(state, one, now)
            elif isinstance(one, VolumeSummary):
                one = self._blocked(one, now)
            if not same(one, self._last.get(one.entity)):
                self._last[one.entity] = one
                yield one

    def forget(self, entity: str) -> None:
        """It is a change the next time, whatever it is then."""
        self._last.pop(entity, None)

    def _still(self, state: State, view: GroupView, now: float) -> bool:
        """Whether the group serves as it was last seen to."""
        last, since = self._last.get(group_entity(view.group)), self._serves_since.get(view.group)
        return (
            since is not None
            and isinstance(last, GroupSummary)
            and (last.epoch, last.reason, last.steady)
            == (view.record.epoch, "", now - since >= STEADY)
            and at_rest(state, view)
            and (last.steady or not _unwell(state, last))
        )

    def _blocked(self, one: VolumeSummary, now: float) -> VolumeSummary:
        if one.state != "frozen":
            self._frozen_since.pop(one.volume, None)
            return one
        since = self._frozen_since.setdefault(one.volume, now)
        return replace(one, blocked=now - since >= BLOCKED_AFTER)

    def _steady(self, state: State, one: GroupSummary, now: float) -> GroupSummary:
        """Return the summary, which is steady once all of the group has been well for a while."""
        if one.state != "active":
            self._serves_since.pop(one.group, None)
            self._active_since.pop(one.group, None)
            return one
        active_since = self._active_since.setdefault(one.group, now)
        since = self._serves_since.setdefault(one.group, now)
        if now - since >= STEADY:
            return replace(one, steady=True, unwell_for=since - active_since)
        if _unwell(state, one):
            self._serves_since[one.group] = now
        return one


def _unwell(state: State, summary: GroupSummary) -> bool:
    """Return whether a resource of an active group fails its checks, or is down for others."""
    return any(
        signal.probe in WORKED_ON
        or (signal.state is Health.FAILED and signal.layer is Layer.APPLICATION)
        for signal in layers.signals_for(state, state.nodes[summary.node or ""], summary.group)
    )
