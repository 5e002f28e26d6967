"""Tells the core how long the agents of this place may run, since its orders expire by that."""

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path

from holdfast.config.model import ClusterFile, FenceDevice
from holdfast.failover_decider.core.messages import DevicesTimed
from holdfast.failover_decider.core.state import State
from holdfast.fence_agents import options, program, times
from holdfast.fence_agents.metadata import FenceError

EVERY = 60.0
"""Seconds after which a new agent, or a changed secret file, is noticed."""


class DeviceTimes:
    """Set `due` after a new configuration, with which the core has the file's times again."""

    def __init__(
        self,
        cluster: Callable[[], ClusterFile],
        state: Callable[[], State],
        feed: Callable[[DevicesTimed], None],
    ) -> None:
        self._cluster, self._state, self._feed = cluster, state, feed
        self.due = asyncio.Event()

    async def run(self) -> None:
        """Look now, whenever it is due, and regularly."""
        while True:
            self.due.clear()
            await self.once()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(EVERY):
                    await self.due.wait()

    async def once(self) -> None:
        """Report each node whose devices need other times than the core has."""
        for name, node in self._cluster().nodes.items():
            seconds = tuple([await _longest_run(device, name) for device in node.fence])
            known = self._state().cluster.nodes.get(name, node)
            if not self.due.is_set() and seconds != tuple(one.timeout for one in known.fence):
                self._feed(DevicesTimed(name, seconds))


async def _longest_run(device: FenceDevice, node: str) -> float:
    """Return the limit of `off`; the file's for a device that cannot be used, as checks report."""
    try:
        agent = await program.describe(program.find(device.agent))
        secrets = program.read_secrets(Path(device.secret_file)) if device.secret_file else {}
    except FenceError:
        return device.timeout
    if options.problems(agent, device, "", secrets):
        return device.timeout
    return times.limit(agent, device, options.order(agent, device, secrets, node, ""), "off")
