"""Stores the overrides (maintenance, quarantine, scheduled switchovers), and passes them on.

Only what is stored counts, and only the leader writes. Every decider estimates on its own clock
when a mark ends: it counts from when it first saw the mark, and takes the earlier of two estimates,
so it can only be late. The leader stores the time left each minute, so that a change of leader adds
no more than that.

Recovery gets the whole set of groups in maintenance every two seconds, and restarts nothing in
them. After half a minute without that message it works as usual.
"""

import msgspec

from holdfast.bus import subjects
from holdfast.events.fields import cluster_entity, group_entity, node_entity
from holdfast.events.policies import (
    MaintenanceBegan,
    MaintenanceEnded,
    QuarantineBegan,
    QuarantineEnded,
    Scope,
    SwitchoverScheduled,
    SwitchoverUnscheduled,
)
from holdfast.failover_decider.core import cures
from holdfast.failover_decider.core.messages import (
    Reject,
    StandingSeen,
    StandingWritten,
    TellHands,
    WriteStanding,
)
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import NodeView, StandingView, State, Trail
from holdfast.failover_decider.core.step import Turn
from holdfast.overrides import MAX_MARKS, OVERRIDES_KEY, Mark, Overrides, Switchover, utc
from holdfast.structs import replace
from holdfast.wire import Suspend

WRITE_AGAIN = 0.5
STORE_LEFT_EVERY = 60.0
EXPIRED = "it has expired"
TELL_EVERY = 2.0
LASTS = 30.0
CATCHES_UP = 15.0
"""Seconds for which what a new leader sees of the bucket may be the past: until then it does not
say that no work on the network is announced."""


def ready(turn: Turn) -> bool:
    """Whether a change may begin: one is stored at a time."""
    view = turn.state.standing
    return turn.state.leading and turn.state.records_loaded and view.writing is None


def put(turn: Turn, mark: Mark) -> None:
    """Store a mark, in place of one of its kind on the same thing. Nothing if there is no room."""
    others = [one for one in _current(turn) if not _same(one, mark)]
    if len(others) < MAX_MARKS:
        _write(turn, [*others, mark])


def drop(turn: Turn, mark: Mark, after: Trail, reason: str) -> None:
    """Store that a mark is over."""
    view = turn.state.standing
    _set(turn, replace(view, why={**view.why, key(mark): (after, reason)}))
    _write(turn, [one for one in _current(turn) if not _same(one, mark)])


def schedule(turn: Turn, switchover: Switchover) -> None:
    """Store a switchover, in place of another one of its group."""
    others = [
        one for one in turn.state.standing.stored.switchovers if one.group != switchover.group
    ]
    _write(turn, _current(turn), [*others, switchover])


def unschedule(turn: Turn, switchover: Switchover, after: Trail, reason: str) -> None:
    """Store that a switchover waits no longer."""
    view = turn.state.standing
    _set(turn, replace(view, why={**view.why, switchover.id: (after, reason)}))
    _write(turn, _current(turn), [one for one in view.stored.switchovers if one != switchover])


def key(mark: Mark) -> str:
    """One mark, told apart from an earlier one on the same thing."""
    return f"{mark.kind}/{mark.scope}/{mark.name}/{mark.id}"


def entity(scope: Scope, name: str) -> str:
    """The `subject` of events about what a mark is about."""
    of = {Scope.CLUSTER: cluster_entity, Scope.NODE: node_entity, Scope.GROUP: group_entity}
    return of[scope](name)


def left(view: StandingView, mark: Mark, now: float) -> float | None:
    """Seconds until a mark ends by itself."""
    return None if mark.left is None else max(0.0, view.ends.get(key(mark), now) - now)


def on_tick(turn: Turn) -> None:
    """What is over ends; what is not is stored with the time that is left. Leaders only."""
    view = turn.state.standing
    if view.writing is not None:
        if not view.in_flight and turn.now >= view.retry_at:
            _set(turn, replace(view, in_flight=True))
            turn.do(WriteStanding(view.writing, view.revision))
        return
    if not ready(turn):
        return
    timed = [mark for mark in view.stored.marks if mark.left is not None]
    over = [mark for mark in timed if left(view, mark, turn.now) == 0.0]
    if over:
        drop(turn, over[0], Trail(over[0].incident, over[0].id), EXPIRED)
    elif timed and turn.now - view.written_at >= STORE_LEFT_EVERY:
        _write(turn, _current(turn))


def on_seen(turn: Turn, seen: StandingSeen) -> None:
    """The bucket shows them: ours, or another leader's. Nonsense is written over."""
    view = turn.state.standing
    if seen.revision <= view.revision:
        return
    if seen.standing is None:
        turn.do(Reject(f"$KV.{subjects.OWNERSHIP_BUCKET}.{OVERRIDES_KEY}", "malformed", "restored"))
        _set(turn, replace(view, revision=seen.revision, writing=view.writing or view.stored))
    elif seen.standing == view.writing:
        _adopt(turn, seen.standing, seen.revision)
    else:
        _take(turn, replace(view, writing=None, in_flight=False, why={}), seen)


def on_written(turn: Turn, done: StandingWritten) -> None:
    """A compare-and-set ended. Only `written` is a success; else it is tried again."""
    view = turn.state.standing
    if view.writing != done.standing:
        return
    if done.outcome == "written":
        _adopt(turn, done.standing, done.revision)
    else:
        _set(turn, replace(view, in_flight=False, retry_at=turn.now + WRITE_AGAIN))


def _current(turn: Turn) -> list[Mark]:
    view = turn.state.standing
    return [
        msgspec.structs.replace(mark, left=left(view, mark, turn.now)) for mark in view.stored.marks
    ]


def _same(one: Mark, other: Mark) -> bool:
    return (one.kind, one.scope, one.name) == (other.kind, other.scope, other.name)


def _write(turn: Turn, marks: list[Mark], switchovers: list[Switchover] | None = None) -> None:
    view = turn.state.standing
    kept = view.stored.switchovers if switchovers is None else switchovers
    wanted = Overrides(marks=marks, switchovers=kept)
    _set(turn, replace(view, writing=wanted, in_flight=True))
    turn.do(WriteStanding(wanted, view.revision))


def _adopt(turn: Turn, standing: Overrides, revision: int) -> None:
    """A write of ours is in the bucket: say what began and what ended."""
    view = turn.state.standing
    before = {key(mark): mark for mark in view.stored.marks}
    after = {key(mark): mark for mark in standing.marks}
    for name, mark in before.items():
        if name not in after:
            trail, reason = view.why.get(name, (Trail(mark.incident, mark.id), "replaced"))
            _say_ended(turn, mark, trail, reason)
    for name, mark in after.items():
        if name not in before:
            _say_began(turn, mark)
    _say_scheduled(turn, view, standing.switchovers)
    _take(
        turn,
        replace(turn.state.standing, writing=None, in_flight=False, why={}),
        StandingSeen(standing, revision),
    )


def _take(turn: Turn, view: StandingView, seen: StandingSeen) -> None:
    """From now on these count."""
    assert seen.standing is not None
    ends = {}
    for mark in seen.standing.marks:
        if mark.left is not None:
            estimate = turn.now + mark.left
            ends[key(mark)] = min(estimate, view.ends.get(key(mark), estimate))
    kept = {key(mark) for mark in seen.standing.marks}
    ended = any(mark.network and key(mark) not in kept for mark in view.stored.marks)
    _set(
        turn,
        replace(
            view,
            stored=seen.standing,
            revision=seen.revision,
            ends=ends,
            written_at=turn.now,
            work_ended=turn.now if ended else view.work_ended,
        ),
    )
    for mark in view.stored.marks:
        if mark.kind == "quarantine" and key(mark) not in kept:
            _forget(turn, mark)


def _forget(turn: Turn, mark: Mark) -> None:
    """A quarantine ended: what led to it counts no more."""
    if mark.scope == Scope.NODE and mark.name in turn.state.nodes:
        turn.set_node(replace(turn.node(mark.name), failures=()))
    elif mark.scope == Scope.GROUP and mark.name in turn.state.groups:
        turn.set_group(replace(turn.group(mark.name), moved_at=()))


def _say_began(turn: Turn, mark: Mark) -> None:
    trail = Trail(mark.incident, mark.id)
    where = entity(mark.scope, mark.name)
    if mark.kind == "maintenance":
        began = MaintenanceBegan(
            scope=mark.scope,
            name=mark.name,
            operator=mark.operator,
            reason=mark.reason,
            lasts=mark.left,
            drained=mark.drained,
            network=mark.network,
        )
        turn.emit(began, where, trail)
    else:
        cure = cures.of_mark(mark)
        quarantined = QuarantineBegan(
            scope=mark.scope,
            name=mark.name,
            reason=cures.explained(mark.reason, cure),
            lasts=mark.left,
            command=cures.command(cure),
        )
        turn.emit(quarantined, where, trail)


def _say_ended(turn: Turn, mark: Mark, trail: Trail, reason: str) -> None:
    kind = MaintenanceEnded if mark.kind == "maintenance" else QuarantineEnded
    ended = kind(scope=mark.scope, name=mark.name, reason=reason)
    turn.emit(ended, entity(mark.scope, mark.name), trail)


def _say_scheduled(turn: Turn, view: StandingView, switchovers: list[Switchover]) -> None:
    both = {one.id for one in view.stored.switchovers} & {one.id for one in switchovers}
    for one in view.stored.switchovers:
        if one.id not in both:
            trail, reason = view.why.get(one.id, (Trail(one.id, one.id), "replaced"))
            ended = SwitchoverUnscheduled(group=one.group, reason=reason)
            turn.emit(ended, group_entity(one.group), trail)
    for one in switchovers:
        if one.id not in both:
            began = SwitchoverScheduled(
                group=one.group,
                target=one.target,
                at=utc(one.at),
                operator=one.operator,
                reason=one.reason,
            )
            turn.emit(began, group_entity(one.group), Trail(one.id, one.id))


def _set(turn: Turn, view: StandingView) -> None:
    turn.state = replace(turn.state, standing=view)


def suspend_recovery(turn: Turn) -> None:
    """Repeat it while there is such a group, and for as long afterwards as the hands believe it."""
    state, view = turn.state, turn.state.standing
    if not (state.leading and state.records_loaded):
        return
    groups = [
        mark.name
        for mark in view.stored.marks
        if mark.kind == "maintenance" and mark.scope == Scope.GROUP
    ]
    work = _announced_work(turn)
    told = bool(groups) or work > 0
    needed = any(_has_long_lease(state, node) or _frees(node) for node in state.nodes.values())
    if turn.now < view.tell_at and told == view.told:
        return
    if not (told or view.told or needed):
        return
    turn.state = replace(state, standing=replace(view, told=told, tell_at=turn.now + TELL_EVERY))
    over = 0.0 if turn.now - state.leading_since >= CATCHES_UP else None
    for node in state.nodes.values():
        if alive(state, node, turn.now) and node.boot is not None:
            # On the receiver's clock, and early if anything, as the expiry of an order.
            there = node.clock + (turn.now - node.heard)
            mine = [g for g in groups if g in state.cluster.groups]
            told_there = Suspend(
                node=node.node,
                boot=node.boot,
                groups=mine,
                not_after=there + LASTS,
                work_until=there + work if work else over,
                off=node.off,
            )
            turn.do(TellHands(told_there))


def _announced_work(turn: Turn) -> float:
    """Seconds for which work on the network is announced still."""
    view = turn.state.standing
    return max(
        (left(view, mark, turn.now) or 0.0 for mark in view.stored.marks if mark.network),
        default=0.0,
    )


def _has_long_lease(state: State, node: NodeView) -> bool:
    """Whether its lease lasts longer than a ttl: its hands are told when that is needed no more."""
    return node.hands is not None and node.hands.lease_until > node.hands.now + state.timing.ttl


def _frees(node: NodeView) -> bool:
    """Whether its hands lack the lease, and are told that a boot for which it is kept is off."""
    return bool(node.off) and node.hands is not None and not node.hands.lease_valid
