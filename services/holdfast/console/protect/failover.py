"""Decides whether a group may be called protected: nothing known would defeat its failover."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.leader import read_status
from holdfast.clock import monotonic
from holdfast.config import ClusterFile, machines
from holdfast.events.fields import Health
from holdfast.kinds.adoptable import stays_behind
from holdfast.probes import ProbeName
from holdfast.wire import GroupStatus, Refused, StatusReply, TryReply, TryRequest
from holdfast.wire.comparisons import with_cure
from holdfast.wire.replies import Tried

TRY_WITHIN, ASK_AGAIN = 20.0, 2.0


class Judged(NamedTuple):
    """The problems would defeat a failover. The standbys' differences may be harmless."""

    problems: list[str]
    differences: list[str]


async def judge(bus: Bus, cluster: ClusterFile, group: str, within: float) -> Judged:
    """Have the nodes look again. A problem gets `within` seconds to pass. Raises Unreachable."""
    deadline = monotonic() + within
    is_guest = any(one.is_guest for one in cluster.groups[group].resources.values())
    while True:
        tried = await _try(bus, group)
        found = list(dict.fromkeys(problems(cluster, await read_status(bus), group, tried)))
        differences = [with_cure(group, one.differs) for one in tried if one.differs]
        # A guest's new definition takes a moment to arrive.
        if not (found or (is_guest and differences)) or monotonic() >= deadline:
            return Judged(found, differences)
        await asyncio.sleep(ASK_AGAIN)


def problems(
    cluster: ClusterFile, status: StatusReply, name: str, tried: Sequence[Tried]
) -> Iterator[str]:
    """Yield what is known against a failover of the group. Pure.

    `tried` is empty if the nodes could not be asked.
    """
    group = next((one for one in status.groups if one.group == name), None)
    if group is None or group.owner is None or not group.runs:
        yield f"the group {name} does not run: see `holdfast status`"
        return
    if len(cluster.groups[name].nodes) < 2:
        yield f"it may run only on {group.owner}: add to its `nodes` with `holdfast config edit`"
    known = [*(stays_behind(name, *one) for one in group.local_data.items()), group.jobs]
    yield from filter(None, known)
    # A distant host takes over only when a person says so.
    standbys = set(cluster.groups[name].nodes) - {group.owner, *cluster.distant()}
    reasons = [(one.node, one.unable) for one in tried if one.unable]
    reasons += [
        (one.node, why)
        for one in tried
        for index, why in enumerate(one.obstacles)
        if index not in one.unchecked
    ]
    for node, why in reasons if tried else group.unready.items():
        if node in standbys and why not in known:
            yield f"{node} is not ready: {why}"
    yield from _of_owners_loss(cluster, status, group)


def _of_owners_loss(cluster: ClusterFile, status: StatusReply, group: GroupStatus) -> Iterator[str]:
    """Yield why the other machines could not decide on a failover, or could not fence the owner."""
    owner = next(node for node in status.nodes if node.node == group.owner)
    silent = [voter for voter in status.silent_voters if voter != owner.node]
    if silent and machines.without_majority(cluster, [owner.node, *silent]):
        yield (
            f"the voter of {', '.join(silent)} is silent, so no majority would be left without "
            f"{owner.node}: see `holdfast status`"
        )
    if why := machines.without_proof(cluster, owner.node):
        yield why
    for signal in owner.signals if cluster.nodes[owner.node].watchdog is None else ():
        if (signal.probe, signal.state) == (ProbeName.FENCE, Health.FAILED):
            yield f"{owner.node} could not be fenced: {signal.reason}"


async def _try(bus: Bus, group: str) -> list[Tried]:
    try:
        reply: TryReply | Refused = await bus.request(
            subjects.admin("decider"),
            TryRequest(group=group),
            TryReply | Refused,
            timeout=TRY_WITHIN,
        )
    except BusError:
        return []
    return reply.nodes if isinstance(reply, TryReply) else []
