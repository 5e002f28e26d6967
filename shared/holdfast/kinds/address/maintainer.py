"""Keeps a service address on its interface, after the host's own addresses, and announced."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_interface

from holdfast.kinds.address import neighbours, network
from holdfast.kinds.address.network import Assigned, Changes, choose, homes
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import Unable
from holdfast.local import netlink
from holdfast.local.netlink import TENTATIVE, Interface, Link

ANNOUNCE_AT = (0.5, 2.0, 5.0, 10.0)
"""Seconds after the start at which it is announced again: a switch may still be learning."""
ANNOUNCE_EVERY = 30.0
"""Seconds between later announcements, for who was cut off when the address moved."""
TRY_AGAIN = 1.0
_log = logging.getLogger("holdfast.recovery")


class Maintainer:
    """Of one address, while its resource runs. While `paused`, the maintainer changes nothing."""

    def __init__(self, config: AddressResource, paused: Callable[[], bool]) -> None:
        self._config, self._paused = config, paused
        self.position: tuple[Link, Interface] | None = None
        """Where the address is, or was last."""
        self._homes: set[IPv4Address | IPv6Address] = set()
        """The host's addresses that the service address was last seen beside."""
        self._due = _schedule()

    def note(self, link: Link, address: Interface, assigned: Sequence[Assigned]) -> None:
        """The address is on this interface."""
        if self.position is not None and link.carrier and not self.position[0].carrier:
            self._due = [0.0, *_schedule()]
        self.position = link, address
        beside = {one.address.ip for one in homes(assigned, address) if one.link == link.index}
        # A service address that was added by hand looks like the host's own until it is marked.
        self._homes = beside or self._homes - {one.address.ip for one in assigned if one.marked}

    async def run(self) -> None:
        """Until it is cancelled, whatever goes wrong."""
        logged = ""
        while True:
            try:
                with network.changes() as events:
                    while True:
                        settled = self._mend()
                        logged = ""
                        await self._wait(events, settled=settled)
            except Exception as error:
                if logged != (logged := f"{type(error).__name__}: {error}"):
                    _log.error("%s cannot be kept now; retrying: %s", self._config.address, logged)
            await asyncio.sleep(TRY_AGAIN)

    def _mend(self) -> bool:
        """Do the next thing that is needed; whether nothing was."""
        links, assigned = netlink.links(), network.assigned(self._config.address)
        by_index = {one.index: one for one in links}
        ip = ip_interface(self._config.address).ip
        there = [one for one in assigned if one.address.ip == ip and one.link in by_index]
        if not there:
            if not self._paused() and (position := self._destination(links, assigned)):
                _log.warning(
                    "%s was removed from %s: it is put back", position[1], position[0].name
                )
                network.add(*position)
                self._due = [0.0, *_schedule()]
            return False
        ours = next((one for one in there if one.marked), there[0])
        link = by_index[ours.link]
        self.note(link, ours.address, assigned)
        on_link = [one for one in assigned if one.link == link.index]
        alone = bool(self._homes) and not homes(on_link, ours.address)
        if alone or in_front(ours, on_link) or not ours.marked:
            if self._paused():
                return False
            if ours.marked:
                _log.warning("%s must come after the own address of %s", ours.address, link.name)
                network.remove(ours)
            else:
                network.add(link, ours.address)
            return False
        return True

    def _destination(
        self, links: Sequence[Link], assigned: Sequence[Assigned]
    ) -> tuple[Link, Interface] | None:
        """Where the address is put back. None: its interface, which may have a new index, or the
        host's own address on that is not back yet."""
        if self.position is None:
            with contextlib.suppress(Unable):
                return choose(links, assigned, self._config.address, self._config.interface)
            return None
        was, address = self.position
        link = next((one for one in links if one.name == was.name), None)
        usable = [one for one in homes(assigned, address) if not one.flags & TENTATIVE]
        if link is not None and (not self._homes or any(one.link == link.index for one in usable)):
            return link, address
        # The host's address may have moved, as to a new bridge or bond.
        moved = {one.link for one in usable if one.address.ip in self._homes}
        link = next((one for one in links if one.index in moved), None)
        return (link, address) if link is not None and self._config.interface is None else None

    async def _wait(self, events: Changes, *, settled: bool) -> None:
        """Announce if that is due; then wait for a change that matters, or for the next time."""
        if self.position is not None and settled and time.monotonic() >= self._due[0]:
            neighbours.announce(*self.position)
            self._due = self._due[1:] or [time.monotonic() + ANNOUNCE_EVERY]
        until = self._due[0] if settled else time.monotonic() + TRY_AGAIN
        while (left := until - time.monotonic()) > 0:
            changed = await events.next(timeout=left)
            if changed is None or self.position is None or not settled:
                return
            index = changed.index if isinstance(changed, Link) else changed.link
            if index == self.position[0].index:
                return


def in_front(ours: Assigned, on_link: Sequence[Assigned]) -> bool:
    """Whether the kernel would choose this IPv4 service address as a source before the host's own:
    it takes the primary address of a subnet, else the first of the interface. Pure."""
    if ours.address.version != 4 or ours.secondary:
        return False
    at = on_link.index(ours)
    before, after = (
        [one for one in part if not one.marked and not one.address.is_link_local]
        for part in (on_link[:at], on_link[at + 1 :])
    )
    return any(
        one.address.network == ours.address.network or not (before or one.secondary)
        for one in after
    )


def _schedule() -> list[float]:
    return [time.monotonic() + seconds for seconds in ANNOUNCE_AT]
