"""`PlaceRequest`: what this place has loaded, a check of its devices, restarts of its services."""

import asyncio
from pathlib import Path

from holdfast.applied import restarts
from holdfast.applied.cluster_file import in_words
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.fence_agents.check import check_devices
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire.configurations import PlaceReply, PlaceRequest

MOST_PROBLEMS = 10


async def answer(rt: Runtime, request: PlaceRequest) -> PlaceReply:
    """Carry the request out. A configuration is checked only if an operator has signed it."""
    services = await asyncio.to_thread(restarts.reports, rt.home.state)
    problems = []
    try:
        if request.check is not None:
            new = await asyncio.to_thread(rt.home.judged, request.check)
            problems += await _unusable(rt.cluster, new, rt.place)
        if instances := [services[name].instance for name in request.restart if name in services]:
            await asyncio.to_thread(restarts.request, rt.home.state, instances)
    except HoldfastError as error:
        problems.append(in_words(error))
    except OSError as error:
        problems.append(f"{rt.home.state} cannot be written: {error.strerror}; free space there")
    return PlaceReply(services=services, problems=[one[:900] for one in problems[:MOST_PROBLEMS]])


async def _unusable(old: ClusterFile, new: ClusterFile, place: str) -> list[str]:
    """The changed fence devices and watchdog that this place could not use."""
    found = []
    changed = {
        name: node
        for name, node in new.nodes.items()
        if name not in old.nodes or node.fence != old.nodes[name].fence
    }
    if changed and place in new.cluster.all_voters():
        checked = await check_devices(replace(new, nodes=changed))
        found += [f"{one.key}: {one.problem}; {one.cure}" for one in checked.problems]
        cure = "install it on every voter (Debian: fence-agents)"
        found += [f"{agent} is missing; {cure}" for agent in checked.unchecked]
    node = new.nodes.get(place)
    if node is not None and node.watchdog not in (None, old.nodes[place].watchdog):
        assert node.watchdog is not None
        if not await asyncio.to_thread(Path(node.watchdog.device).exists):
            found.append(f"there is no {node.watchdog.device}; load its driver, at every boot too")
    return found
