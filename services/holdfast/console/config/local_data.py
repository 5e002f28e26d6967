"""Asks the nodes whether new or changed groups would leave their containers' data behind."""

import asyncio

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.config import ClusterFile, moving
from holdfast.config.comparison import same
from holdfast.kinds.adoptable import needs_its_data, stays_behind
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.stopping import end
from holdfast.wire.surveys import MOST, Proposal, SurveyReply, SurveyRequest

WITHIN = 15.0
"""Seconds. What takes longer is left out: `holdfast status` reports it later."""
AT_ONCE = 4


async def warnings(bus: Bus, old: ClusterFile, new: ClusterFile) -> list[str]:
    """A sentence for each resource whose data would stay on a node."""
    turns = asyncio.Semaphore(AT_ONCE)
    found: dict[tuple[str, str], str] = {}

    async def ask(group: str, name: str, service: ContainerResource | SystemdResource) -> None:
        for node in (one for one in new.groups[group].nodes if one in old.nodes):
            proposal = Proposal(service=service, moving=moving.folders(new, group, node)[:MOST])
            async with turns:
                if data := await _local_data(bus, proposal, node):
                    found[group, name] = data
                    return

    asked = [
        asyncio.create_task(ask(group, name, resource))
        for group, config in new.groups.items()
        if len(config.nodes) > 1 and not same(config, old.groups.get(group))
        for name, resource in config.resources.items()
        if isinstance(resource, ContainerResource | SystemdResource) and needs_its_data(resource)
    ]
    if asked:
        await asyncio.wait(asked, timeout=WITHIN)
        await end(*asked)
    return [stays_behind(*names, data) for names, data in sorted(found.items())]


async def _local_data(bus: Bus, proposal: Proposal, node: str) -> str:
    request = SurveyRequest(proposal=proposal, nodes=[node])
    try:
        reply = await bus.request(subjects.admin("decider"), request, SurveyReply, timeout=WITHIN)
    except BusError:
        return ""
    return reply.nodes[node].local_data
