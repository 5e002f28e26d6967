"""`volume`: the storage service of this node activates and releases it, at the group's epoch."""

import asyncio
from typing import Literal

from msgspec import UNSET

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.kinds.base import (
    ActionFailed,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    epoch_instance,
)
from holdfast.kinds.site import Site
from holdfast.kinds.volume.section import VolumeResource
from holdfast.local import action_time, block_device
from holdfast.rescue.orders import StorageSocket
from holdfast.wire import Acknowledged, VolumeOrder
from holdfast.workloads.footprint import Device, Footprint

LONGEST_REQUEST = 5.0
RETRY_AFTER = 0.2
DRAIN_SHARE = 0.7
"""Of the stop's time. A release that used all of it would count as a failed stop."""


def make(config: VolumeResource, site: Site) -> VolumeKind:
    """For recovery."""
    served = site.volumes.get(config.volume, "")
    return VolumeKind(config, node=site.node, boot=site.boot, bus=site.bus, served=served)


class VolumeKind:
    """Orders go to this node's own storage service; a refusal is final, silence is not."""

    def __init__(
        self,
        config: VolumeResource,
        *,
        node: str,
        boot: str,
        bus: Bus | StorageSocket,
        served: str = "",
    ) -> None:
        self._config, self._node, self._boot, self._bus = config, node, boot, bus
        self._served = served
        self._done: VolumeOrder | None = None
        """The last order, if the storage service has carried it out. Recovery cannot skip the
        repeated start instead: only that one has the token under which the footprint is stored."""

    async def start(self, action: RunAction) -> Running:
        """Activate it; with `action.move`, only behind the waiting export of that move."""
        await self._order("activate", action)
        return Running(epoch_instance(action))

    async def stop(self, action: RunAction) -> Stopped:
        """Release it; whether it was active only the storage service's own events say."""
        await self._order("release", action)
        return Stopped(found=action.known.state != "stopped" and bool(action.known.instance))

    async def receive(self, action: RunAction) -> None:
        """Open the volume's socket for the arriving guest, whose writes wait."""
        await self._order("receive", action)

    async def discard(self, action: RunAction) -> None:
        """Close that socket, and drop the writes that wait."""
        await self._order("discard", action)

    async def footprint(self, known: ResourceState) -> Footprint:
        """The volume's block device, if it is one. A release ends all access to a socket."""
        number = await asyncio.to_thread(block_device.number, self._served)
        sequence = block_device.sequence(number) if number else None
        return Footprint(devices=frozenset([] if sequence is None else [Device(number, sequence)]))

    def alive(self, known: ResourceState) -> bool:
        """The storage service watches what it activated."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """The storage service has the end of the lease, and keeps to it."""

    async def _order(
        self, action: Literal["activate", "release", "receive", "discard"], run: RunAction
    ) -> None:
        order = VolumeOrder(
            action=action,
            volume=self._config.volume,
            node=self._node,
            boot=self._boot,
            epoch=run.epoch,
            intent=run.cause,
            incident=run.incident,
            cause=run.cause,
            move=run.move or UNSET,
            drain=DRAIN_SHARE * run.timeout if run.leaves_site else UNSET,
        )
        if run.move and action in ("activate", "release") and order == self._done:
            return  # it was begun alongside the group's first volume, and a paused guest waits
        self._done = None
        subject = subjects.command(self._node, "storage_replication")
        deadline = action_time.now() + run.timeout
        problem = "there was no time to ask"
        while (left := deadline - action_time.now()) > 0:
            try:
                reply = await self._bus.request(
                    subject, order, Acknowledged, timeout=min(left, LONGEST_REQUEST)
                )
            except BusError as error:
                problem = error.problem
                await asyncio.sleep(min(RETRY_AFTER, max(0.0, deadline - action_time.now())))
                continue
            if not reply.ok:
                raise ActionFailed(f"volume {self._config.volume}: {reply.error}")
            self._done = order
            return
        raise ActionFailed(f"the storage service did not answer: {problem}")
