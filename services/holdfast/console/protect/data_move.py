"""Taking a service over together with its data. It is safe to end at any point.

1. The group starts on this node with the volume. The service is not managed, so nothing that
   happens to the volume can stop it.
2. The data is copied in passes while the service runs.
3. The service becomes managed: from now on only recovery starts it, and after its folders.
4. Recovery restarts folders and service, with the last pass in between (`kinds/folders/moving.py`).
   It needs this command only for the request.
5. The other nodes join, once their copies are in sync.
"""

import asyncio

from holdfast.bus.bus import Bus
from holdfast.client.leader import status_where
from holdfast.console.progress import Progress
from holdfast.console.protect import folders
from holdfast.console.protect.changing import AGAIN
from holdfast.console.protect.data_plan import SWITCH_TAKES
from holdfast.console.protect.mover import Mover
from holdfast.console.protect.takeover import Takeover
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import Task
from holdfast.wire import StatusReply

CREATED_WITHIN = 120.0
"""Seconds beyond the time-out, for a volume and its file system."""


class DataMove:
    """`limit`: the seconds for which the service may be stopped."""

    def __init__(self, takeover: Takeover, task: Task, *, timeout: float, limit: float) -> None:
        self._takeover, self._task, self._timeout, self._limit = takeover, task, timeout, limit
        self._draft, self._console = takeover.draft, takeover.console
        self._volume = (self._draft.data and self._draft.data.filesystem.volume) or takeover.group
        self._mover = Mover(
            takeover, task, self._draft.found.service, self._draft.nodes[0], timeout
        )

    async def run(self, copy: str) -> None:
        """`copy`: the file of the volume on this node. Raises HoldfastError."""
        takeover = self._takeover
        await takeover.watch(self._timeout + CREATED_WITHIN)
        try:
            await takeover.start(self._timeout + CREATED_WITHIN)
            if await self._mover.read_side() == "local":
                takeover.announce(2, "copy the data while the service runs")
                await folders.run(self._task, "reserve", copy)
                await self._in_sync()
                await self._copy()
            await takeover.manage(3, self._timeout)
            if self._mover.side == "local":
                takeover.announce(4, "stop it, copy the rest, and start it on the volume")
                await self._mover.switch("volume", self._limit)
            await self._in_sync()
            await takeover.spread(5)
        except HoldfastError, asyncio.CancelledError:
            where = {
                "local": "The data is still on the local disk",
                "volume": "The data is on the volume",
                None: "Holdfast starts it on whichever side has all the data",
            }[self._mover.side]
            self._console.print(f"{self._draft.group} cannot move yet. {where}; to finish, {AGAIN}")
            raise

    async def _copy(self) -> None:
        """The last pass that is made while the service runs tells how long the stop will be."""
        took = await self._mover.copy()
        expected = SWITCH_TAKES + self._draft.found.restart_takes + took
        self._mover.check_downtime(expected, self._limit)

    async def _in_sync(self) -> None:
        await in_sync(self._takeover.bus, self._volume, self._draft.nodes, self._timeout)


async def in_sync(bus: Bus, volume: str, nodes: list[str], timeout: float) -> None:
    """Wait for every node's copy, for as long as it makes progress. Raises HoldfastError."""
    lacking = nodes

    def whole(status: StatusReply) -> bool:
        nonlocal lacking
        lacking, done, total = _out_of_sync(status, volume, nodes)
        if done:
            progress.update(done, total)
        return not lacking

    with Progress("copying to the other nodes") as progress:
        if await status_where(bus, whole, timeout, lambda now: _out_of_sync(now, volume, nodes)[1]):
            return
    problem = f"the copy on {', '.join(lacking)} is not in sync"
    cure = f"see `holdfast volume status`, then {AGAIN}"
    raise HoldfastError(problem, place=f"volume {volume}", cure=cure)


def _out_of_sync(status: StatusReply, volume: str, nodes: list[str]) -> tuple[list[str], int, int]:
    """The nodes whose copy lacks writes, and the bytes done and to do of their resyncs. Pure."""
    pulses = {v.node: v.pulse for v in status.volumes if v.heard and v.pulse.volume == volume}
    primary = pulses.get(nodes[0])
    if primary is None or primary.role != "primary":
        return nodes, 0, 0
    connected = {nodes[0], *(one.node for one in primary.members if one.connected)}
    resyncs = [one.resync for one in primary.members if one.resync]
    lacking = [node for node in nodes if node not in connected or node not in primary.in_sync]
    return lacking, sum(one.done for one in resyncs), sum(one.total for one in resyncs)
