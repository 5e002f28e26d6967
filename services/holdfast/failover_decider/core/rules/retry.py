"""Limits on repetition: when a failed group is retried, and when it has moved too often.

A group that is down is retried for ever, at growing intervals: something that every node needs may
be away for a while, and a start may be slower than its time-out. Neither needs an operator. The
rounds are counted in the record, so they outlive a leader, and are reset once the group runs well.
"""

from holdfast.events.ownership import MoveKind
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.placement.placement import Choice, choose, marked
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal, chosen
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.kinds.ocf.section import OcfResource
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.timing import backoff

FIRST, LONGEST = 10.0, 300.0
"""Seconds between two rounds; each pause is twice the one before."""
WELL_FOR = 600.0
"""Seconds for which a group must have run well, that what failed before counts no more."""
LEFTOVERS_STOP = 120.0
"""The most seconds that are counted for stopping a resource before its start."""
MORE, ALONE, MOST = 60.0, 300.0, 3600.0
"""Seconds that a start may take beyond its time-out, while it lives and no node is better; more at
once where no other is left that could be tried again. Four times as much in each round, for to
begin anew a recovery after a crash takes as long again."""


def too_often(
    state: State, view: GroupView, now: float, after: Cause, *, healthy: bool = False
) -> Refusal | None:
    """The refusal to move the group again, when it is in quarantine or used up its moves. One that
    runs well, and would only run better elsewhere, is not quarantined for that: it may fail yet.
    """
    mark = marked(state, "quarantine", Scope.GROUP, view.group)
    if mark is not None:
        text = f"it is in quarantine: {mark.reason}"
        return Refusal(Rule.IN_QUARANTINE, text, after, [after.cause])
    limits, recent = state.cluster.groups[view.group], _recent_moves(state, view, now)
    if recent < limits.max_moves:
        return None
    reason = f"it moved {recent} times within {limits.moves_window:.0f} s (`max_moves`)"
    return Refusal(Rule.MOVED_TOO_OFTEN, reason, after, [after.cause], quarantine=not healthy)


def moves_used_up(state: State, view: GroupView, now: float) -> bool:
    """Whether the group is in quarantine, or has used up its moves."""
    if marked(state, "quarantine", Scope.GROUP, view.group) is not None:
        return True
    return _recent_moves(state, view, now) >= state.cluster.groups[view.group].max_moves


def _recent_moves(state: State, view: GroupView, now: float) -> int:
    """How often its own trouble moved it within its window."""
    window = state.cluster.groups[view.group].moves_window
    return sum(now - at < window for at in view.moved_at)


def tried_again(
    state: State, view: GroupView, now: float, after: Cause | None, phase: Phase
) -> Decision | None:
    """Each node was tried in vain, and the pause is over: where it ran last, or where it may."""
    if down_for(view, now) < pause(view.record):
        return None
    choice = choose(state, view.group, now, [], view.record.home or view.record.owner)
    after = after or (state.nodes[choice.target].seen if choice.target else None)
    if choice.target is None or after is None:
        return None
    return replace(chosen(Rule.TRIED_AGAIN, MoveKind.START, phase, choice, after), again=True)


def pause(record: OwnershipRecord) -> float:
    """Seconds from its failure until it is tried again."""
    return backoff(FIRST, LONGEST, record.rounds)


def held_back(state: State, view: GroupView, now: float, after: Cause) -> Refusal | None:
    """The refusal to move a group that moved too often. One that is down is only made to wait."""
    refusal = too_often(state, view, now, after)
    if refusal is None:
        return None
    over = _recent_moves(state, view, now) - state.cluster.groups[view.group].max_moves
    wait = backoff(FIRST, LONGEST, max(0, over))
    if down_for(view, now) >= wait:
        return None
    outlook = (
        f"it is down, so it is tried again {wait:.0f} s after it failed, or at once by "
        f"`holdfast group clear {view.group}`"
    )
    return replace(refusal, outlook=outlook)


def extra_start_time(state: State, view: GroupView, now: float) -> float:
    """What a start may take beyond its time-out: something only where no other node is better."""
    record = view.record
    here, tried = list(filter(None, [record.boot])), record.intent.tried if record.intent else []
    if choose(state, view.group, now, [*tried, *here]).target is not None:
        return 0.0
    others = choose(state, view.group, now, here).target is not None
    return backoff(MORE if others else ALONE, MOST, 2 * record.rounds)


def extra_time_over(state: State, view: GroupView, now: float) -> bool:
    """Whether a start has had its time and a minute, and by now another node could run the group.

    It was given longer when there was none: a node that returns is not kept waiting for it.
    """
    resources = state.cluster.groups[view.group].resources.values()
    allowed = sum(one.start_timeout + min(one.stop_timeout, LEFTOVERS_STOP) for one in resources)
    if any(isinstance(one, OcfResource) for one in resources):
        # Only recovery knows what its agents advertise, and its estimate includes that.
        filed = sum(one.start_timeout + one.stop_timeout for one in resources)
        allowed += max(0.0, view.takes - filed)
    if view.record.phase != Phase.STARTING or now - view.phase_since <= allowed + MORE:
        return False
    return extra_start_time(state, view, now) == 0


def rounds(view: GroupView, decision: Decision, now: float) -> int:
    """How often each node was tried in vain, once the decision is carried out."""
    record = view.record
    well = (view.down_since or now) - view.phase_since if record.phase == Phase.ACTIVE else 0.0
    if decision.by_operator or well >= WELL_FOR:
        return 0
    return record.rounds + decision.again


def outlook(state: State, view: GroupView, now: float) -> str:
    """When it is tried next, for who waits; empty if that is not what it waits for."""
    choice: Choice = choose(state, view.group, now, [])
    if choice.target is None or view.record.ordered_down:
        return ""
    left = max(0.0, pause(view.record) - down_for(view, now))
    return f"it is tried again in {left:.0f} s, or at once by `holdfast start {view.group}`"


def down_for(view: GroupView, now: float) -> float:
    """Seconds since it failed where the record has it active, or since nobody runs it."""
    return now - (view.down_since or view.phase_since)
