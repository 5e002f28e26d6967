"""Describes a group's state to the deciders and to this node's monitor."""

import msgspec

from holdfast import clock
from holdfast.recovery.core import causes, restart
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.readiness.poller import Readiness
from holdfast.wire import GroupReport, WatchedResource

KILL_REPORTED_FOR = 86_400.0
MOST_LOCAL_DATA = 2
"""Resources that a report names: the pulse of 64 groups must fit one message."""
MAX_LEFT = 64
"""Names in a report."""


def of_group(
    plan: GroupPlan, state: GroupState, executor: Executor, readiness: Readiness, problem: str
) -> GroupReport:
    """The group's part of the pulse. `problem` says why `state` is not stored."""
    kill, arrival = state.kill, state.held_arrival()
    why, withheld = causes.report(state, clock.monotonic())
    given_up = ", ".join(state.unrestored)[:800] if state.phase == "active" else ""
    given_up = given_up and f"recovery has stopped trying to restore {given_up}"
    overriding = problem or executor.slow or why
    return GroupReport(
        group=plan.group,
        epoch=state.epoch,
        state="unknown" if problem else state.phase,
        reason=overriding or state.reason or given_up,
        code=msgspec.UNSET if overriding else state.code,
        event=state.event,
        incident=state.incident,
        left=_left(plan, state),
        unable=readiness.unable,
        obstacle=readiness.obstacle,
        stray=bool(readiness.stray),
        local_data=dict(list(readiness.local_data.items())[:MOST_LOCAL_DATA]),
        jobs=readiness.jobs,
        differs=readiness.differs,
        id_conflict=readiness.owners.conflict or msgspec.UNSET,
        resumable=state.phase == "stopped" and state.resumable,
        unmanaged=list(state.unmanaged),
        unrestored=list(state.unrestored),
        diagnosed=state.diagnosed,
        withheld=withheld,
        planned=not problem and restart.as_planned(state, clock.monotonic()),
        rehearsal=readiness.rehearsal or msgspec.UNSET,
        kill=kill if kill and clock.monotonic() - kill.at < KILL_REPORTED_FOR else None,
        arrival=arrival.move if arrival else msgspec.UNSET,
        transfer=executor.transfer or msgspec.UNSET,
        instance=readiness.instance.report,
    )


def _left(plan: GroupPlan, state: GroupState) -> list[str]:
    """What of the retired resources was not seen to be stopped."""
    retired, resource = sorted(plan.retired), state.resource
    return [name for name in retired if resource(name).state != "stopped"][:MAX_LEFT]


def running(plan: GroupPlan, state: GroupState) -> list[WatchedResource]:
    """The resources that run and are not being stopped."""
    if state.phase == "stopping" and not state.sending():
        return []
    return [
        WatchedResource(
            group=plan.group,
            resource=name,
            instance=known.instance,
            pid=known.pid,
            epoch=state.epoch,
        )
        for name, known in state.resources.items()
        if known.state == "running"
    ]
