"""The `ocf` kind for recovery, and the preflight: the agent exists and takes the parameters."""

import asyncio

from holdfast.config.problem import did_you_mean
from holdfast.kinds.base import ResourceState, RunAction, Running, Unable
from holdfast.kinds.command.kind import CommandKind
from holdfast.kinds.ocf.metadata import Agent, describe
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.site import Site
from holdfast.kinds.vm.qemu import qemu_footprint
from holdfast.workloads.footprint import Footprint

_OF_EVERY_AGENT = ("trace_ra", "trace_dir", "trace_file", "OCF_CHECK_LEVEL")
"""Parameters that the agents' shell library reads, and their metadata does not list."""


class OcfKind(CommandKind):
    """Agents ignore a parameter that is mistyped, and would start with its default."""

    may_be_half_up = True
    cannot_stop = frozenset({2, 4, 5, 6, 7})

    def __init__(self, config: OcfResource, site: Site) -> None:
        super().__init__(
            config.commands(),
            node=site.node,
            log=site.log,
            dead_man=site.dead_man,
            spawned=site.spawned,
            published=config.published,
        )
        self._section = config

    async def start(self, action: RunAction) -> Running:
        """Unless its metadata says that the parameters are wrong."""
        try:
            async with asyncio.timeout(action.timeout / 4):
                wrong = unfit(await describe(self._section.program), self._section.parameters)
        except Unable, TimeoutError:
            wrong = ""  # its probe has the say
        if wrong:
            raise Unable(wrong)
        return await super().start(action)

    async def footprint(self, known: ResourceState) -> Footprint:
        """What the agent starts, and the domain or container that it has another daemon run."""
        found = await super().footprint(known)
        for claim in self._section.claims():
            if claim.type == "domain":
                found |= qemu_footprint(claim.name)
            elif claim.type == "container":
                found |= await _of_container(claim.name, self._section.program.name == "podman")
        return found


async def _of_container(name: str, podman: bool) -> Footprint:
    try:
        from holdfast.kinds.container import clients
        from holdfast.kinds.container.footprint import of_containers
    except ImportError:
        return Footprint()  # without the extra `host`, no engine can be asked
    running = await clients.containers([clients.Client(podman, names=(name,))], since=0.0)
    return of_containers(container for _, container in running)


def make(config: OcfResource, site: Site) -> OcfKind:
    """For recovery."""
    return OcfKind(config, site)


async def missing(config: OcfResource) -> str:
    """Why this node could not run it."""
    try:
        agent = await describe(config.program)
    except Unable as error:
        return str(error)
    return unfit(agent, config.parameters)


def unfit(agent: Agent, given: dict[str, str | int | float | bool]) -> str:
    """What is wrong with the parameters; "" if nothing is. Pure."""
    for name in given:
        if name not in agent.parameters and name not in _OF_EVERY_AGENT:
            cure = did_you_mean(name, agent.parameters)
            return f"the agent {agent.name} has no parameter `{name}`: {cure}"
    lacking = [p.name for p in agent.parameters.values() if p.required and p.name not in given]
    return f"the agent {agent.name} needs `{'`, `'.join(lacking)}`" if lacking else ""
