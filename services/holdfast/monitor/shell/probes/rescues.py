"""The probe `rescue`: another host has rescued a group, so this cluster stops all of its own."""

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events.fields import Health, Layer
from holdfast.local import ticks
from holdfast.monitor.shell.probes.base import Report, host_subject
from holdfast.probes import ProbeName
from holdfast.rescue import files, sides
from holdfast.rescue.mark import SUPERSEDED
from holdfast.rescue.notices import Notice

EVERY = 5.0
STOPS_WITHIN = 10.0
"""Seconds after the notice in which the groups stop, so that the reported amounts are final."""


class RescueProbe:
    """Watches for the notice that the decider stores in the place's `state` folder."""

    def __init__(self, node: str, cluster: Callable[[], ClusterFile], state: Path) -> None:
        self.subject = host_subject(node, ProbeName.RESCUE, Layer.APPLICATION)
        self._node, self._cluster, self._state = node, cluster, state

    async def run(self, report: Report) -> None:
        """Look until cancelled."""
        while True:
            with contextlib.suppress(HoldfastError):  # the probe `files` reports that folder
                notice = await asyncio.to_thread(files.load, self._state / SUPERSEDED, Notice)
                if notice is None or not notice.groups:
                    report(self.subject.seen(Health.OK, "no rescue is known"))
                else:
                    reason = await self._reason(notice)
                    report(self.subject.seen(Health.FAILED, reason, hold=STOPS_WITHIN))
            await asyncio.sleep(ticks.until(EVERY))

    async def _reason(self, notice: Notice) -> str:
        cluster = self._cluster()
        found = sides.splits(cluster, await sides.gather(cluster, self._node, self._state, notice))
        stopped = f"{notice.sentence()}, so all groups here are stopped"
        if not found:
            return f"{stopped}; run `holdfast rebuild` on {notice.node}"
        # The commands come first, because a long reason is cut.
        choices = [f"`{line}` keeps {kept}'s data" for kept, line in sides.choices(found).items()]
        return ". ".join(
            [stopped, f"Choose a side: {', and '.join(choices)}", *sides.describe(found)]
        )
