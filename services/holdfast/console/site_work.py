"""Planned work at the main site, during which the groups run on a distant host without votes.

The voters promise that host its lease for the announced time, as for work on the network. The
records, the keys and the event log stay on the voters' disks. Every function raises HoldfastError.
"""

import getpass
from collections.abc import Mapping

from holdfast.bus.bus import Bus
from holdfast.client.configurations import newest
from holdfast.client.findings import unpromised
from holdfast.client.groups import order, request_and_wait, stopped
from holdfast.client.leader import LEADER_WITHIN, read_status, status_where, store_override
from holdfast.client.terminal import report
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import copied, volumes_of
from holdfast.console import verdict, volume_progress
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.wire import MaintenanceRequest, StatusReply

BACK = "holdfast maintenance off --main-site"
STEP_WITHIN = 180.0
"""Seconds for a switchover, and for the machines to return."""


def destinations(cluster: ClusterFile, status: StatusReply, *, away: bool) -> dict[str, str]:
    """By group that has to change sites, its first live node at the other site. Pure."""
    ready, found = _ready(status), {}
    for group in status.groups:
        config, name = cluster.groups[group.group], group.group
        if not config.enabled or stopped(group) or (group.owner in cluster.distant()) == away:
            continue
        if not (away or group.owner):
            continue
        if group.owner and group.owner not in ready:  # its switchover would fence that host
            cure = "see `holdfast status`, and run this command again when that host is heard"
            raise HoldfastError(f"its host {group.owner} is not heard", place=name, cure=cure)
        there = [node for node in config.nodes if (node in cluster.distant()) == away]
        if not there and away:
            cure = f"add a distant host to its `nodes`, or stop it with `holdfast stop {name}`"
            raise HoldfastError("cannot run at the second site", place=name, cure=cure)
        if there and ready.isdisjoint(there):
            cure = f"start {' or '.join(there)}, and run this command again"
            raise HoldfastError("has no live host at the other site", place=name, cure=cure)
        if there:
            found[name] = next(node for node in there if node in ready)
    return found


def _ready(status: StatusReply) -> set[str]:
    return {node.node for node in status.nodes if node.state == "alive" and node.lease_valid}


async def leave(bus: Bus, own: ClusterFile, request: MaintenanceRequest) -> str:
    """Announce the work, and move the groups. Return the incident. A failure moves them back."""
    status = await read_status(bus, LEADER_WITHIN)
    cluster = await newest(bus, own, status.configuration)
    targets = destinations(cluster, status, away=True)
    await _await_copies(bus, cluster, targets)
    announced = await store_override(bus, request)
    if not announced["incident"]:
        cure = "correct that, and run this command again"
        raise HoldfastError(announced["reason"], place="--main-site", cure=cure)
    try:
        await _require_promise(bus, announced["reason"])
        await _move(bus, targets, request.reason)
        await _require_promise(bus)
    except HoldfastError as error:
        if not any(mark.hosts for mark in status.marks):  # else the work was only to be extended
            owners = {one.group: one.owner for one in status.groups if one.owner}
            await _undo(bus, cluster, {g: owners[g] for g in targets if g in owners}, error)
        raise
    report("The main site may be switched off now.", style="green")
    report(f"When its machines run again: {BACK}")
    return str(announced["incident"])


async def come_back(bus: Bus, own: ClusterFile) -> bool:
    """Move the groups home, and end the work. Return whether anything has changed."""

    def all_back(status: StatusReply) -> bool:
        return not status.loading and len(_ready(status)) == len(status.nodes)

    status = await status_where(bus, all_back, STEP_WITHIN) or await read_status(bus)
    cluster = await newest(bus, own, status.configuration)
    targets = destinations(cluster, status, away=False)
    await _await_copies(bus, cluster, targets)
    await _move(bus, targets, "the work at the main site is over")
    # Last, so that the groups outlive a main site that fails again meanwhile.
    ended = any(mark.hosts for mark in status.marks) and await _end(bus, cluster)
    report("The groups run at the main site.", style="green")
    await verdict.conclude(bus, own)
    return bool(targets) or ended


async def _await_copies(bus: Bus, cluster: ClusterFile, targets: Mapping[str, str]) -> None:
    for group, node in targets.items():
        for volume in copied(cluster).keys() & volumes_of(cluster, group):
            if not await volume_progress.until_in_sync(bus, volume, node):
                cure = "see `holdfast volume status`, correct that, and run this command again"
                problem = f"its copy on {node} does not catch up"
                raise HoldfastError(problem, place=f"volume {volume}", cure=cure)


async def _require_promise(bus: Bus, problem: str = "") -> None:
    """Refuse unless the distant hosts hold their leases for the whole of the announced time."""
    status = await read_status(bus, LEADER_WITHIN)
    if problem or unpromised(status) or not any(mark.hosts for mark in status.marks):
        problem = "the voters have not promised the distant host its lease for that time"
        cure = "see `holdfast status`; most voters and that host must be reachable"
        raise HoldfastError(problem, place="--main-site", cure=cure)


async def _move(bus: Bus, targets: Mapping[str, str], reason: str) -> None:
    for group, node in targets.items():
        request = replace(order("switchover", group, node, reason), offline=True)
        outcome = await request_and_wait(bus, request, STEP_WITHIN, quiet=True, itself=True)
        if not outcome.done:
            cure = "see `holdfast status`, correct that, and run this command again"
            raise HoldfastError(f"did not move to {node}: {outcome.reason}", place=group, cure=cure)
        report(f"{group} runs on {node}")


async def _undo(
    bus: Bus, cluster: ClusterFile, owners: Mapping[str, str], error: HoldfastError
) -> None:
    try:
        await _move(bus, owners, "the work at the main site is called off")
        await _end(bus, cluster)
    except HoldfastError as later:
        error.problem += f"\ngoing back failed, too: {later.place}: {later.problem}"
        error.cure += f"; `{BACK}` calls the work off"


async def _end(bus: Bus, cluster: ClusterFile) -> bool:
    name, operator = cluster.cluster.name, getpass.getuser()
    request = MaintenanceRequest(action="off", scope=Scope.CLUSTER, name=name, operator=operator)
    outcome = await store_override(bus, request)
    if not outcome["done"]:
        raise HoldfastError(outcome["reason"], place="the maintenance", cure=f"run `{BACK}`")
    return bool(outcome["changed"])
