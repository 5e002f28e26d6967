"""Rules for a group that still serves, on a host that is failing or beside a noisy neighbour.

The move is the switchover that an operator would order, and is rolled back in the same way. Nobody
has asked for it, so it waits until other hosts could have seen the same fault, is the only one in
the cluster, and is tried once for each finding.
"""

import re
from enum import Enum

from holdfast.diagnosis import Cause as Named
from holdfast.diagnosis import Diagnosis, Response, diagnose
from holdfast.events.fields import Health
from holdfast.events.ownership import Alternative, MoveKind
from holdfast.failover_decider.core.placement import constraints, copies, layers
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules import maintenance, retry, volumes
from holdfast.failover_decider.core.rules.sound_hosts import sound_host
from holdfast.failover_decider.core.rules.verdicts import (
    Refusal,
    Verdict,
    chosen,
    current_report,
    owner_of,
)
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import Phase, Precaution
from holdfast.probes import ProbeName
from holdfast.prose import shortened
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import SignalSummary

RULES = (Rule.HOST_FAILING, Rule.NOISY_NEIGHBOUR, Rule.NO_SOUND_HOST, Rule.PRECAUTION_TRIED)
LASTS = 5.0
"""Seconds for which a finding must last, and the target must have had none."""
BOARD_INTERVALS = 30
"""The same for heat and power, which hosts share, in `[monitor] interval`s. A host reads its board
when another's verdict changes, and once more after 5 intervals. A reading can take 20 s."""
NEW_LEADER_WAITS = 15.0
"""Seconds in which a move that the previous leader began shows, even if the store stalls."""


class _Later(Enum):
    WAIT = "only time has to pass"


def precaution(state: State, view: GroupView, now: float) -> Verdict:
    """A layer below the group is failing, or a neighbour starves it: switch it over."""
    verdict = _judge(state, view, now)
    if isinstance(verdict, Refusal) and constraints.misplaced_because(state, view):
        return None  # it has to follow another group, to a sound host or not
    return None if isinstance(verdict, _Later) else verdict


def pending(state: State, view: GroupView, now: float) -> bool:
    """Whether a verdict will follow if the signals stay as they are."""
    return view.record.phase == Phase.ACTIVE and _judge(state, view, now) is _Later.WAIT


def finding(state: State, view: GroupView, now: float) -> Diagnosis | None:
    """What speaks for moving an active group, whether or not the response is to move it."""
    if not layers.any_failed(owner_of(state, view)):
        return None
    owner, report = owner_of(state, view), current_report(state, view, now)
    if report is None or report.state != "active" or report.unmanaged:
        return None
    if maintenance.over(state, view) or now - owner.monitor_heard >= state.timing.suspect_after:
        return None
    signals = layers.signals_for(state, owner, view.group)
    if any(one.probe == ProbeName.VOLUME and one.state is Health.FAILED for one in signals):
        return None  # `volume_unserved` knows whether another node would serve the volume
    others = [
        layers.signals_for(state, state.nodes[name], view.group)
        for name in state.cluster.groups[view.group].nodes
        if name != owner.node and alive(state, state.nodes[name], now)
    ]
    found = diagnose(signals, others, state.cluster.monitor.causes_to_report())
    if found is None:
        return None
    of_the_host = found.cause is Named.EVERY_HOST or found.cause.response is Response.SWITCH_OVER
    starved = found.response is Response.MOVE_IF_LASTING and any(one.slow for one in signals)
    return found if of_the_host or starved else None


def has_lasted(state: State, view: GroupView, found: Diagnosis) -> bool:
    """Whether the finding is old enough for its response."""
    owner = owner_of(state, view)
    if found.response is Response.MOVE_IF_LASTING:
        slow = [one for one in layers.signals_for(state, owner, view.group) if one.slow]
        if max(_age(owner, one) for one in slow) < state.cluster.monitor.neighbour_lasts():
            return False
    return any(_age(owner, one) >= _wait(state, view, found, one) for one in found.evidence)


def named_by_predecessor(state: State, view: GroupView, found: Diagnosis) -> bool:
    """Whether the finding was due, on every host that has it, well before this leadership began."""
    nodes = [state.nodes[name] for name in state.cluster.groups[view.group].nodes]
    began = [
        node.heard - _age(node, one)
        for node in nodes
        for one in layers.own_signals(node)
        if one.state is Health.FAILED
    ]
    due = max([view.phase_since, *began]) + _wait(state, view, found, found.signal)
    return due + state.timing.leader_ttl + LASTS < state.leading_since


def _judge(state: State, view: GroupView, now: float) -> Verdict | _Later:
    found = finding(state, view, now)
    if found is None or found.response is Response.REPORT:
        return None
    if constraints.missing(state, view.group) or _moves_with_another(state, view, now):
        return None
    if layers.worked_on(state, owner_of(state, view), view.group):
        return None
    if not has_lasted(state, view, found) or _another_goes_first(state, now):
        return _Later.WAIT
    after, boot = Cause(found.signal.incident, found.signal.event), view.record.boot or ""
    before, evidence = view.record.precaution, [one.event for one in found.evidence]
    if before is not None and before.boot == boot and before.signal in evidence:
        text = (
            f"{found.text}; it stays, because a move for this finding has failed or an operator "
            f"put it here. `holdfast switchover {view.group}` moves it"
        )
        return Refusal(Rule.PRECAUTION_TRIED, text[-1000:], after, evidence)
    choice = sound_host(state, view, found, now)
    if choice.target is None:
        text = shortened(f"{found.text[:400]}; no other host is better: {choice.reasons()}")
        if any(_rehearsal_failed(state, view, other) for other in choice.alternatives):
            text = (
                f"{text[:700]}. Correct that node and repeat `holdfast rehearse {view.group}`; "
                f"`holdfast switchover {view.group} --force` moves the group anyway"
            )
        return Refusal(Rule.NO_SOUND_HOST, _as_said_before(view, text), after, evidence)
    sound_since = state.nodes[choice.target].sound_since
    needed = min(_wait(state, view, found, one) for one in found.evidence)
    if not sound_since or now - sound_since < needed:
        return _Later.WAIT
    if refusal := retry.too_often(state, view, now, after, healthy=True):
        return refusal
    rule = Rule.HOST_FAILING if found.response is Response.SWITCH_OVER else Rule.NOISY_NEIGHBOUR
    move = chosen(rule, MoveKind.SWITCHOVER, Phase.STOPPING, choice, after)
    return replace(move, evidence=evidence, precaution=Precaution(boot=boot, signal=after.cause))


def _wait(state: State, view: GroupView, found: Diagnosis, signal: SignalSummary) -> float:
    """Seconds after which the other hosts would show the signal, too, if they shared its cause."""
    if found.response is Response.REPORT:
        return LASTS
    if ProbeName.family_of(signal.probe) is ProbeName.BMC:
        return max(LASTS, BOARD_INTERVALS * state.cluster.monitor.interval)
    shared = copies.reached(state, view.group) if found.cause is Named.STORAGE_FAILING else ()
    return max([LASTS, *(volumes.probe_round(volume) for _, volume in shared)])


def _age(node: NodeView, signal: SignalSummary) -> float:
    return node.clock - signal.since


def _moves_with_another(state: State, view: GroupView, now: float) -> bool:
    """Whether the group stays together with one on its host that has a finding, too."""
    others = [state.groups[name] for name in state.cluster.groups[view.group].together_with]
    return any(
        (other.record.owner, other.record.phase) == (view.record.owner, Phase.ACTIVE)
        and finding(state, other, now) is not None
        for other in others
    )


def _another_goes_first(state: State, now: float) -> bool:
    """Whether any switchover is under way, or may be: a new leader's records can lag."""
    if now - state.leading_since < NEW_LEADER_WAITS:
        return True
    for view in state.groups.values():
        for record in filter(None, (view.record, view.writing)):
            moving = record.phase in constraints.UNDER_WAY
            if moving and record.intent is not None and record.intent.kind == MoveKind.SWITCHOVER:
                return True
    return any(
        report.state == "stopping"
        for node in state.nodes.values()
        if node.recovery is not None and alive(state, node, now)
        for report in node.recovery.groups
    )


def _rehearsal_failed(state: State, view: GroupView, other: Alternative) -> bool:
    """Return whether the node was passed over for what made its last rehearsal fail."""
    report = state.nodes[other.choice].report(view.group)
    last = report.rehearsal if report else None
    return last.outcome == "failed" and last.reason in other.rejected_because if last else False


def _as_said_before(view: GroupView, reason: str) -> str:
    """A reason that differs only in figures, as of a copy that catches up, is no new refusal."""
    said = view.refused[1]
    return said if re.sub(r"\d+", "", said) == re.sub(r"\d+", "", reason) else reason
