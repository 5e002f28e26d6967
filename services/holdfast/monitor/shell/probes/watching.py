"""The probe `watching`: the monitor knows which resources run, whatever could keep that from it."""

import asyncio

from holdfast import clock
from holdfast.events.fields import Health, Layer
from holdfast.local import ticks
from holdfast.monitor.shell.probes.base import Report, host_subject
from holdfast.probes import ProbeName
from holdfast.wire import RecoveryPulse

EVERY = 2.0
OVERDUE_AFTER = 8.0
"""Seconds in which recovery sends its list four times."""


class WatchingProbe:
    """Notices that recovery runs groups, and that none of its lists is accepted meanwhile."""

    def __init__(self, node: str) -> None:
        self.subject = host_subject(node, ProbeName.WATCHING, Layer.APPLICATION)
        self._node = node
        self._heard_at = self._unlisted_for = 0.0

    def heard(self, pulse: RecoveryPulse) -> None:
        """Note a heartbeat of this node's recovery. The time of its silence does not count."""
        now = clock.monotonic()
        if any(group.state == "active" for group in pulse.groups):
            self._unlisted_for += min(now - self._heard_at, EVERY)
        else:
            self._unlisted_for = 0.0
        self._heard_at = now

    def accepted(self) -> None:
        """Note that the monitor now watches what recovery has listed."""
        self._unlisted_for = 0.0

    async def run(self, report: Report) -> None:
        """Report until cancelled."""
        problem = (
            f"the monitor of {self._node} gets no list of the running resources, so their failures "
            "may go unnoticed: see the logs of monitor and recovery there, and restart both"
        )
        while True:
            if self._unlisted_for < OVERDUE_AFTER:
                report(self.subject.seen(Health.OK, "it knows what runs"))
            else:
                report(self.subject.seen(Health.DEGRADED, problem))
            await asyncio.sleep(ticks.until(EVERY))
