"""Asks the node that runs a group to flush its writes, and hears which copies other nodes have."""

import asyncio
from collections.abc import Callable

from holdfast.bus import subjects
from holdfast.bus.bus import BusError, BusUnavailable
from holdfast.clock import monotonic
from holdfast.service import Runtime
from holdfast.volumes import VolumeRecord
from holdfast.wire import MonitorPulse, Pulse, RecoveryPulse
from holdfast.wire.images import FLUSH_WITHIN, FLUSHED, FlushReply, FlushRequest
from holdfast.wire.volumes import VolumePulse

Records = Callable[[str], VolumeRecord | None]
PULSES_AWAITED = 4
REPLY_WITHIN = FLUSH_WITHIN + 3.0
PAUSES = (0.0, 1.0, 2.0)
"""Seconds before each attempt. They outlast a restart of the owner's recovery service."""


class Owners:
    """`records` returns the record of a volume, as far as this node has seen it."""

    def __init__(self, rt: Runtime, records: Records) -> None:
        self._rt, self._records = rt, records
        self._heard: dict[str, tuple[float, list[VolumePulse]]] | None = None

    def of(self, volumes: list[str]) -> set[str]:
        """Return the nodes that may serve these volumes. During a move there can be two."""
        records = filter(None, map(self._records, volumes))
        return {one.primary for one in records if one.primary and not one.released}

    async def flush(self, node: str, group: str, volumes: list[str]) -> FlushReply:
        """Ask the node to flush the group, and return whether it may still hold writes of it."""
        subject, request = subjects.flush(node), FlushRequest(group=group)
        for pause in PAUSES:
            await asyncio.sleep(pause)
            try:
                return await self._rt.bus.request(
                    subject, request, FlushReply, timeout=REPLY_WITHIN
                )
            except BusUnavailable:
                continue
            except BusError:
                break
        copies = (await self.heard_copies()).get(node)
        if copies and not any(one.role == "primary" and one.volume in volumes for one in copies):
            return FLUSHED  # the group is stopped
        return FlushReply(
            problem=f"{node} did not answer the request to flush: its recovery service is down or "
            "of version 1.1.0, or `holdfast bus-config` was not run after an upgrade by hand"
        )

    async def heard_copies(self) -> dict[str, list[VolumePulse]]:
        """Listen for some heartbeats, and return the copies of each live node."""
        rt = self._rt
        if self._heard is None:  # the other nodes are heard only once somebody has asked
            self._heard = {}
            await rt.bus.subscribe(subjects.PULSES, Pulse, self._on_pulse)
        await asyncio.sleep(PULSES_AWAITED * rt.timing.pulse_every)
        return {
            node: pulses
            for node, (at, pulses) in self._heard.items()
            if monotonic() - at < rt.timing.suspect_after
        }

    def _on_pulse(self, pulse: MonitorPulse | RecoveryPulse) -> None:
        assert self._heard is not None
        if isinstance(pulse, MonitorPulse) and pulse.volumes:
            self._heard[pulse.node] = monotonic(), pulse.volumes
