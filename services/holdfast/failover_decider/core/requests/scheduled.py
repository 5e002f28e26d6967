"""Switchovers at a set time: rule `scheduled_switchover`. Pure; the shell tells the wall time.

One is stored with the overrides, so every leader has it. When it is due, the group's epoch is
stored in it first. That compare-and-set loses against a cancellation which this leader has not seen
yet, and tells the next leader whether the group has moved since. It is removed once the group's
own record holds the move.
"""

from holdfast.codes import Code, Coded, code_of
from holdfast.events.fields import group_entity
from holdfast.events.ownership import DecisionRefused
from holdfast.failover_decider.core import overrides
from holdfast.failover_decider.core.messages import Answer, ScheduleAsked
from holdfast.failover_decider.core.moves.preflight import asked_first
from holdfast.failover_decider.core.moves.writing import carry_out
from holdfast.failover_decider.core.requests import groups
from holdfast.failover_decider.core.rules import maintenance
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal
from holdfast.failover_decider.core.state import Cause, State
from holdfast.failover_decider.core.step import Step
from holdfast.overrides import MAX_SWITCHOVERS, Switchover, utc
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import Begun, GroupRequest, Refused, ScheduleRequest
from holdfast.wire.changes import request_event

GRACE = 600.0
"""Seconds by which it may begin late: what was meant for the night must not happen at noon."""


def on_asked(step: Step, asked: ScheduleAsked) -> None:
    """Schedule one, or call it off. It counts once it is stored, which `status` shows."""
    if not overrides.ready(step):
        reason = "another change is being stored, or the leader has changed: try again"
        step.do(Answer(asked.number, Refused(reason=reason, transient=True)))
        return
    request = asked.request
    stored = step.state.overrides.stored.switchovers
    known = next((one for one in stored if one.group == request.group), None)
    if reason := _impossible(step, request, known, asked.wall):
        step.do(Answer(asked.number, Refused(reason=reason, code=code_of(reason))))
        return
    root = step.emit(request_event(request), group_entity(request.group))
    if request.at is None:
        assert known is not None, "it was looked for"
        why = ": ".join(filter(None, [f"{request.operator} called it off", request.reason]))
        overrides.unschedule(step, known, root, why)
    else:
        wanted = Switchover(
            id=root.cause,
            group=request.group,
            source=step.group(request.group).record.owner,
            target=request.target,
            at=request.at,
            operator=request.operator,
            reason=request.reason,
            offline=request.offline,
            anyway=request.anyway,
        )
        overrides.schedule(step, wanted)
    step.do(Answer(asked.number, Begun(incident=root.incident, target=request.target)))


def on_wall_time(step: Step, wall: float) -> None:
    """Begin those that are due and can be begun; give up those that are too late."""
    for one in step.state.overrides.stored.switchovers:
        if wall >= one.at and overrides.ready(step) and not _decided(step.state, one):
            _due(step, one, late=wall - one.at > GRACE)


def remove_begun(step: Step) -> None:
    """After every step: a move that is rolled back must not be begun a second time."""
    for one in step.state.overrides.stored.switchovers:
        view = step.state.groups.get(one.group)
        if view is None or one.epoch is None or not overrides.ready(step):
            continue
        if _holds(view.record, one):
            overrides.unschedule(step, one, _cause_of(one), "it has begun")
        elif view.record.epoch > one.epoch:
            overrides.unschedule(step, one, _cause_of(one), "the group has moved since it was due")


def obstacle(state: State, one: Switchover, now: float) -> str:
    """What would keep it from beginning, were it due now."""
    verdict = _judge(state, one, now)
    return verdict.reason if isinstance(verdict, Refusal) else ""


def _due(step: Step, one: Switchover, *, late: bool) -> None:
    verdict = _judge(step.state, one, step.now)
    if needless := _needless(step.state, one):
        overrides.unschedule(step, one, _cause_of(one), needless)
    elif late:
        why = verdict.reason if isinstance(verdict, Refusal) else "no decider could act in time"
        reason = f"not begun within {GRACE / 60:.0f} min of {utc(one.at)}: {why}"
        missed = DecisionRefused(
            group=one.group, node=None, rule=Rule.SCHEDULED_SWITCHOVER, reason=reason, evidence=[]
        )
        refused = step.emit(missed, group_entity(one.group), _cause_of(one))
        overrides.unschedule(step, one, refused, reason)
    elif isinstance(verdict, Decision):
        view = step.group(one.group)
        if one.epoch is None:
            overrides.schedule(step, replace(one, epoch=view.record.epoch))
        elif one.epoch == view.record.epoch:
            answered = asked_first(step, view, replace(verdict, rule=Rule.SCHEDULED_SWITCHOVER))
            carry_out(step, step.group(one.group), answered)


def _judge(state: State, one: Switchover, now: float) -> Decision | Refusal:
    view = state.groups.get(one.group)
    if view is None:
        return Refusal(
            Rule.SCHEDULED_SWITCHOVER, "the group is no longer in the cluster file", _cause_of(one)
        )
    if needless := _needless(state, one):
        return Refusal(Rule.SCHEDULED_SWITCHOVER, needless, _cause_of(one))
    # Unlike a switchover that is typed now, this one knows nothing of work that began since.
    if (mark := maintenance.over(state, view)) is not None:
        return Refusal(
            Rule.SCHEDULED_SWITCHOVER, f"{mark.scope} {mark.name} is in maintenance", _cause_of(one)
        )
    request = GroupRequest(
        action="switchover",
        group=one.group,
        target=one.target,
        operator=one.operator,
        reason=one.reason,
        offline=one.offline,
        anyway=one.anyway,
    )
    return groups.judge(state, view, request, _cause_of(one), now)


def _needless(state: State, one: Switchover) -> str:
    """Without a target it was to leave a node, and must not be moved back there."""
    view = state.groups.get(one.group)
    if view is None or view.record.phase != Phase.ACTIVE:
        return ""
    owner = view.record.owner
    there = owner == one.target if one.target else owner != one.source
    return f"it runs on {owner} already" if there else ""


def _impossible(step: Step, request: ScheduleRequest, known: Switchover | None, wall: float) -> str:
    state, name = step.state, request.group
    if known is not None and _decided(state, known):
        return f"the scheduled switchover of {name} has just begun"
    if request.at is None:
        return "" if known else Coded(f"no switchover of {name} is scheduled", Code.NEEDLESS)
    if name not in state.groups:
        return f"there is no group {name} in the cluster file"
    if request.at <= wall:
        return f"that time has passed: it is {utc(wall)} on {state.place}"
    if request.target not in (None, *state.cluster.groups[name].nodes):
        return f"{request.target} is not among the nodes of {name}"
    if request.target is None and state.groups[name].record.phase != Phase.ACTIVE:
        return f"{name} does not run now: say where it shall move to, with --to"
    if known is None and len(state.overrides.stored.switchovers) >= MAX_SWITCHOVERS:
        return f"{MAX_SWITCHOVERS} switchovers are scheduled already: cancel one"
    return ""


def _decided(state: State, one: Switchover) -> bool:
    view = state.groups.get(one.group)
    return view is not None and _holds(view.writing or view.record, one)


def _holds(record: OwnershipRecord, one: Switchover) -> bool:
    move = record.intent or record.last_migration or None
    return move is not None and move.incident == one.id


def _cause_of(one: Switchover) -> Cause:
    return Cause(one.id, one.id)
