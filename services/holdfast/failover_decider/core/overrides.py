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
    OverridesSeen,
    OverridesWritten,
    Reject,
    SuspendRecovery,
    WriteOverrides,
)
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import Cause, NodeView, OverridesView, State
from holdfast.failover_decider.core.step import Step
from holdfast.overrides import MAX_MARKS, OVERRIDES_KEY, Mark, Overrides, Switchover, utc
from holdfast.prose import fitted
from holdfast.structs import replace
from holdfast.wire import MAX_RECORD_BYTES, Suspend

WRITE_AGAIN = 0.5
STORE_LEFT_EVERY = 60.0
EXPIRED = "it has expired"
ANNOUNCE_EVERY = 2.0
LASTS = 30.0
CATCHES_UP = 15.0
"""Seconds for which what a new leader sees of the bucket may be the past: until then it does not
say that no work on the network is announced."""


def ready(step: Step) -> bool:
    """Whether a change may begin: one is stored at a time."""
    view = step.state.overrides
    return step.state.leading and step.state.records_loaded and view.writing is None


def put(step: Step, mark: Mark) -> None:
    """Store a mark, in place of one of its kind on the same thing. Nothing if there is no room."""
    others = [one for one in _current(step) if not _same(one, mark)]
    if len(others) < MAX_MARKS:
        _write(step, [*others, mark])


def drop(step: Step, mark: Mark, after: Cause, reason: str) -> None:
    """Store that a mark is over."""
    view = step.state.overrides
    _set(step, replace(view, why={**view.why, key(mark): (after, reason)}))
    _write(step, [one for one in _current(step) if not _same(one, mark)])


def schedule(step: Step, switchover: Switchover) -> None:
    """Store a switchover, in place of another one of its group."""
    others = [
        one for one in step.state.overrides.stored.switchovers if one.group != switchover.group
    ]
    _write(step, _current(step), [*others, switchover])


def unschedule(step: Step, switchover: Switchover, after: Cause, reason: str) -> None:
    """Store that a switchover waits no longer."""
    view = step.state.overrides
    _set(step, replace(view, why={**view.why, switchover.id: (after, reason)}))
    _write(step, _current(step), [one for one in view.stored.switchovers if one != switchover])


def key(mark: Mark) -> str:
    """One mark, told apart from an earlier one on the same thing."""
    return f"{mark.kind}/{mark.scope}/{mark.name}/{mark.id}"


def entity(scope: Scope, name: str) -> str:
    """The `subject` of events about what a mark is about."""
    of = {Scope.CLUSTER: cluster_entity, Scope.NODE: node_entity, Scope.GROUP: group_entity}
    return of[scope](name)


def left(view: OverridesView, mark: Mark, now: float) -> float | None:
    """Seconds until a mark ends by itself."""
    return None if mark.left is None else max(0.0, view.ends.get(key(mark), now) - now)


def on_tick(step: Step) -> None:
    """What is over ends; what is not is stored with the time that is left. Leaders only."""
    view = step.state.overrides
    if view.writing is not None:
        if not view.in_flight and step.now >= view.retry_at:
            _set(step, replace(view, in_flight=True))
            step.do(WriteOverrides(view.writing, view.revision))
        return
    if not ready(step):
        return
    timed = [mark for mark in view.stored.marks if mark.left is not None]
    over = [mark for mark in timed if left(view, mark, step.now) == 0.0]
    if over:
        drop(step, over[0], Cause(over[0].incident, over[0].id), EXPIRED)
    elif timed and step.now - view.written_at >= STORE_LEFT_EVERY:
        _write(step, _current(step))


def on_seen(step: Step, seen: OverridesSeen) -> None:
    """The bucket shows them: ours, or another leader's. Nonsense is written over."""
    view = step.state.overrides
    if seen.revision <= view.revision:
        return
    if seen.overrides is None:
        step.do(Reject(f"$KV.{subjects.OWNERSHIP_BUCKET}.{OVERRIDES_KEY}", "malformed", "restored"))
        _set(step, replace(view, revision=seen.revision, writing=view.writing or view.stored))
    elif seen.overrides == view.writing:
        adopt(step, seen.overrides, seen.revision)
    else:
        _take(step, replace(view, writing=None, in_flight=False, why={}), seen)


def on_written(step: Step, done: OverridesWritten) -> None:
    """A compare-and-set ended. Only `written` is a success; else it is tried again."""
    view = step.state.overrides
    if view.writing != done.overrides:
        return
    if done.outcome == "written":
        adopt(step, done.overrides, done.revision)
    else:
        _set(step, replace(view, in_flight=False, retry_at=step.now + WRITE_AGAIN))


def _current(step: Step) -> list[Mark]:
    view = step.state.overrides
    return [
        msgspec.structs.replace(mark, left=left(view, mark, step.now)) for mark in view.stored.marks
    ]


def _same(one: Mark, other: Mark) -> bool:
    return (one.kind, one.scope, one.name) == (other.kind, other.scope, other.name)


def _write(step: Step, marks: list[Mark], switchovers: list[Switchover] | None = None) -> None:
    view = step.state.overrides
    kept = view.stored.switchovers if switchovers is None else switchovers
    wanted = Overrides(marks=marks, switchovers=kept, event=step.mint())
    # The leader recognises its write by comparison, so the store must not abridge it later.
    wanted = fitted(wanted, MAX_RECORD_BYTES)
    _set(step, replace(view, writing=wanted, in_flight=True))
    step.do(WriteOverrides(wanted, view.revision))


def adopt(step: Step, overrides: Overrides, revision: int) -> None:
    """A write of ours is in the bucket: say what began and what ended."""
    view = step.state.overrides
    before = {key(mark): mark for mark in view.stored.marks}
    after = {key(mark): mark for mark in overrides.marks}
    owing = replace(step, mint=step.owed_ids(overrides.event))  # shares the list of effects
    for name, mark in before.items():
        if name not in after:
            cause, reason = view.why.get(name, (Cause(mark.incident, mark.id), "replaced"))
            _emit_ended(owing, mark, cause, reason)
    for name, mark in after.items():
        if name not in before:
            _emit_began(owing, mark)
    _emit_scheduled(owing, view, overrides.switchovers)
    _take(
        step,
        replace(step.state.overrides, writing=None, in_flight=False, why={}),
        OverridesSeen(overrides, revision),
    )


def _take(step: Step, view: OverridesView, seen: OverridesSeen) -> None:
    """From now on these count."""
    assert seen.overrides is not None
    ends = {}
    for mark in seen.overrides.marks:
        if mark.left is not None:
            estimate = step.now + mark.left
            ends[key(mark)] = min(estimate, view.ends.get(key(mark), estimate))
    kept = {key(mark) for mark in seen.overrides.marks}
    ended = any(mark.network and key(mark) not in kept for mark in view.stored.marks)
    _set(
        step,
        replace(
            view,
            stored=seen.overrides,
            revision=seen.revision,
            ends=ends,
            written_at=step.now,
            work_ended=step.now if ended else view.work_ended,
        ),
    )
    for mark in view.stored.marks:
        if mark.kind == "quarantine" and key(mark) not in kept:
            _forget(step, mark)


def _forget(step: Step, mark: Mark) -> None:
    """A quarantine ended: what led to it counts no more."""
    if mark.scope == Scope.NODE and mark.name in step.state.nodes:
        step.set_node(replace(step.node(mark.name), failures=()))
    elif mark.scope == Scope.GROUP and mark.name in step.state.groups:
        step.set_group(replace(step.group(mark.name), moved_at=()))


def _emit_began(step: Step, mark: Mark) -> None:
    cause = Cause(mark.incident, mark.id)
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
        step.emit(began, where, cause)
    else:
        cure = cures.of_mark(mark)
        quarantined = QuarantineBegan(
            scope=mark.scope,
            name=mark.name,
            reason=cures.explained(mark.reason, cure),
            lasts=mark.left,
            command=cures.command(cure),
        )
        step.emit(quarantined, where, cause)


def _emit_ended(step: Step, mark: Mark, cause: Cause, reason: str) -> None:
    kind = MaintenanceEnded if mark.kind == "maintenance" else QuarantineEnded
    ended = kind(scope=mark.scope, name=mark.name, reason=reason)
    step.emit(ended, entity(mark.scope, mark.name), cause)


def _emit_scheduled(step: Step, view: OverridesView, switchovers: list[Switchover]) -> None:
    both = {one.id for one in view.stored.switchovers} & {one.id for one in switchovers}
    for one in view.stored.switchovers:
        if one.id not in both:
            cause, reason = view.why.get(one.id, (Cause(one.id, one.id), "replaced"))
            ended = SwitchoverUnscheduled(group=one.group, reason=reason)
            step.emit(ended, group_entity(one.group), cause)
    for one in switchovers:
        if one.id not in both:
            began = SwitchoverScheduled(
                group=one.group,
                target=one.target,
                at=utc(one.at),
                operator=one.operator,
                reason=one.reason,
            )
            step.emit(began, group_entity(one.group), Cause(one.id, one.id))


def _set(step: Step, view: OverridesView) -> None:
    step.state = replace(step.state, overrides=view)


def suspend_recovery(step: Step) -> None:
    """Repeat it while there is such a group, and for as long afterwards as recovery believes it."""
    state, view = step.state, step.state.overrides
    if not (state.leading and state.records_loaded):
        return
    groups = [
        mark.name
        for mark in view.stored.marks
        if mark.kind == "maintenance" and mark.scope == Scope.GROUP
    ]
    announced = bool(groups) or _announced_work(step) > 0
    needed = any(_has_long_lease(state, node) or _frees(node) for node in state.nodes.values())
    if step.now < view.announce_at and announced == view.announced:
        return
    if not (announced or view.announced or needed):
        return
    step.state = replace(
        state, overrides=replace(view, announced=announced, announce_at=step.now + ANNOUNCE_EVERY)
    )
    over = 0.0 if step.now - state.leading_since >= CATCHES_UP else None
    for node in state.nodes.values():
        if alive(state, node, step.now) and node.boot is not None:
            # On the receiver's clock, and early if anything, as the expiry of an order.
            there = node.clock + (step.now - node.heard)
            mine = [g for g in groups if g in state.cluster.groups]
            lasts = _announced_work(step, node.node)
            suspend = Suspend(
                node=node.node,
                boot=node.boot,
                groups=mine,
                not_after=there + LASTS,
                work_until=there + lasts if lasts else over,
                off=node.off,
            )
            step.do(SuspendRecovery(suspend))


def _announced_work(step: Step, node: str = "") -> float:
    """The seconds of announced work for which the lease of this node, or of any, is to last.

    A host at a main site that is switched off gets no long lease, which its next boot would have
    to wait out.
    """
    view = step.state.overrides
    marks = (mark for mark in view.stored.marks if mark.network)
    ours = (mark for mark in marks if not (node and mark.hosts) or node in mark.hosts)
    return max((left(view, mark, step.now) or 0.0 for mark in ours), default=0.0)


def _has_long_lease(state: State, node: NodeView) -> bool:
    """Whether its lease lasts longer than a ttl: recovery is told when that need ends."""
    return (
        node.recovery is not None
        and node.recovery.lease_until > node.recovery.now + state.timing.ttl
    )


def _frees(node: NodeView) -> bool:
    """Whether its recovery lacks the lease, and is told that a boot for which it is kept is off."""
    return bool(node.off) and node.recovery is not None and not node.recovery.lease_valid
