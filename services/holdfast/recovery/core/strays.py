"""Strays: what runs of a resource that recovery has not started (I17).

A stray works on the node's own data. After a mount over that data it would serve the wrong content,
and write its state into the group's. So it is ended before the mount, and never taken over.
"""

from holdfast.events.hands import ResourceStopped
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.base import ResourceState, RunAction
from holdfast.recovery.core import resume
from holdfast.recovery.core.messages import StrayStopped
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.core.step import Step


def mount_points(plan: GroupPlan, *resources: str) -> list[str]:
    """The folders that the starts of these resources cover."""
    claims = (c for name in resources for c in plan.resources[name].on_node(plan.node).claims())
    return [claim.name for claim in claims if claim.type == "mountpoint"]


def mounts(plan: GroupPlan, resource: str) -> bool:
    """Whether the start of the resource is known to make data available."""
    return plan.resources[resource].brings_data or bool(mount_points(plan, resource))


def can_stray(plan: GroupPlan) -> tuple[str, ...]:
    """The resources that run programs on the host and may be stopped, in starting order."""
    return tuple(
        name
        for name in plan.startable
        if not isinstance(config := plan.resources[name], AddressResource)
        and not (config.in_guest or unmanaged(config) or mounts(plan, name))
    )


def suspects(plan: GroupPlan, state: GroupState, action: RunAction) -> tuple[str, ...]:
    """The resources that must be seen stopped just before this action.

    A group's first start counts like a mount, because the data may come from a script or from
    another group. The guest of a live migration has arrived before its volumes, and is no stray.
    """
    name, job = action.resource, state.work
    if action.verb != "start" or action.move or job is None:
        return ()
    if not (mounts(plan, name) or (job.kind == "start" and name == plan.startable[0])):
        return ()
    later = plan.startable[plan.startable.index(name) :]
    return tuple(
        other
        for other in can_stray(plan)
        if other == name or (other in later and state.resource(other).state == "stopped")
    )


def stop_action(plan: GroupPlan, resource: str, epoch: int, start: RunAction) -> RunAction:
    """The stop of a stray of the resource, which precedes `start` of this or another group."""
    return RunAction(
        number=start.number,
        verb="stop",
        group=plan.group,
        resource=resource,
        epoch=epoch,
        known=ResourceState(state="stopped"),
        timeout=plan.resources[resource].stop_timeout,
        incident=start.incident,
        cause=start.cause,
    )


def stopped(step: Step, result: StrayStopped) -> None:
    """Record the end of a stray. After a failed stop the resource may be running (I4)."""
    stop, done = result.stop, result.done
    if done.ok:
        ended = ResourceStopped(
            group=step.plan.group,
            resource=stop.resource,
            node=step.plan.node,
            epoch=step.state.epoch,
            took=done.took,
            killed=done.killed,
        )
        step.emit(ended, incident=stop.incident, cause=stop.cause, resource=stop.resource)
    elif step.state.resource(stop.resource).state == "stopped":
        step.set_resource(stop.resource, state="unknown")
        if step.state.work is None and step.state.phase == "stopped":
            resume.confirm(step, f"{stop.resource} may run here without an order")
