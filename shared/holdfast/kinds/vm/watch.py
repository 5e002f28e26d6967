"""Watching a running domain: its process through the kernel, its guest through libvirt's events."""

import asyncio
import contextlib

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, Report, ResourceState
from holdfast.kinds.vm import states
from holdfast.kinds.vm.qemu import Qemu, find
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain
from holdfast.local.stopping import end

FALLBACK_POLL = 10
"""Seconds. An event is missed if it comes before virsh has subscribed."""
ASK_AGAIN = 1.0


def make(config: VmResource, known: ResourceState) -> "VmWatcher":
    """For the monitor."""
    return VmWatcher(Domain(config.domain))


class VmWatcher:
    """While libvirt is restarted or hangs, only the end of QEMU is a failure."""

    def __init__(self, domain: Domain) -> None:
        self._domain = domain
        self._qemu: Qemu | None = None

    async def run(self, report: Report) -> None:
        """Report each change."""
        while True:
            with contextlib.suppress(OSError):
                self._qemu = find(self._domain.name) or self._qemu
            changes: list[asyncio.Task[object]] = [asyncio.create_task(self._event())]
            if self._qemu is not None and not self._qemu.ended:
                changes.append(asyncio.create_task(self._qemu.ends(FALLBACK_POLL)))
            try:
                health, reason = await self._poll()
                report(health, reason)
                pause = ASK_AGAIN if health is Health.DEGRADED else FALLBACK_POLL
                await asyncio.wait(changes, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
            finally:
                await end(*changes)

    async def _poll(self) -> tuple[Health, str]:
        ended = self._qemu is not None and self._qemu.ended
        try:
            state = await self._domain.state()
            full = state == states.DISK_ERROR and "no space" in await self._domain.do("domblkerror")
            seen = states.health(state, disk_full=full)
        except ActionFailed as error:
            seen = Health.UNKNOWN, str(error)
        if ended and seen[0] is not Health.FAILED:
            return Health.FAILED, "its QEMU process has ended"
        return seen

    async def _event(self) -> None:
        # With a time-out of its own, virsh does not outlive a monitor that is killed.
        options = ("--event", "lifecycle", "--timeout", str(2 * FALLBACK_POLL))
        try:
            await self._domain.do("event", *options, within=None)
        except ActionFailed:
            await asyncio.sleep(ASK_AGAIN)
