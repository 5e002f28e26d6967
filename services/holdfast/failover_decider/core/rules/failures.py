"""Rules for a group whose owner is lost, or that has failed on its owner.

What a failed stop left may still run, so the group starts nowhere else until that host is proven
off. Fencing ends everything else there too, so `spared_because` allows it only if:

1. The group is wanted up, and another live node may run it.
2. Every other group on that host can move too. One in maintenance cannot.

Otherwise the group is held, with the reason. Recovery keeps trying to stop it, and the decider
checks again at every change.
"""

from holdfast.events.fields import node_entity
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.nodes import proofs, watchdog
from holdfast.failover_decider.core.nodes.silence import silent_past_ttl
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.core.placement.redundancy import homeless
from holdfast.failover_decider.core.rules import maintenance, reports, retry, unmanaged, volumes
from holdfast.failover_decider.core.rules.reboots import confirmed, rebooted
from holdfast.failover_decider.core.rules.starting import runs_elsewhere
from holdfast.failover_decider.core.rules.verdicts import (
    Decision,
    Refusal,
    Verdict,
    chosen,
    current_report,
    nowhere,
    onward,
    owner_of,
    why_down,
)
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State, Suspicion
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import GroupReport

POLL_AGAIN = 10.0
"""Seconds for which recovery tries to stop what did not stop, before a host is ended for it."""
SETTLE = 1.0
"""Seconds after a change before a report of an older epoch is taken for more than a straggler."""


def spared_because(state: State, view: GroupView, now: float) -> str:
    """Why the owner is not switched off although the group did not stop there; empty: it is."""
    owner, intent = view.record.owner, view.record.intent
    assert owner is not None
    if view.record.ordered_down:
        return "it is to stay down, so nothing would be gained"
    there = [*(intent.tried if intent else []), *filter(None, [view.record.boot])]
    choice = choose(state, view.group, now, there)
    if choice.target is None:
        return f"no other node could run it then ({choice.reasons()})"
    lost = [why for group, why in homeless(state, owner, now).items() if group != view.group]
    lost += [
        f"{other.group} would stay down, because {mark.scope} {mark.name} is in maintenance"
        for other in state.groups.values()
        if other.record.owner == owner and other.group != view.group
        if (mark := maintenance.over(state, other)) is not None
    ]
    return f"others run there, and {'; '.join(lost)}" if lost else ""


def held_because(state: State, view: GroupView, reason: str, spared: str) -> str:
    """What is wrong, why nothing is switched off, and the way out, for who is woken by it."""
    owner = view.record.owner
    way_out = (
        f"{owner} keeps trying to stop it; kill it there, or fix its `stop` and `probe`; or "
        f"switch {owner} off yourself and run `holdfast fence confirm {owner}`"
    )
    return f"stop failed: {reason[:400]}. {owner} is not switched off: {spared[:300]}. {way_out}"


def runs_well(state: State, view: GroupView, now: float) -> bool:
    """The living owner says, at the epoch of the record, that it runs."""
    report = current_report(state, view, now)
    return report is not None and report.state == "active" and report.epoch == view.record.epoch


def owner_lost(state: State, view: GroupView, now: float) -> Verdict:
    """The owner is proven dead, or silent past its lease: it is fenced and the group fails over."""
    owner = owner_of(state, view)
    suspicion = owner.suspicion
    if suspicion is None or owner.boot != view.record.boot:
        return None
    if suspicion.proof is None and not silent_past_ttl(state, suspicion, now):
        return None
    unended = recovery_silent(state, owner)
    if unended:
        if watchdog.armed(state, owner) and now - suspicion.raised < state.timing.suspect_after:
            return None  # it ends the node about now
        return Refusal(Rule.HANDS_SILENT, unended, suspicion.cause, [suspicion.signal])
    unstopped = stop_failed(state, view)
    if unstopped:
        return Refusal(Rule.STOP_FAILED, unstopped, suspicion.cause, [suspicion.signal])
    unmanaged_there = unmanaged.silent(state, view)
    if unmanaged_there:
        return Refusal(
            Rule.UNMANAGED_AT_OWNER, unmanaged_there, suspicion.cause, [suspicion.signal]
        )
    proven = suspicion.proof_cause is not None
    kind, choice = onward(state, view, now)
    waited_until = _proven_at(owner, suspicion, now)
    return Decision(
        rule=Rule.OWNER_PROVEN_DEAD if proven else Rule.OWNER_SILENT_PAST_TTL,
        kind=kind,
        phase=Phase.FENCING,
        target=choice.target,
        after=suspicion.proof_cause or suspicion.cause,
        evidence=[suspicion.signal, suspicion.cause.cause, *witnesses(state, owner.node)],
        alternatives=choice.alternatives,
        reason=view.record.reason if proofs.stop_failed(view.record) else "",
        suspected_for=suspicion.raised - suspicion.since,
        fencing_for=waited_until - suspicion.raised,
        needed_since=waited_until,
    )


def _proven_at(owner: NodeView, suspicion: Suspicion, now: float) -> float:
    """When a device said off, since an election may have followed; of other proofs, now."""
    off = suspicion.reported_off
    if suspicion.proof is None or off is None or off.clock <= 0:
        return now
    return min(now, max(suspicion.raised, owner.heard + off.clock - owner.clock))


def recovery_silent(state: State, owner: NodeView) -> str:
    """Why nothing ends a node whose recovery alone is silent; empty if something can."""
    suspicion = owner.suspicion
    if suspicion is None or not suspicion.recovery_only or state.cluster.nodes[owner.node].fence:
        return ""
    watched = owner.outlived or watchdog.armed(state, owner)
    means = (
        "its watchdog has not reset it" if watched else "there is no fence device to switch it off"
    )
    return (
        f"recovery on {owner.node} is silent, its monitor is not: its groups may still be "
        f"running, and {means}"
    )


def stop_failed(state: State, view: GroupView) -> str:
    """Why a group whose stop failed stays held though its owner is silent; empty if it need not."""
    owner = owner_of(state, view)
    proven = proofs.suffices(owner.proof, view.record)
    if not proofs.stop_failed(view.record) or proven or watchdog.endable(state, owner):
        return ""
    return (
        f"a stop failed on {owner.node}, so the group may still be running there: reboot that "
        f"node, or make sure that it is off and run `holdfast fence confirm {owner.node}`"
    )


def owner_rebooted(state: State, view: GroupView, now: float) -> Verdict:
    """The owner runs a new boot and its recovery confirms that the group is stopped there."""
    owner = owner_of(state, view)
    if not rebooted(owner, view.record) or not confirmed(owner, view.group):
        return None
    after = owner.suspicion.cause if owner.seen is None and owner.suspicion else owner.seen
    return _start_again(state, view, now, Rule.OWNER_REBOOTED, after) if after else None


def owner_stopped_it(state: State, view: GroupView, now: float) -> Verdict:
    """The owner confirms that it stopped the group, as its lease demanded: start it anew."""
    report = current_report(state, view, now)
    if report is None or report.state != "stopped" or report.epoch != view.record.epoch:
        return None
    return _start_again(state, view, now, Rule.OWNER_STOPPED_IT, _cause_of(state, view, report))


def owner_runs_it_still(state: State, view: GroupView, now: float) -> bool:
    """A stop that failed never reached the owner, or was undone there, and can do so no more."""
    over = now - view.phase_since > state.timing.order_expiry + SETTLE
    return over and runs_well(state, view, now)


def failed_at_owner(state: State, view: GroupView, now: float) -> Verdict:
    """Local recovery is used up, or nobody can tell what runs: stop it there, run it elsewhere."""
    report = current_report(state, view, now)
    if report is None or report.state not in ("failed", "unknown"):
        return None
    owner = owner_of(state, view)
    if volumes.awaits_disk_probes(state, view, owner, retry.down_for(view, now)):
        return None
    there = [owner.boot] if owner.boot else []
    verdict = _emptied(state, view, now, Rule.FAILED_AT_OWNER, MoveKind.RELOCATE, report, there)
    # Elsewhere in any case, but if nobody knows that it failed there, it may go back.
    if isinstance(verdict, Decision) and report.state == "failed" and not verdict.again:
        return replace(verdict, failed=there)
    return verdict


def stop_failed_there(state: State, view: GroupView, now: float) -> Verdict:
    """Its owner was spared although it did not stop there, and by now nothing speaks for that."""
    owner = owner_of(state, view)
    if not state.cluster.nodes[owner.node].fence or now - view.phase_since < POLL_AGAIN:
        return None
    report = current_report(state, view, now)
    if report is None or report.state != "unknown" or spared_because(state, view, now):
        return None
    after = _cause_of(state, view, report)
    kind, choice = onward(state, view, now, [owner.boot] if owner.boot else [])
    decision = chosen(Rule.STOP_FAILED_THERE, kind, Phase.FENCING, choice, after)
    return replace(decision, reason=f"stop failed: {report.reason}")


def owner_lost_track(state: State, view: GroupView, now: float) -> Verdict:
    """The owner tells of an epoch before its record's: it is stopped there, and started anew.

    Maybe there again: that its recovery knows nothing of an order is no failure of the group.
    """
    report = current_report(state, view, now)
    if report is None or report.epoch >= view.record.epoch or now - view.phase_since <= SETTLE:
        return None
    return _emptied(state, view, now, Rule.OWNER_LOST_TRACK, MoveKind.START, report, [])


def witnesses(state: State, node: str) -> list[str]:
    """Events in which other nodes say something against this one."""
    return [
        signal.event
        for view in state.nodes.values()
        if view.node != node
        for signals in view.signals.values()
        for signal in signals
        if signal.entity == node_entity(node)
    ][:8]


def _start_again(state: State, view: GroupView, now: float, rule: Rule, after: Cause) -> Verdict:
    """It surely stopped at its owner: on with it, unless that is what an operator wanted."""
    if view.record.ordered_down:
        kind, nobody = onward(state, view, now)
        return replace(chosen(rule, kind, Phase.HELD, nobody, after), reason=why_down(view))
    missing = constraints.missing(state, view.group)
    if missing:
        return Refusal(Rule.REQUIRES, constraints.waits_for(missing), after, [after.cause])
    running = reports.runs_somewhere(state, view, now)
    if running:
        return runs_elsewhere(running, after)
    choice = choose(state, view.group, now, [])
    if choice.target is None:
        return nowhere(rule, choice, after)
    return replace(chosen(rule, MoveKind.START, Phase.STARTING, choice, after), unplanned=True)


def _emptied(
    state: State,
    view: GroupView,
    now: float,
    rule: Rule,
    kind: MoveKind,
    report: GroupReport,
    failed: list[str],
) -> Verdict:
    """Stop it at its owner, whatever it does there; then start it, not on boots it failed on."""
    after = _cause_of(state, view, report)
    missing = constraints.missing(state, view.group)
    if missing:
        return Refusal(Rule.REQUIRES, constraints.waits_for(missing), after, [after.cause])
    choice = choose(state, view.group, now, failed)
    if choice.target is None:
        in_place = retry.tried_again(state, view, now, after, Phase.STOPPING) if failed else None
        return in_place or nowhere(Rule.NO_OTHER_NODE if failed else rule, choice, after)
    refusal = retry.held_back(state, view, now, after)
    decision = chosen(rule, kind, Phase.STOPPING, choice, after)
    return refusal or replace(decision, failure=f"{view.record.owner}: {report.reason}")


def _cause_of(state: State, view: GroupView, report: GroupReport) -> Cause:
    """The event behind a report; failing that, the one that greeted the node."""
    if report.event and report.incident:
        return Cause(report.incident, report.event)
    owner = owner_of(state, view)
    assert owner.seen is not None, "a leader greets a node before it judges it"
    return owner.seen
