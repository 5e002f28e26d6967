"""`holdfast try`: could each node run a group? They look just now, and nothing is started."""

import asyncio
from collections.abc import Awaitable, Callable

from holdfast import clock
from holdfast.failover_decider.placement.placement import alive, failed_start, why_not
from holdfast.failover_decider.state import NodeView, State
from holdfast.ownership import Phase
from holdfast.wire import PreflightReply, Refused, Tried, TryReply, TryRequest

UNANSWERED = PreflightReply(obstacles=["nothing was checked: recovery there did not answer"])
Ask = Callable[[str, str, str], Awaitable[PreflightReply | None]]
"""The hands of a node, thoroughly: group, node, boot."""


async def try_group(
    state: Callable[[], State], request: TryRequest, ask: Ask
) -> TryReply | Refused:
    """What every node of the group says, and what else speaks against it there."""
    group = state().cluster.groups.get(request.group)
    if group is None:
        return Refused(reason=f"there is no group {request.group} in the cluster file")
    nodes = [state().nodes[name] for name in group.nodes]
    looked = await asyncio.gather(*(_look(state(), request.group, node, ask) for node in nodes))
    found = zip(group.nodes, looked, strict=True)
    tried = [_tried(state(), request.group, name, said or UNANSWERED) for name, said in found]
    return TryReply(group=request.group, nodes=tried)


async def _look(state: State, group: str, node: NodeView, ask: Ask) -> PreflightReply | None:
    hears = node.boot is not None and node.hands is not None and node.hands.looks
    if not hears or not alive(state, node, clock.monotonic()):
        return None
    assert node.boot is not None
    return await ask(group, node.node, node.boot)


def _tried(state: State, group: str, node: str, said: PreflightReply) -> Tried:
    record = state.groups[group].record
    runs = record.owner == node and record.phase == Phase.ACTIVE
    unable = said.unable if runs else why_not(state, group, node, clock.monotonic())
    obstacles = [*filter(None, [failed_start(state, group, node)]), *said.obstacles]
    return Tried(node=node, unable=unable, runs=runs, obstacles=obstacles, versions=said.versions)
