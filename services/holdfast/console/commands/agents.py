"""`holdfast agents`: which OCF agents are installed here, and what they take."""

import asyncio
from typing import Annotated

from cyclopts import Parameter

from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.errors import HoldfastError
from holdfast.kinds.base import Unable
from holdfast.kinds.ocf.metadata import Agent, describe, installed
from holdfast.kinds.ocf.section import ROOT, OcfResource
from holdfast.kinds.ocf.times import lengthened

AT_ONCE = 4


def agents(
    name: str | None = None,
    /,
    *,
    json: Annotated[bool, Parameter(negative="")] = False,
) -> None:
    """List the installed OCF agents, or explain the parameters of one agent.

    Parameters
    ----------
    name
        The agent to explain, such as nginx or ocf:heartbeat:nginx.
    json
        Print the result as JSON.
    """
    console = Console()
    found = asyncio.run(_described(name))
    if json:
        print_json(found)
        return
    if name is None:
        table = Table("agent", "for", box=None)
        for whole, agent in found.items():
            table.add_row(whole, agent.text)
        console.print(table)
        return
    ((whole, agent),) = found.items()
    console.print(f"{whole}: {agent.text}", markup=False)
    table = Table("parameter", "type", "default", "meaning")
    for one in agent.parameters.values():
        table.add_row(one.name, one.kind, "required" if one.required else one.default, one.text)
    console.print(table)
    config = lengthened(OcfResource(agent=whole), agent.actions)
    keys = ("start_timeout", "stop_timeout", "deadline", "interval")
    said = ", ".join(f"{key} = {getattr(config, key):g}" for key in keys)
    console.print(f"Unless the cluster file names them: {said}", markup=False)


async def _described(name: str | None) -> dict[str, Agent]:
    there = installed()
    if name is not None:
        wanted = OcfResource(agent=name).program
        there = {whole: path for whole, path in there.items() if path == wanted}
    if not there:
        raise HoldfastError(
            f"there is no agent {name}" if name else "no OCF agent is installed here",
            place=str(ROOT / "resource.d"),
            cure="install the package resource-agents; `holdfast agents` lists what is there",
        )
    slots = asyncio.Semaphore(AT_ONCE)

    async def one(path: str) -> Agent:
        async with slots:
            try:
                return await describe(there[path])
            except Unable as error:
                if name is not None:
                    raise HoldfastError(str(error), place=path, cure="install it again") from error
                return Agent(path, str(error), {})

    return dict(zip(there, await asyncio.gather(*map(one, there)), strict=True))
