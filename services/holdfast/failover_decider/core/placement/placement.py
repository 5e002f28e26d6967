"""Chooses the node for a group, and gives the reason against every other node."""

from collections.abc import Callable
from itertools import chain

import msgspec

from holdfast.config.model import VolumeResource
from holdfast.config.placement import Options, entangled, place
from holdfast.config.volume_check import copied
from holdfast.diagnosis import advisory
from holdfast.events.fields import Health, Layer, volume_entity
from holdfast.events.ownership import Alternative
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.placement import constraints, copies, layers, sites
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.overrides import Mark
from holdfast.ownership import Phase
from holdfast.rules import Rule

_WAITS_FOR_OTHERS = ("", Rule.REQUIRES, Rule.START_STOPPED, Rule.MOVE_BLOCKED)
"""A group that is refused by any other rule may never start, so no node is kept for it."""


class Choice(msgspec.Struct, frozen=True):
    """The best node, if there is one, and the reasons against the others."""

    target: str | None
    alternatives: list[Alternative]

    def reasons(self, node: str | None = None) -> str:
        """Why not, in words: of one node, or of all that were passed over."""
        reasons = [a for a in self.alternatives if node in (None, a.choice)] or self.alternatives
        return "; ".join(f"{a.choice}: {a.rejected_because}" for a in reasons)

    def nobody(self) -> str:
        """That no node may run it, and why each may not."""
        return f"no node may run it: {self.reasons()}"


def choose(
    state: State,
    group: str,
    now: float,
    tried: list[str],
    wanted: str | None = None,
    home: str | None = None,
    orderly: bool = False,
    against: Callable[[NodeView], str] | None = None,
) -> Choice:
    """Return the wanted node if it may run the group, and else the best one that may.

    That is the first in the group's `nodes` that leaves a place for its followers and for the other
    waiting groups. Nodes whose copy of a volume lacks something come last, before them those with a
    failing layer, those that are not ready, those in quarantine, degraded ones, then those that
    leave a wish open.

    `tried` are boots on which the group already failed in this move. `home` is where it ran before
    the move: it may go back there although somebody works on that node. `orderly`: it is stopped
    where it runs before it starts elsewhere. `against` gives further reasons that exclude a node.
    """
    layout = constraints.layout(state)
    rejected: list[Alternative] = []
    fit: list[str] = []
    eligible: dict[str, list[list[str]]] = {}
    for name in state.cluster.groups[group].nodes:
        view = state.nodes[name]
        unfit = _unfit(state, group, view, now, tried, home, orderly)
        barred = unfit or sites.forbid(state, group, name, wanted)
        if not barred and against is not None:
            barred = against(view)
        if not barred:
            fit.append(name)
        if reason := unfit or layout.reason(group, name) or barred:
            rejected.append(_passed_over(name, reason))
        else:
            eligible[name] = [*_drawbacks(state, group, view), layout.misgivings(group, name)]
    if not eligible:
        return Choice(None, rejected)
    ranked = sorted(eligible, key=lambda name: (name != wanted, *map(bool, eligible[name])))
    best: str | None = ranked[0]
    if best != wanted and group in entangled(state.cluster):
        planned = plan(state, now, {group: _ranks(state, group, fit)})
        node = planned.pop(group, None)
        best = node if node is None or node in eligible else best
        if best is None and constraints.missing(state, group):
            waits = constraints.waits_for(constraints.missing(state, group))
            return Choice(None, rejected + [_passed_over(name, waits) for name in eligible])
        for name in ranked[: ranked.index(best)] if best else ranked:
            others = ", ".join(list(planned)[:8])
            why = f"another choice suits the groups that are placed with it: {others}"
            eligible[name].insert(0, [why if best else f"its place is needed for {others}"])
    for name, drawbacks in eligible.items():
        if name != best:
            rejected.append(_passed_over(name, next(chain(*drawbacks), f"{best} comes before it")))
    return Choice(best, rejected)


def _passed_over(node: str, reason: str) -> Alternative:
    return Alternative(choice=node, rejected_because=reason)


def plan(state: State, now: float, asked: Options) -> dict[str, str]:
    """Place the `asked` groups together with all that wait for a node, and with their followers."""
    groups, places = state.cluster.groups, constraints.occupied(state)
    tied = entangled(state.cluster)
    names = [
        name for name in groups if name in asked or (name in tied and _waits(state, name, now))
    ]
    options = {name: asked[name] if name in asked else able(state, name, now) for name in names}
    for name in names:
        places[name] = [node for node in places[name] if _lives(state, node, now)]
    for leader in names:  # grows by each follower
        for name, policy in groups.items():
            if leader in policy.together_with and name not in options and places[name]:
                # A group that runs nowhere joins a follower that has gone ahead, if it can.
                there = places[name][-1]
                joins = not places[leader] and there in options[leader]
                options[name] = {there: ()} if joins else able(state, name, now)
                names.append(name)
    new = [name for name in names if not state.groups[name].record.epoch]
    return place(state.cluster, places, {g: options[g] for g in groups if g in options}, new)


def _waits(state: State, group: str, now: float) -> bool:
    """Return whether the group is to start as soon as it has a node and what it requires."""
    view = state.groups[group]
    record = view.writing or view.record
    if record.ordered_down and not (record.intent and record.intent.by_file):
        return False
    if not state.cluster.groups[group].enabled or view.refused[0] not in _WAITS_FOR_OTHERS:
        return False
    if record.owner is None or record.phase == Phase.FENCING:
        return constraints.target(record) is None
    return record.phase == Phase.ACTIVE and not _lives(state, record.owner, now)


def _lives(state: State, node: str, now: float) -> bool:
    return node in state.nodes and alive(state, state.nodes[node], now)


def able(state: State, group: str, now: float) -> dict[str, tuple[bool, ...]]:
    """Return the nodes that could run the group if no other group were there, with their ranks."""
    record = state.groups[group].writing or state.groups[group].record
    tried = record.intent.tried if record.intent and record.phase == Phase.HELD else []
    fit = [
        name
        for name in state.cluster.groups[group].nodes
        if not _unfit(state, group, state.nodes[name], now, tried, None, False)
        and not sites.forbid(state, group, name, None)
    ]
    return _ranks(state, group, fit)


def _ranks(state: State, group: str, nodes: list[str]) -> dict[str, tuple[bool, ...]]:
    """Return which drawbacks each node has. No group takes a worse copy to suit other groups."""
    ranks = {name: tuple(map(bool, _drawbacks(state, group, state.nodes[name]))) for name in nodes}
    whole = {name: rank for name, rank in ranks.items() if not rank[0]}
    if whole != ranks and all(constraints.layout(state).forbids(group, name) for name in whole):
        return ranks
    return whole


def alive(state: State, view: NodeView, now: float) -> bool:
    """Whether the node beats and nothing has been begun against it."""
    return (
        view.boot is not None
        and view.suspicion is None
        and view.revoked is None
        and view.clock > 0
        and now - view.heard < state.timing.suspect_after
    )


def well(state: State, view: NodeView, now: float) -> bool:
    """Whether nothing at all speaks against the node."""
    holds = view.recovery is not None and view.recovery.lease_valid and not view.recovery.leaving
    return alive(state, view, now) and holds and not _complaints(view)


def marked(state: State, kind: str, scope: Scope, name: str | None) -> Mark | None:
    """The maintenance or quarantine on that thing, if it is stored."""
    for mark in state.overrides.stored.marks:
        if (mark.kind, mark.scope, mark.name) == (kind, scope, name):
            return mark
    return None


def failed_start(state: State, group: str, node: str) -> str:
    """That the group's last start failed on the node's present boot, and why; else empty."""
    why = state.groups[group].record.failed_starts.get(state.nodes[node].boot or "")
    return "" if why is None else f"its last start on {node} failed: {why}"


def only_failed_standbys(state: State, view: GroupView, now: float) -> str:
    """Why the active group's start failed on every other node that may run it; else empty."""
    record = view.record
    if record.phase != Phase.ACTIVE or not record.failed_starts:
        return ""
    others = [name for name in state.cluster.groups[view.group].nodes if name != record.owner]
    standbys = [name for name in others if not why_not(state, view.group, name, now)]
    failed = [failed_start(state, view.group, name) for name in standbys]
    return "; ".join(failed) if all(failed) else ""


def why_not(state: State, group: str, node: str, now: float, *, asked: bool = False) -> str:
    """Why a node may not run a group now; empty if it may. `asked`: by an operator's switchover."""
    across = asked and node in state.cluster.distant_from(state.groups[group].record.owner or "")
    unfit = _unfit(state, group, state.nodes[node], now, [], None, orderly=across)
    unfit = unfit or constraints.layout(state).reason(group, node)
    return unfit or sites.forbid(state, group, node, node if asked else None) or ""


def _unfit(
    state: State,
    group: str,
    view: NodeView,
    now: float,
    tried: list[str],
    home: str | None,
    orderly: bool,
) -> str | None:
    if view.boot is None:
        return "it has not been heard"
    if not alive(state, view, now):
        return "its pulse is no longer heard"
    if view.recovery is None or not view.recovery.lease_valid:
        return "its recovery holds no valid lease"
    if view.recovery.leaving:
        return view.recovery.leaving
    if view.recovery.booting:
        return f"it is booting: {view.recovery.booting}"
    if view.recovery.watchdog is not None and view.recovery.watchdog.problem:
        return f"its watchdog cannot be armed: {view.recovery.watchdog.problem}"
    if view.boot in tried:
        record = state.groups[group].record
        runs = orderly and record.phase == Phase.ACTIVE and record.owner == view.node
        return "it runs there now" if runs else "the group already failed there"
    if unable := _unable(state, group, view, now):
        return f"it cannot run there: {unable}"
    if (own := view.report(group)) and own.instance_failure:
        return own.instance_failure
    work = marked(state, "maintenance", Scope.NODE, view.node)
    if work is not None and view.node != home:
        return f"it is in maintenance: {work.reason}"
    return _without_storage(state, group, view) or copies.forbid(
        state, group, view, orderly=orderly
    )


def _unable(state: State, group: str, view: NodeView, now: float) -> str:
    """What its recovery reports against it, in a pulse or a recent preflight."""
    report, known = view.report(group), state.groups[group]
    preflight = known.preflight(view, now)
    if known.record.owner == view.node and known.record.phase == Phase.ACTIVE:
        return ""  # what was said there is about stopping it
    return (report.unable if report else "") or (preflight.unable if preflight else "")


def _without_storage(state: State, group: str, view: NodeView) -> str | None:
    complaints = [
        signal
        for signals in view.signals.values()
        for signal in signals
        if signal.layer == Layer.STORAGE
    ]
    if not complaints:
        return None
    volumes = {
        volume_entity(resource.volume)
        for resource in state.cluster.groups[group].resources.values()
        if isinstance(resource, VolumeResource)
    } - {volume_entity(name) for name in copied(state.cluster)}
    for signal in complaints:
        if signal.entity in volumes:
            return f"its {signal.entity} is {signal.state}: {signal.reason}"
    return None


def doubts(state: State, group: str, view: NodeView) -> list[str]:
    """The drawbacks of a node for which a group that still serves is not moved there."""
    return list(chain(*_grave_drawbacks(state, group, view)))


def _drawbacks(state: State, group: str, view: NodeView) -> list[list[str]]:
    """What speaks against a node that may run the group, the weightiest first."""
    return [*_grave_drawbacks(state, group, view), _complaints(view)]


def _grave_drawbacks(state: State, group: str, view: NodeView) -> list[list[str]]:
    diagnose = layers.any_failed(view)
    failing = layers.failing(layers.signals_for(state, view, group)) if diagnose else None
    mark = marked(state, "quarantine", Scope.NODE, view.node)
    quarantine = [f"it is in quarantine: {mark.reason}"] if mark else []
    report = view.report(group)
    doubt = report and (report.obstacle or (report.instance and report.instance.problem))
    return [
        copies.misgivings(state, group, view),
        [failing.text] if failing else [],
        [f"it is not ready: {doubt}"] if doubt else [],
        quarantine,
    ]


def _complaints(view: NodeView) -> list[str]:
    """What the layers below the applications have to say against a node."""
    return [
        f"{signal.layer}: {signal.reason}"
        for signals in view.signals.values()
        for signal in signals
        if signal.node == view.node
        and signal.layer != Layer.APPLICATION
        and signal.state in (Health.DEGRADED, Health.FAILED)
        and not advisory(signal)
    ]
