"""Operators' requests to begin or end maintenance, and to clear a quarantine.

The reply says that the change is being stored. It counts once it is stored, which `status` shows.
"""

import msgspec

from holdfast.codes import Code, Coded, code_of
from holdfast.events.policies import Scope
from holdfast.failover_decider.core import overrides
from holdfast.failover_decider.core.messages import Answer, OverrideAsked
from holdfast.failover_decider.core.moves import orders
from holdfast.failover_decider.core.moves.writing import write
from holdfast.failover_decider.core.overrides import CATCHES_UP
from holdfast.failover_decider.core.placement.placement import marked
from holdfast.failover_decider.core.rules import blockers, reports
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.failover_decider.core.step import Step
from holdfast.overrides import Mark
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace
from holdfast.wire import Begun, ClearRequest, MaintenanceRequest, Refused
from holdfast.wire.changes import request_event
from holdfast.wire.leases import LONGEST_SITE_WORK, LONGEST_WORK
from holdfast.wire.requests import Seen


def on_override_asked(step: Step, asked: OverrideAsked) -> None:
    """Begin what is asked, or refuse it."""
    request = asked.request
    early = _too_early(step, request)
    reason = early or _impossible(step, request)
    if reason is not None:
        refusal = Refused(reason=reason, transient=early is not None, code=code_of(reason))
        step.do(Answer(asked.number, refusal))
        return
    root = step.emit(request_event(request), overrides.entity(Scope(request.scope), request.name))
    match request:
        case MaintenanceRequest():
            _maintain(step, request, root)
        case ClearRequest():
            _clear(step, request, root)
    step.do(Answer(asked.number, Begun(incident=root.incident, target=None)))


def _too_early(step: Step, request: MaintenanceRequest | ClearRequest) -> str | None:
    state = step.state
    if not state.leading:
        return "this decider is no longer the leader: try again"
    if not overrides.ready(step):
        return "another change of maintenance or quarantine is being stored: try again"
    if (
        isinstance(request, MaintenanceRequest)
        and request.action == "off"
        and not marked(state, "maintenance", request.scope, request.name)
        and step.now - state.leading_since < CATCHES_UP
    ):
        # Most often right after work on the network, which has held up the watch of the bucket.
        return "the leader is new, and may not know of this maintenance yet: try again"
    return None


def _impossible(step: Step, request: MaintenanceRequest | ClearRequest) -> str | None:
    state = step.state
    match request:
        case MaintenanceRequest(drain=True, scope=scope) if scope != Scope.NODE:
            return f"only a node can be drained, not a {scope}"
        case MaintenanceRequest(action="on", main_site=True) if not state.cluster.distant():
            return "the cluster has no distant host: see `holdfast manual second-site`"
        case MaintenanceRequest(action="on", network=True, scope=scope, seconds=seconds) if (
            scope != Scope.CLUSTER or not seconds or seconds > _longest(request)
        ):
            what = "work at the main site" if request.main_site else "network maintenance"
            return (
                f"{what} applies to the whole cluster, for {_longest(request) / 3600:g} h at most"
            )
        case MaintenanceRequest(action="on", scope=scope, name=name):
            if name not in _names(state, scope):
                return f"there is no {scope} {name}"
            refusal = _undrainable(step, request) if request.drain else None
            return refusal or _in_the_way(step, request)
        case MaintenanceRequest(scope=scope, name=name):
            known = marked(state, "maintenance", scope, name)
            return None if known else Coded(f"{scope} {name} is not in maintenance", Code.NEEDLESS)
        case ClearRequest(scope=scope, name=name):
            if marked(state, "quarantine", Scope(scope), name):
                return None
            view = state.groups.get(name) if scope == "group" else None
            failed = view is not None and (_forgiven(view) or _unrestored(state, view))
            differs = view is not None and _differs(state, name)
            needless = Coded(f"{scope} {name} has no failures to clear", Code.NEEDLESS)
            return None if failed or differs else needless


def _undrainable(step: Step, request: MaintenanceRequest) -> str | None:
    """Explain why a drain must not begin. It is refused as a whole, before any group moves."""
    state, node = step.state, request.name
    if request.seen is not msgspec.UNSET and (
        change := _describe_change(state, node, request.seen)
    ):
        return Coded(change, Code.MOVED_MEANWHILE)
    offline = request.offline is True
    blocked = {} if request.anyway else blockers.of_node(state, node, step.now, offline=offline)
    if found := [one for of_group in blocked.values() for one in of_group]:
        why = blockers.explain(found, f"holdfast node drain {node}" + " --offline" * offline)
        return Coded(f"{', '.join(blocked)} cannot leave {node}: {why}", found[0].code)
    return None


def _describe_change(state: State, node: str, seen: dict[str, int]) -> str:
    """Say how the node's groups differ from those that a person saw; "" if they do not."""
    for name, view in state.groups.items():
        record = view.writing or view.record
        if name not in seen and record.owner == node:
            return f"{name} has come to {node} since you looked: check its state, and ask again"
        before = Seen(owner=node, epoch=seen[name]) if name in seen else None
        if before and (change := before.describe_change(name, record.owner, record.epoch)):
            return change
    return ""


def _longest(request: MaintenanceRequest) -> float:
    return LONGEST_SITE_WORK if request.main_site else LONGEST_WORK


def _in_the_way(step: Step, request: MaintenanceRequest) -> str | None:
    """Work on the network and a maintenance of the cluster are one mark, and each would end the
    other: the leases that last without the network, or the peace of what is worked on for longer.
    """
    known = marked(step.state, "maintenance", request.scope, request.name)
    wanted = (request.network, bool(request.main_site))
    if known is None or (known.network, bool(known.hosts)) == wanted:
        return None
    ends = overrides.left(step.state.overrides, known, step.now)
    lasts = "until it is ended" if ends is None else f"for {ends / 60:.0f} min more"
    what = "the network is in maintenance" if known.network else "the cluster is in maintenance"
    what = "the main site is in maintenance" if known.hosts else what
    return (
        f"{what} {lasts} ({known.reason[:200]}), and this would end that: wait, or end it first "
        "with `holdfast maintenance off`"
    )


def _names(state: State, scope: Scope) -> set[str]:
    return {
        Scope.CLUSTER: {state.cluster.cluster.name},
        Scope.NODE: set(state.nodes),
        Scope.GROUP: set(state.groups),
    }[scope]


def _maintain(step: Step, request: MaintenanceRequest, root: Cause) -> None:
    if request.action == "off":
        known = marked(step.state, "maintenance", request.scope, request.name)
        assert known is not None, "it was looked for"
        overrides.drop(step, known, root, f"{request.operator} ended it")
        return
    overrides.put(
        step,
        Mark(
            kind="maintenance",
            scope=request.scope,
            name=request.name,
            reason=request.reason,
            operator=request.operator,
            id=root.cause,
            incident=root.incident,
            left=request.seconds,
            drained=request.drain,
            network=request.network,
            hosts=step.state.cluster.distant() if request.main_site else msgspec.UNSET,
        ),
    )


def _clear(step: Step, request: ClearRequest, root: Cause) -> None:
    known = marked(step.state, "quarantine", Scope(request.scope), request.name)
    if known is not None:
        overrides.drop(step, known, root, f"{request.operator} cleared it")
    view = step.state.groups.get(request.name) if request.scope == "group" else None
    forgiven = _forgiven(view) if view else None
    if view is not None and forgiven is not None:
        write(step, replace(view, done=root), forgiven)
    if view is not None and _unrestored(step.state, view):
        orders.rearm(step, view, root)


def _differs(state: State, group: str) -> bool:
    """Whether a standby reports a difference, which the shell accepts once this is granted."""
    return any(one.differs for node in state.nodes.values() if (one := node.report(group)))


def _unrestored(state: State, view: GroupView) -> bool:
    return view.record.phase == Phase.ACTIVE and bool(reports.unrestored(state, view))


def _forgiven(view: GroupView) -> OwnershipRecord | None:
    """The record without what failed before; None when it holds nothing of that, or changes now."""
    record, intent = view.record, view.record.intent
    if view.writing is not None or record.phase not in (Phase.ACTIVE, Phase.HELD):
        return None
    if intent is not None and intent.tried:
        intent = msgspec.structs.replace(intent, tried=[])
    last = record.last_migration
    failed = record.avoid or record.failed_starts or record.precaution or (last and last.failures)
    if intent == record.intent and not failed:
        return None
    return msgspec.structs.replace(
        record,
        intent=intent,
        avoid=[],
        failed_starts={},
        precaution=None,
        last_migration=msgspec.UNSET,
    )
