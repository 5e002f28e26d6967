"""Watches whether clients can reach a service address, as far as this node can know."""

import asyncio

from holdfast.events.fields import Health
from holdfast.kinds.address import network
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import Report, ResourceState
from holdfast.local import netlink

PUT_BACK_WITHIN = 15.0
"""Seconds for which it may be away: recovery puts it back once the host has its own address."""
LINK_BACK_WITHIN = 3.0
"""Seconds for which its interface may be down."""
POLL_AGAIN = 1.0


def make(config: AddressResource, known: ResourceState) -> AddressWatcher:
    """For the monitor."""
    return AddressWatcher(config)


class AddressWatcher:
    """By the kernel's word, at every change."""

    def __init__(self, config: AddressResource) -> None:
        self._config = config

    async def run(self, report: Report) -> None:
        """Failed when it stays away, or its interface has no carrier."""
        loop = asyncio.get_running_loop()
        fails_at: dict[float, float] = {}  # for each grace that has begun
        with network.changes() as events:
            while True:
                try:
                    grace, reason = self._poll()
                except netlink.Interrupted as error:
                    report(Health.UNKNOWN, str(error))
                    await asyncio.sleep(POLL_AGAIN)
                    continue
                if grace is None:
                    fails_at.clear()
                    report(Health.OK, reason)
                    await events.next()
                    continue
                fails_at.setdefault(grace, loop.time() + grace)
                if (left := fails_at[grace] - loop.time()) > 0:
                    report(Health.DEGRADED, reason)
                    await events.next(timeout=left)
                else:
                    report(Health.FAILED, reason)
                    await events.next()

    def _poll(self) -> tuple[float | None, str]:
        """For how long what is wrong may last, None if nothing is; and what is seen."""
        there = network.where(self._config.address)
        links = netlink.links() if there else []
        link = next((one for one in links if one.index == there[0].link), None)
        if link is None:
            return PUT_BACK_WITHIN, f"no interface has {self._config.address}"
        if not link.up:
            return LINK_BACK_WITHIN, f"{link.name} is down"
        return None, f"{there[0].address} is on {link.name}"
