"""What operators ask of a group: rules `operator_switchover`, `operator_stop`, `operator_start`.

A request is the root of its incident, as a health signal is. It gets an answer at once: begun, or
refused with the reason; both are logged. An operator's request goes before maintenance and
quarantine, but not before what groups require of each other, nor before a missing proof.
"""

from holdfast.codes import Code
from holdfast.events.fields import group_entity
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.messages import Answer, GroupAsked
from holdfast.failover_decider.core.moves.preflight import held, unstoppable
from holdfast.failover_decider.core.moves.writing import carry_out
from holdfast.failover_decider.core.placement import constraints, layers, sites
from holdfast.failover_decider.core.placement.placement import Choice, choose
from holdfast.failover_decider.core.rules import blockers, live, reports, unmanaged
from holdfast.failover_decider.core.rules.verdicts import (
    DISABLED,
    Decision,
    Refusal,
    chosen,
    ordered_down,
)
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase, Precaution
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import Begun, GroupRequest, Refused
from holdfast.wire.changes import request_event

_RULES = {
    "start": Rule.OPERATOR_START,
    "stop": Rule.OPERATOR_STOP,
    "switchover": Rule.OPERATOR_SWITCHOVER,
}


def on_group_asked(step: Step, asked: GroupAsked) -> None:
    """Decide on an operator's request and answer it."""
    request = asked.request
    if not step.state.leading:
        # The lease may have run out between the question and this step, e.g. during a pause.
        step.do(
            Answer(asked.number, Refused(reason="this decider is no longer the leader: try again"))
        )
        return
    view = step.state.groups.get(request.group)
    if view is None:
        text = f"there is no group {request.group} in the cluster file"
        step.do(Answer(asked.number, Refused(reason=text)))
        return
    root = step.emit(request_event(request), group_entity(request.group))
    if request.action == "start" and sites.awaited(step.state, view.group):
        step.state = sites.release(step.state, [view.group])
        if view.record.owner is not None:  # the rules for a lost owner go on from here
            step.do(Answer(asked.number, Begun(incident=root.incident, target=None)))
            return
    if (starting := _starts_already(view, request)) is not None:
        step.do(Answer(asked.number, starting))
        return
    verdict = judge(step.state, view, request, root, step.now)
    carry_out(step, view, verdict)
    match verdict:
        case Decision():
            step.do(Answer(asked.number, Begun(incident=root.incident, target=verdict.target)))
        case Refusal():
            step.do(Answer(asked.number, Refused(reason=verdict.reason, code=verdict.code)))
            if verdict.code:  # `status` must not quote a finding after it has been settled
                step.set_group(replace(step.group(view.group), refused=view.refused))


def _starts_already(view: GroupView, request: GroupRequest) -> Begun | None:
    """What was asked for has begun by itself: a preflight ran first, and a cause was
    seen to be gone."""
    record = view.writing or view.record
    if request.action != "start" or record.phase != Phase.STARTING or record.intent is None:
        return None
    if request.target not in (None, record.owner):
        return None
    return Begun(incident=record.intent.incident, target=record.owner)


def judge(
    state: State, view: GroupView, request: GroupRequest, root: Cause, now: float
) -> Decision | Refusal:
    """What follows from a request now; `root` is its event."""
    rule = _RULES[request.action]
    record = view.writing or view.record
    seen = request.seen if state.records_loaded else None
    if seen and (change := seen.describe_change(view.group, record.owner, record.epoch)):
        return Refusal(rule, change, root, code=Code.MOVED_MEANWHILE.value)
    reason = _impossible(state, view, request, now)
    if reason is not None:
        return Refusal(rule, reason, root)
    match request.action:
        case "stop":
            if not request.force and (why := held(state, view, now)):
                return Refusal(rule, why, root)
            return replace(_stop(rule, view, request, root), wish=request.reason)
        case "switchover":
            # Stop it in order where it runs, start it on the target; if that fails, where it was.
            kind, first, not_on = MoveKind.SWITCHOVER, Phase.STOPPING, [view.record.boot or ""]
        case "start":
            # What has failed at its owner is stopped there first.
            first = Phase.STOPPING if view.record.owner else Phase.STARTING
            kind, not_on = MoveKind.START, []
    orderly = kind == MoveKind.SWITCHOVER
    if orderly and (why := unstoppable(state, view, now)):
        return Refusal(rule, why, root)
    offline = request.offline is True
    if orderly:
        choice, found = blockers.choose_target(
            state, view, now, not_on, request.target, offline=offline
        )
    else:
        wanted = request.target or blockers.home_with_data(state, view)
        choice = choose(state, view.group, now, not_on, wanted)
        found = blockers.of_start(state, view, choice.target, now) if choice.target else []
    if choice.target is None or (request.target and choice.target != request.target):
        reason = f"no node may run it: {choice.reasons(request.target)}"
        return Refusal(rule, reason, root)
    if found and not request.anyway:
        return blockers.refuse(rule, view, choice, found, root, offline=offline)
    despite = [one.code.value for one in found]
    decision = replace(chosen(rule, kind, first, choice, root), offline=offline, despite=despite)
    if refusal := live.refusal(state, view, decision, now):
        return refusal
    accepted = _accepted(state, view.group, choice.target) if orderly else None
    return replace(decision, by_operator=True, wish=request.reason, precaution=accepted)


def _accepted(state: State, group: str, target: str) -> Precaution | None:
    """The failing layer of a switchover's target: no precaution undoes the operator's choice."""
    node = state.nodes[target]
    failing = layers.failing(layers.signals_for(state, node, group))
    if failing is None or node.boot is None:
        return None
    return Precaution(boot=node.boot, signal=failing.signal.event)


def _stop(rule: Rule, view: GroupView, request: GroupRequest, root: Cause) -> Decision:
    """Stop it where it runs, or may run still after a stop that failed; else it is to stay down."""
    record, nowhere = view.record, Choice(target=None, alternatives=[])
    if record.owner is None:
        down = chosen(rule, MoveKind.STOP, Phase.HELD, nowhere, root)
        return replace(down, reason=ordered_down(request.reason))
    again = record.reason if record.phase == Phase.HELD else ""  # silence is no proof of it yet
    return replace(chosen(rule, MoveKind.STOP, Phase.STOPPING, nowhere, root), reason=again)


def _impossible(state: State, view: GroupView, request: GroupRequest, now: float) -> str | None:
    """Why not, whatever the nodes are like."""
    record = view.record
    wanted = {
        "start": {Phase.HELD, Phase.STOPPED},
        "stop": {Phase.STARTING, Phase.ACTIVE, Phase.HELD, Phase.STOPPED},
        "switchover": {Phase.ACTIVE},
    }[request.action]
    if state.buckets_lost:
        return state.buckets_lost
    if view.writing is not None or not (state.records_loaded and state.buckets_checked):
        return "a change of this group is under way"
    if unmanaged.owner_unknown(state, view):
        return unmanaged.unknown_because(view)
    if reports.above(state, view):
        return reports.contradiction(state, view)
    retry = request.action == "start" and record.phase == Phase.ACTIVE and bool(view.down_since)
    if record.phase not in wanted and not retry:
        if record.migration and record.intent is not None:
            return f"its guest is migrating live to {record.intent.target}: try again afterwards"
        return f"the group is {record.phase}"
    if request.action == "start" and not state.cluster.groups[view.group].enabled:
        return DISABLED
    if request.action == "start" and record.owner is not None and not retry:
        return f"its stop is not confirmed on {record.owner}: {record.reason}"
    if request.action == "stop":
        if record.owner is None and record.ordered_down:
            return f"it is stopped: {record.reason}"
        above = ", ".join(constraints.dependents(state, view.group))
        return f"{above} requires it and runs: stop that first" if above else None
    running = reports.runs_somewhere(state, view, now) if request.action == "start" else ""
    missing = constraints.missing(state, view.group)
    return running or (constraints.waits_for(missing) if missing else None)
