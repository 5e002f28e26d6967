"""What waits for a person, and the command to type. Pure.

This is the only place that decides it. `status`, refusals, held groups and incidents all ask here,
and an event that has a `command` is critical. The answer follows from the present state, because a
group keeps its last refusal after the cause is gone.
"""

import msgspec

from holdfast.config.capacity import DISTANT
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.nodes import boots, proofs, watchdog
from holdfast.failover_decider.core.nodes.silence import booting, may_be_booting, silent_past_ttl
from holdfast.failover_decider.core.placement import constraints, copies, sites
from holdfast.failover_decider.core.placement.placement import (
    alive,
    choose,
    marked,
    only_failed_standbys,
    why_not,
)
from holdfast.failover_decider.core.rules import (
    maintenance,
    planned,
    precautions,
    reports,
    retry,
    unmanaged,
)
from holdfast.failover_decider.core.rules.verdicts import Refusal, owner_of
from holdfast.failover_decider.core.rules.volumes import volume_unserved
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.overrides import Mark
from holdfast.ownership import Phase
from holdfast.prose import shortened
from holdfast.rules import OPERATOR_RULES, Rule
from holdfast.wire.volumes import RestorePulse, restore_of

FIRST_START_WITHIN = 60.0
"""Seconds that a new group may wait for its nodes, its volumes and the groups that it requires."""
JOINS_WITHIN = 20.0
"""Seconds in which a node in a new boot takes its lease and finds out what runs there."""
_NOT_WAITING = frozenset(
    {
        *OPERATOR_RULES,
        Rule.SCHEDULED_SWITCHOVER,
        Rule.MOVE_BLOCKED,
        Rule.OWNER_BOOTING,
        Rule.OWNER_CAME_BACK,
        Rule.OWNER_RUNS_IT_STILL,
        Rule.REBOOT_UNCONFIRMED,
        Rule.RECORD_REBUILT,
        *precautions.RULES,
    }
)
"""The rules whose refusal answers a request, explains the next step, or leaves a group serving."""


class Cure(msgspec.Struct, frozen=True):
    """A command that can be typed as it stands, and the words that lead up to it."""

    lead: str
    command: str
    accepts_loss: bool = False


_RECORDS = Cure("afterwards check with", "holdfast status")
"""The records may come back by themselves, so the refusal leaves `rebuild` to the manual."""


def command(cure: Cure | None) -> str:
    """The command alone; empty if nobody is needed."""
    return cure.command if cure else ""


def explained(reason: str, cure: Cure | None) -> str:
    """Return the shortened reason, which ends with the cure unless it names the command already."""
    if cure is None or f"`{cure.command}`" in shortened(reason):
        return shortened(reason)
    return shortened("; ".join(filter(None, [reason, f"{cure.lead} `{cure.command}`"])))


def refuses(view: GroupView) -> bool:
    """Whether the group's last refusal says that nothing can be done for it."""
    return bool(view.refused[0]) and view.refused[0] not in _NOT_WAITING


def of_refusal(state: State, view: GroupView, rule: str, now: float) -> Cure | None:
    """What a person has to do about a group for which `rule` refuses now."""
    if rule in _NOT_WAITING:
        return None
    return of_group(state, msgspec.structs.replace(view, refused=(rule, "")), now)


def of_group(state: State, view: GroupView, now: float) -> Cure | None:
    """What a person has to do for a group; None if it runs, is on its way, or is to be down."""
    record, rule = view.record, view.refused[0] if refuses(view) else ""
    if state.buckets_lost or (rule == Rule.RECORD_NOT_STORED and view.writing is not None):
        return _RECORDS
    if view.writing is not None:
        return None
    if unmanaged.owner_unknown(state, view):
        return Cure(f"put {record.owner} back into the configuration with", "holdfast config edit")
    if reports.above(state, view):
        return _record_lost(state, view) if rule == Rule.RECORD_LOST else None
    if record.owner is None:
        return _ownerless(state, view, rule, now)
    owner = owner_of(state, view)
    if owner.suspicion is not None:
        return _owner_silent(state, view, owner, rule, now)
    if record.phase == Phase.HELD:
        lead = f"end what is left of it on {owner.node}; or switch {owner.node} off and run"
        return Cure(lead, f"holdfast fence confirm {owner.node}")
    if record.phase != Phase.ACTIVE or maintenance.over(state, view):
        return None
    cure = _at_owner(state, view, owner, rule, now) if rule else None
    return cure or _unrestored(state, view, owner) or _withheld(view, owner)


def passing(state: State, view: GroupView, now: float) -> bool:
    """Whether a held group only waits, and no person is needed: for required groups, or for a
    standby that finds out whether the group runs there."""
    record = view.record
    if record.phase != Phase.HELD or record.owner is not None or record.ordered_down:
        return False
    unsure = reports.runs_somewhere(state, view, now)
    waits = constraints.missing(state, view.group) or (unsure and standby_starts(state, view, now))
    return bool(waits) and of_group(state, view, now) is None


def standby_starts(state: State, view: GroupView, now: float) -> bool:
    """Whether another node of the group is heard, and is not yet through with its own start."""
    for name in state.cluster.groups[view.group].nodes:
        node, report = state.nodes[name], state.nodes[name].report(view.group)
        leased = node.recovery is not None and node.recovery.lease_valid
        joined = leased and report is not None and report.state != "unknown"
        joins = not joined and alive(state, node, now) and now - node.boot_since < JOINS_WITHIN
        starts = joins or booting(node, now) or boots.awaited(state, node, now)
        if starts and name != view.record.owner:
            return True
    return False


def of_node(state: State, node: NodeView, now: float) -> Cure | None:
    """A machine that waits under a node's name: for its twin's end, or its earlier boot's."""
    suspicion, newcomer = node.suspicion, node.newcomer
    if node.recovery is not None and node.recovery.lease_kept_for and suspicion is None:
        return _earlier_boot(node.node)
    if suspicion is None or newcomer is None or newcomer.alarm is None or proofs.is_off(node.proof):
        return None
    return _earlier_boot(node.node) if silent_past_ttl(state, suspicion, now) else None


def of_mark(mark: Mark) -> Cure | None:
    """A quarantine that does not end by itself waits for a person."""
    if mark.kind != "quarantine" or mark.left is not None:
        return None
    return _clear(mark.scope, mark.name)


def of_loss(state: State, node: str, now: float) -> Cure | None:
    """A standby on which one of the node's groups did not start counts when a person says so."""
    for view in state.groups.values():
        if view.record.owner == node and only_failed_standbys(state, view, now):
            return _clear(Scope.GROUP, view.group)
    return None


def way_back(state: State, node: str, now: float) -> Cure | None:
    """Return the switchover that brings a group home from a distant host. It is not urgent."""
    if not state.cluster.nodes[node].distant:
        return None
    for view in state.groups.values():
        if view.record.owner == node and view.record.phase == Phase.ACTIVE:
            for name in state.cluster.groups[view.group].nodes:
                if not state.cluster.nodes[name].distant and alive(state, state.nodes[name], now):
                    lead = "when the main site is ready, bring it back with"
                    return Cure(lead, f"holdfast switchover {view.group} --to {name}")
    return None


def _clear(scope: Scope, name: str) -> Cure:
    return Cure("fix the cause, then run", f"holdfast {scope} clear {name}")


def _unrestored(state: State, view: GroupView, owner: NodeView) -> Cure | None:
    report, names = owner.report(view.group), reports.unrestored(state, view)
    if not names or report is None or report.state not in ("active", "recovering"):
        return None
    lead = f"repair {', '.join(names)[:300]} in the guest; or, to have recovery try again, run"
    return Cure(lead, f"holdfast group clear {view.group}")


def _withheld(view: GroupView, owner: NodeView) -> Cure | None:
    """The group's checks keep failing, and nothing is under way."""
    report = owner.report(view.group)
    if report is None or not report.withheld or report.epoch != view.record.epoch:
        return None
    return Cure("to see each finding, run", f"holdfast health group/{view.group}")


def _confirm(node: str) -> Cure:
    return Cure(f"make sure that {node} is off, then run", f"holdfast fence confirm {node}")


def _earlier_boot(node: str) -> Cure:
    lead = f"if the earlier boot of {node} is surely off, run"
    return Cure(lead, f"holdfast fence confirm {node}")


def _record_lost(state: State, view: GroupView) -> Cure:
    for name in state.cluster.groups[view.group].nodes:
        node = state.nodes[name]
        if node.suspicion is not None and not proofs.is_off(node.proof):
            return _confirm(name)
    return _RECORDS


def _owner_silent(
    state: State, view: GroupView, owner: NodeView, rule: str, now: float
) -> Cure | None:
    """Only a proof that the owner is off lets the group go on."""
    suspicion = owner.suspicion
    assert suspicion is not None
    if proofs.suffices(owner.proof, view.record, managed=unmanaged.managed(owner, view.group)):
        return None
    if boots.awaited(state, owner, now):
        kept = owner.revocation is not None and owner.revocation.kept_for
        return _earlier_boot(owner.node) if kept else None
    if rule in ("", Rule.IN_MAINTENANCE) or not silent_past_ttl(state, suspicion, now):
        return None
    if rule in (Rule.MASS_FENCING, Rule.NOTHING_TO_GAIN) and suspicion.allowed:
        return None
    allow = Cure(f"to have {owner.node} switched off, run", f"holdfast fence allow {owner.node}")
    if rule == Rule.MASS_FENCING:
        return allow
    if rule == Rule.NOTHING_TO_GAIN:
        if choose(state, view.group, now, []).target is not None:
            return None
        # A loss can be accepted only when the owner is off.
        cure = _nowhere(state, view.group, now)
        return allow if cure is not None and cure.accepts_loss else cure
    if watchdog.armed(state, owner) and not suspicion.recovery_only:
        return None  # the watchdog's proof follows
    if view.record.phase == Phase.ACTIVE and maintenance.over(state, view):
        return None
    return _confirm(owner.node)


def _at_owner(state: State, view: GroupView, owner: NodeView, rule: str, now: float) -> Cure | None:
    """The record has the group active on a living owner, and a rule has refused something."""
    if unmanaged.unmanaged_at_owner(state, view, now) is not None:
        return Cure(f"put {owner.node} back into its `nodes` with", "holdfast config edit")
    if rule == Rule.VOLUME_UNSERVED and isinstance(volume_unserved(state, view, now), Refusal):
        return _no_node(view.group)
    if rule == Rule.REPORT_ONLY and isinstance(volume_unserved(state, view, now), Refusal):
        return Cure("to move it, run", f"holdfast switchover {view.group}")
    report = owner.report(view.group)
    if report is not None and report.unserved and rule == Rule.REPORT_ONLY:
        return Cure("to move it, run", f"holdfast switchover {view.group}")
    if report is not None and report.unserved:
        lead = "it serves again by itself once an instance works; to see each node's, run"
        return Cure(lead, f"holdfast try {view.group}")
    if report is None or report.state not in ("stopped", "failed", "unknown"):
        return None
    return _down(state, view, now)


def _ownerless(state: State, view: GroupView, rule: str, now: float) -> Cure | None:
    if (restore := _unfinished_restore(state, view.group, now)) is not None:
        lead = f"its restore on {restore.node} was interrupted, so it cannot start; repeat it with"
        return None if restore.progress else Cure(lead, restore.command)
    if planned.stays_down(state, view):
        return None
    if view.record.phase == Phase.STOPPED:
        if not rule or now - max(state.configured_at, state.leading_since) < FIRST_START_WITHIN:
            return None
        if rule in (Rule.LEFT_RUNNING, Rule.NOT_ADMITTED):
            return Cure("to start it all the same, run", f"holdfast start {view.group}")
    return None if maintenance.over(state, view) else _down(state, view, now)


def _unfinished_restore(state: State, group: str, now: float) -> RestorePulse | None:
    for name, _ in copies.volumes(state, group):
        heard = {
            node.node: copy
            for node in state.nodes.values()
            if (copy := node.copy(name)) is not None and alive(state, node, now)
        }
        if (restore := restore_of(heard)) is not None:
            return restore
    return None


def _down(state: State, view: GroupView, now: float) -> Cure | None:
    """The group runs nowhere, and nothing is under way."""
    group = view.group
    if missing := constraints.missing(state, group):
        return next(filter(None, (_required(state, name, now) for name in missing)), None)
    used_up = retry.moves_used_up(state, view, now)
    if not used_up and standby_starts(state, view, now):
        return None
    if reports.runs_somewhere(state, view, now):
        return Cure("stop what is left of it there, then run", f"holdfast start {group}")
    if choose(state, group, now, []).target is None:
        return _nowhere(state, group, now)
    if used_up:
        return _clear(Scope.GROUP, group)
    intent = view.record.intent
    if view.down_since or (intent is not None and intent.tried):
        return Cure("fix the cause; to try again at once, run", f"holdfast start {group}")
    return None


def _required(state: State, group: str, now: float) -> Cure | None:
    view = state.groups[group]
    if not state.cluster.groups[group].enabled:
        return Cure(f"enable {group} with", "holdfast config edit")
    if planned.stays_down(state, view):
        return Cure(f"start {group} with", f"holdfast start {group}")
    return of_group(state, view, now)


def _nowhere(state: State, group: str, now: float) -> Cure | None:
    """No node may run the group. What loses no data comes first."""
    nodes = [state.nodes[name] for name in state.cluster.groups[group].nodes]
    living = [node for node in nodes if alive(state, node, now)]
    for node in nodes:
        if booting(node, now) or boots.awaited(state, node, now):
            return None
        if node not in living and may_be_booting(state, node, now):
            return None
    if awaited := sites.awaited(state, group):
        return Cure(f"if nobody has rescued it on {awaited}, run", f"holdfast start {group}")
    for node in living:
        if why_not(state, group, node.node, now) == DISTANT:
            start = f"holdfast start {group} --on {node.node}"
            return Cure("to run it at the other site, run", start)
        mark = marked(state, "maintenance", Scope.NODE, node.node)
        if mark is not None and copies.forbid(state, group, node) is None:
            end = "node ready" if mark.drained else "maintenance off --node"
            return Cure(f"to let it run on {node.node}, run", f"holdfast {end} {node.node}")
    # A living node that has not reported on its copy yet may have all writes.
    volumes = [name for name, _ in copies.volumes(state, group)]
    known = all(node.copy(name) for node in living for name in volumes)
    for node in living if known else ():
        why = why_not(state, group, node.node, now)
        if copies.lacks_writes(state, group, node) and why == copies.forbid(state, group, node):
            return Cure(
                "bring back a node whose copy is in sync; or, to lose the writes that the copy on "
                f"{node.node} lacks, run",
                f"holdfast start {group} --on {node.node} --accept-loss",
                accepts_loss=True,
            )
    return _no_node(group)


def _no_node(group: str) -> Cure:
    lead = "it starts by itself once a node may run it; to see what each lacks, run"
    return Cure(lead, f"holdfast try {group}")
