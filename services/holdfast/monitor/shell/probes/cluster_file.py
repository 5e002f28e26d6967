"""The probe of the cluster file: whether services could start with the file as it is now.

An invalid file harms nothing that runs, nor a restart, because services keep the last valid one. So
the signal counts against neither the host nor its resources, and its layer is the top one.
"""

import asyncio
from pathlib import Path

from holdfast.applied.cluster_file import Watched
from holdfast.applied.stored import Home
from holdfast.events.fields import Health, Layer, node_entity
from holdfast.local import ticks
from holdfast.local.threads import SharedCall
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes.base import Report
from holdfast.probes import ProbeName

POLL_INTERVAL = 2.0
DEADLINE = 3.0


class ClusterFileProbe:
    """Reports what is wrong with it, and when that is over."""

    def __init__(self, node: str, file: Path, home: Home | None = None) -> None:
        self.subject = Subject(
            entity=node_entity(node),
            node=node,
            layer=Layer.APPLICATION,
            probe=ProbeName.CLUSTER_FILE,
        )
        self._problem = SharedCall(Watched(file, node, on_hosts=True, home=home).problem)

    async def run(self, report: Report) -> None:
        """Look at it, and report whether it can be used."""
        while True:
            problem = await self._problem(DEADLINE)
            state = Health.DEGRADED if problem else Health.OK
            report(self.subject.seen(state, problem or "it is well"))
            await asyncio.sleep(ticks.until(POLL_INTERVAL))
