"""The reply to `holdfast status`, built from the leader's state."""

from typing import Literal

from holdfast.config import machines
from holdfast.config.volume_check import copied
from holdfast.events.fields import path_probe
from holdfast.failover_decider.core import cures
from holdfast.failover_decider.core.moves import former_owners
from holdfast.failover_decider.core.nodes import (
    device_checks,
    duplicates,
    monitors,
    quorum,
    silence,
)
from holdfast.failover_decider.core.nodes.boots import awaited
from holdfast.failover_decider.core.overrides import left
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import alive, choose, failed_start
from holdfast.failover_decider.core.placement.redundancy import losses
from holdfast.failover_decider.core.requests.scheduled import obstacle
from holdfast.failover_decider.core.rules import (
    blockers,
    instances,
    live,
    maintenance,
    planned,
    retry,
)
from holdfast.failover_decider.core.rules.verdicts import DISABLED
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.failover_decider.status.rehearsals import rehearsals
from holdfast.ids import moment
from holdfast.overrides import Mark, Switchover, utc
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.prose import shortened
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import (
    GroupReport,
    GroupStatus,
    LossStatus,
    MarkStatus,
    NodeStatus,
    PathStatus,
    ScheduledStatus,
    StatusReply,
)
from holdfast.wire.replies import MigrationStatus
from holdfast.wire.volumes import VolumePulse, VolumeStatus


def status(state: State, now: float, wall: float = 0.0, *, brief: bool = False) -> StatusReply:
    """The whole cluster; pure. `wall`: the Unix time. `brief`: see `StatusRequest`."""
    unbearable = {} if brief else losses(state, now)
    stored = state.overrides.stored
    blocked = {} if brief else _blocked(state, now)
    return StatusReply(
        cluster=state.cluster.cluster.name,
        configuration=state.configuration,
        leader=state.place,
        leader_term=state.leadership.term,
        silent_voters=sorted(state.silent_voters),
        voters_silent_for={} if brief else quorum.silences(state, now),
        notices=_notices(state),
        notice_probes=state.notice_probes or {},
        notice_codes=_notice_codes(state),
        paths=_paths(state),
        nodes=[_node(state, view, now) for view in state.nodes.values()],
        groups=[
            _group(state, view, now, blocked.get(name, "")) for name, view in state.groups.items()
        ],
        marks=[_mark(state, mark, now) for mark in stored.marks if _is_shown(state, mark)],
        scheduled=[
            _scheduled(state, one, now) for one in stored.switchovers if one.group in state.groups
        ],
        volumes=[
            _copy(state, view.node, pulse, heard=alive(state, view, now))
            for view in state.nodes.values()
            for pulse in view.volumes
        ],
        unreported_copies=_unreported_copies(state, now),
        unbearable=[_loss(state, node, why, now) for node, why in unbearable.items()],
        loading=not (state.buckets_lost or (state.records_loaded and state.buckets_checked)),
        rehearsals=[] if brief else rehearsals(state, now, wall),
    )


def _blocked(state: State, now: float) -> dict[str, str]:
    """Return, by group, the first finding for which a drain of its owner would be refused."""
    owners = {
        one.record.owner for one in state.groups.values() if blockers.has_findings(state, one)
    }
    return {
        group: shortened(found[0].text, 600)
        for owner in filter(None, owners)
        for group, found in blockers.of_node(state, owner, now).items()
    }


def _loss(state: State, node: str, reason: str, now: float) -> LossStatus:
    cure = cures.of_loss(state, node, now)
    back = None if cure else cures.way_back(state, node, now)
    return LossStatus(
        node=node,
        reason=cures.explained(reason, cure or back),
        command=cures.command(cure),
        way_back=cures.command(back),
    )


def _is_shown(state: State, mark: Mark) -> bool:
    """Return whether a mark is about something that the configuration has.

    A removed node's maintenance is shown if it expires: `node remove` looks for that one to end it.
    """
    if mark.scope == "node":
        return mark.name in state.nodes or (mark.kind == "maintenance" and mark.left is not None)
    return mark.scope != "group" or mark.name in state.groups


def _mark(state: State, mark: Mark, now: float) -> MarkStatus:
    cure = cures.of_mark(mark)
    return MarkStatus(
        kind=mark.kind,
        scope=mark.scope,
        name=mark.name,
        reason=cures.explained(mark.reason, cure),
        operator=mark.operator,
        incident=mark.incident,
        left=left(state.overrides, mark, now),
        drained=mark.drained,
        network=mark.network,
        hosts=mark.hosts or [],
        command=cures.command(cure),
    )


def _scheduled(state: State, one: Switchover, now: float) -> ScheduledStatus:
    return ScheduledStatus(
        group=one.group,
        target=one.target,
        at=utc(one.at),
        operator=one.operator,
        reason=one.reason,
        incident=one.id,
        obstacle=shortened(obstacle(state, one, now), 400),
        offline=one.offline is True,
    )


def _copy(state: State, node: str, pulse: VolumePulse, *, heard: bool) -> VolumeStatus:
    """What a node that is silent said of its copy is over: it misses what is written since."""
    if not heard and pulse.standing in ("in_sync", "following"):
        problem = pulse.problem or "not heard: what it lacks is not known"
        pulse = replace(pulse, standing="behind", problem=problem)
    elif pulse.standing in ("in_sync", "following") and _taken_out(state, node, pulse):
        pulse = replace(pulse, standing="behind")
    return VolumeStatus(node=node, heard=heard, pulse=pulse)


def _taken_out(state: State, node: str, copy: VolumePulse) -> bool:
    """A node that was cut off is heard again before it has read that it counts no more.

    The primary has the latest record. A stopped volume has no primary, so every copy counts.
    """
    others = [
        other
        for view in state.nodes.values()
        if view.node != node and view.suspicion is None and (other := view.copy(copy.volume))
        if other.in_sync and other.record >= copy.record
    ]
    if any(one.role == "primary" for one in (copy, *others)):
        others = [other for other in others if other.role == "primary"]
    return any(node not in (*other.in_sync, *other.following) for other in others)


def _unreported_copies(state: State, now: float) -> dict[str, list[str]]:
    views = state.nodes.values()
    named = {(one.volume, m.node) for view in views for one in view.volumes for m in one.members}
    missing: dict[str, list[str]] = {}
    for name, volume in copied(state.cluster).items():
        for view in views:
            expected = view.node in volume.members and alive(state, view, now)
            if expected and view.copy(name) is None and (name, view.node) not in named:
                missing.setdefault(view.node, []).append(name)
    return missing


def _node(state: State, view: NodeView, now: float) -> NodeStatus:
    speaks = view.boot is not None and now - view.heard < state.timing.suspect_after
    virtual = view.recovery is not None and bool(view.recovery.virtual)
    return NodeStatus(
        node=view.node,
        state=life(state, view, now),
        boot=view.boot or "",
        silent_for=max(0.0, now - view.heard) if view.boot else 0.0,
        lease_valid=_holds_lease(state, view, now),
        term=view.recovery.term if view.recovery else 0,
        watchdog=view.recovery.watchdog if view.recovery else None,
        recovery_silent_for=max(0.0, now - view.recovery_heard) if view.recovery else 0.0,
        leaving=view.recovery.leaving if view.recovery else "",
        configuration=view.recovery.configuration if view.recovery else 0,
        configuration_problem=view.recovery.configuration_problem if view.recovery else "",
        command=cures.command(cures.of_node(state, view, now)),
        lease_kept_for=_kept_for(state, view, now),
        risks=[
            *machines.risks(state.cluster, view.node, detected=virtual),
            *machines.power_risks(state.cluster, view.node),
        ],
        lease_lasts=max(0.0, view.recovery.lease_until - view.recovery.now)
        if view.recovery
        else 0.0,
        # What a silent node last said of itself is over.
        signals=[
            *(signal for signals in view.signals.values() for signal in signals if speaks),
            *monitors.status_signals(state, view, now),
            *duplicates.status_signals(view),
            *device_checks.status_signals(state, view),
            *instances.status_signals(state, view, now),
        ],
    )


def _kept_for(state: State, view: NodeView, now: float) -> str:
    """The boot for which voters keep the lease, though another one beats and waits for it.

    Said by that one, or, while it is not taken for the node yet, by voters who were asked to take
    the lease away.
    """
    if awaited(state, view, now):
        return view.revocation.kept_for if view.revocation is not None else ""
    return view.recovery.lease_kept_for if view.recovery is not None else ""


def _holds_lease(state: State, view: NodeView, now: float) -> bool:
    """What its recovery said last, as long as it can be true."""
    if (
        view.recovery is None
        or view.revoked is not None
        or (view.suspicion and view.suspicion.proof)
    ):
        return False
    return view.recovery.lease_valid and now - view.recovery_heard < state.timing.ttl


def life(
    state: State, view: NodeView, now: float
) -> Literal["alive", "suspected", "dead", "unseen"]:
    """Whether a node lives, as people are told."""
    if view.boot is None:
        return "unseen"
    if view.revoked is not None or (view.suspicion and view.suspicion.proof):
        return "dead"
    if alive(state, view, now):
        return "alive"
    return "unseen" if silence.explains_silence(state, view) else "suspected"


def _paths(state: State) -> list[PathStatus]:
    networks = state.cluster.network_names()
    return [
        PathStatus(network=network, node=view.node, lost=_lost(view, path_probe(network)))
        for network in networks
        for view in state.nodes.values()
        if len(networks) > 1
    ]


def _lost(view: NodeView, probe: str) -> list[str]:
    """The places at the other ends of the paths that this node's monitor says are lost."""
    signals = view.signals.get("monitor", ())
    return sorted(signal.node for signal in signals if signal.probe == probe)


def _group(state: State, view: GroupView, now: float, blocked: str) -> GroupStatus:
    # What is being stored now is already decided, and what an operator wants to see: all of it, for
    # a phase with the owner of the one before would be what never was.
    record = view.writing or view.record
    owner = state.nodes.get(record.owner) if record.owner else None
    report = owner.report(view.group) if owner else None
    cure = cures.of_group(state, view, now)
    # A refusal that has the cure is newer than the record's reason.
    rule, refused = view.refused
    if rule == Rule.IN_MAINTENANCE and maintenance.over(state, view) is None:
        refused = ""  # a refusal is kept until the record changes
    first = refused if cure is not None and f"`{cure.command}`" in refused else record.reason
    reason = _held_by(state, view, now) or first or refused or (report.reason if report else "")
    if view.writing is None and (failure := live.recent_failure(view, now)):
        reason = failure if reason in failure else f"{reason}; {failure}"
    nodes = state.cluster.groups[view.group].nodes
    local_data, stranded = _local_data(state, record, now)
    return GroupStatus(
        group=view.group,
        owner=record.owner,
        epoch=record.epoch,
        phase=record.phase,
        reported=("failed" if report.unserved else report.state) if report else "",
        reason=cures.explained(reason, cure),
        command=cures.command(cure),
        failed_starts={n: why for n in nodes if (why := failed_start(state, view.group, n))},
        since=_since(record),
        storing=view.writing is not None,
        stopped_by_operator=planned.stays_down(state, view),
        unmanaged=report.unmanaged if report else [],
        unready=_unready(state, view.group, now),
        strays=_strays(state, view, now),
        local_data=local_data,
        stranded=stranded,
        blocked=blocked,
        differing=_differing(state, view.group, now),
        id_conflicts=_id_conflicts(state, view.group, now),
        jobs=_jobs(state, view.group, now),
        kills={
            name: there.kill
            for name, node in state.nodes.items()
            if (there := node.report(view.group)) is not None and there.kill is not None
        },
        migration=_migration(record, report),
        last_migration=record.last_migration or None,
    )


def _migration(record: OwnershipRecord, report: GroupReport | None) -> MigrationStatus | None:
    if record.migration is None or record.intent is None or record.intent.target is None:
        return None
    transfer = report.transfer if report is not None and record.migration == "sending" else None
    return MigrationStatus(
        target=record.intent.target, step=record.migration, transfer=transfer or None
    )


def _unready(state: State, group: str, now: float) -> dict[str, str]:
    reports = {n: view.report(group) for n, view in state.nodes.items() if alive(state, view, now)}
    reasons = {
        name: one.unable or one.instance_failure or one.obstacle
        for name, one in reports.items()
        if one is not None
    }
    return {name: why[:300] for name, why in reasons.items() if why}


def _strays(state: State, view: GroupView, now: float) -> dict[str, str]:
    living = (node for node in state.nodes.values() if alive(state, node, now))
    reports = {node.node: node.report(view.group) for node in living}
    found = {name: report.obstacle for name, report in reports.items() if report and report.stray}
    for node in former_owners.still_running(state, view, now):
        found[node.node] = f"it still runs on its former owner {node.node}, which is told to stop"
    return found


def _id_conflicts(state: State, group: str, now: float) -> dict[str, str]:
    reports = {n: view.report(group) for n, view in state.nodes.items() if alive(state, view, now)}
    return {name: one.id_conflict for name, one in reports.items() if one and one.id_conflict}


def _differing(state: State, group: str, now: float) -> dict[str, str]:
    reports = {n: view.report(group) for n, view in state.nodes.items() if alive(state, view, now)}
    return {name: one.differs for name, one in reports.items() if one and one.differs}


def _local_data(
    state: State, record: OwnershipRecord, now: float
) -> tuple[dict[str, str], dict[str, str]]:
    """Return, by resource, the data that does not move, and the former owner that has it, if any.

    The last report of a former owner counts also while that node is away.
    """
    found, left, stranded = dict[str, str](), dict[str, str](), dict[str, str]()
    for name in state.cluster.groups[record.group].nodes:
        if (report := state.nodes[name].report(record.group)) is None:
            continue
        if report.epoch and name != (record.owner or record.home):
            left |= report.local_data
            stranded |= dict.fromkeys(report.local_data, name)
        elif alive(state, state.nodes[name], now):
            found |= report.local_data
    return found | left, stranded


def _jobs(state: State, group: str, now: float) -> str:
    reports = (view.report(group) for view in state.nodes.values() if alive(state, view, now))
    return next((one.jobs for one in reports if one and one.jobs), "")


def _since(record: OwnershipRecord) -> str:
    when = moment(record.since) if record.phase == Phase.ACTIVE or record.migration else None
    return when.isoformat(timespec="seconds").replace("+00:00", "Z") if when else ""


def _held_by(state: State, view: GroupView, now: float) -> str:
    """Why a group that waits for a node is held by now; its record says what it was at first."""
    record = view.record
    if record.owner is None and not state.cluster.groups[view.group].enabled:
        return DISABLED
    if view.writing is not None or record.phase != Phase.HELD or record.owner is not None:
        return ""
    if record.ordered_down:
        return ""
    if missing := constraints.missing(state, view.group):
        return constraints.waits_for(missing)
    intent = record.intent
    choice = choose(state, view.group, now, intent.tried if intent else [])
    if choice.target is not None:
        return ""
    last = f"last it failed on {intent.failure}" if intent and intent.failure else ""
    reasons = [choice.nobody()[:500], retry.outlook(state, view, now), last]
    return "; ".join(filter(None, reasons))


def _notice_codes(state: State) -> dict[str, str]:
    codes = state.notice_codes or {}
    return {voter: codes[voter] for voter in _notices(state) if codes.get(voter)}


def _notices(state: State) -> dict[str, str]:
    """What a voter said last is outdated once it is silent, which is reported by itself."""
    silent = {*state.silent_voters, *(n for n, view in state.nodes.items() if view.suspicion)}
    return {voter: notice for voter, notice in state.notices.items() if voter not in silent}
