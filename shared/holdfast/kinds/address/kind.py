"""Putting an address where its group runs, keeping it there, and taking it away."""

import asyncio
import contextlib
import logging
import time

from pyroute2.netlink.exceptions import NetlinkError

from holdfast.kinds.address import neighbours
from holdfast.kinds.address.changes import changes
from holdfast.kinds.address.network import (
    DAD_FAILED,
    TENTATIVE,
    Interface,
    Link,
    Network,
    choose,
    present,
    remove_now,
)
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import (
    ActionFailed,
    Host,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Trial,
    Unable,
    epoch_instance,
)
from holdfast.local.stopping import end

ANNOUNCE_AT = (0.5, 2.0, 5.0, 10.0)
"""Seconds after the start at which it is announced again: a switch may still be learning."""
ANNOUNCE_EVERY = 30.0
"""Seconds between later announcements, for who was cut off when the address moved."""
PUT_BACK_AGAIN = 1.0
_log = logging.getLogger("holdfast.recovery")


def make(config: AddressResource, host: Host) -> "AddressKind":
    """For recovery."""
    return AddressKind(config)


async def missing(config: AddressResource) -> str:
    """Why this node could not have it."""
    try:
        async with Network() as network:
            choose(await network.links(), await network.held(), config.address, config.interface)
    except Unable as error:
        return str(error)
    return ""


async def obstacle(config: AddressResource, trial: Trial) -> str:
    """That it is taken although its group runs nowhere."""
    with contextlib.suppress(Unable):  # `missing` says so
        if trial.idle and (who := await in_use(config)):
            return f"{config.address} is not free, {who}: free it there, or choose another"
    return ""


async def in_use(config: AddressResource) -> str:
    """Who has the address. Raises Unable if this node has no interface for it."""
    async with Network() as network:
        if await network.where(config.address):
            return "this node has it"
        links, held = await network.links(), await network.held()
    other = await neighbours.duplicate(*choose(links, held, config.address, config.interface))
    return other and f"the machine with {other} has it"


class AddressKind:
    """While it runs a keeper puts back what somebody removes, and announces it again."""

    def __init__(self, config: AddressResource) -> None:
        self._config = config
        self._keeper: asyncio.Task[None] | None = None
        self._severed = False
        self.kept: tuple[Link, Interface] | None = None
        """Where its keeper has it."""

    async def start(self, action: RunAction) -> Running:
        """Take it, unless another machine has it."""
        await self._let_go()
        self._severed = False
        async with Network() as network:
            links, held = await network.links(), await network.held()
            link, address = choose(links, held, self._config.address, self._config.interface)
            if not (link.up and link.carrier):
                raise ActionFailed(f"{link.name} is down: check its cable or its switch")
            if not any(one.link == link.index and one.address.ip == address.ip for one in held):
                other = await neighbours.duplicate(link, address)
                if other:
                    raise ActionFailed(_taken(address, link, f"the machine with {other}"))
                async with changes() as news:
                    await network.add(link, address)
                    while not await _usable(network, link, address):
                        await news.next(timeout=1.0)
        neighbours.announce(link, address)
        self._keeper = asyncio.create_task(_keep(self, link, address), name=f"keep {address.ip}")
        return Running(epoch_instance(action))

    async def stop(self, action: RunAction) -> Stopped:
        """Take it away from every interface that has it, and look."""
        await self._let_go()
        async with Network() as network:
            there = await network.where(self._config.address)
            for held in there:
                await network.remove(held)
            if left := await network.where(self._config.address):
                raise ActionFailed(f"{left[0].address} was put back as soon as it was removed")
        return Stopped(found=bool(there))

    def alive(self, known: ResourceState) -> bool:
        """Whether an interface has it."""
        return bool(known.instance) and bool(present(self._config.address))

    def hold(self, known: ResourceState) -> None:
        """Keep what an earlier run of recovery put there."""
        if known.state == "running" and self._keeper is None:
            self._keeper = asyncio.create_task(_adopt(self, self._config), name="keep an address")

    def announce(self) -> None:
        """Once more, if it is here."""
        if self.kept is not None and not self._severed:
            neighbours.announce(*self.kept)

    def sever(self) -> None:
        """Remove it from a thread that waits for nobody."""
        self._severed = True
        with contextlib.suppress(OSError, NetlinkError):
            remove_now(self._config.address)

    @property
    def severed(self) -> bool:
        """Whether the lease ended: then it is put back by nobody."""
        return self._severed

    async def _let_go(self) -> None:
        if self._keeper is not None:
            await end(self._keeper)
            self._keeper = self.kept = None


async def _adopt(kind: AddressKind, config: AddressResource) -> None:
    """Where it is, or where it belongs if somebody removed it meanwhile."""
    async with Network() as network:
        links, there = await network.links(), await network.where(config.address)
        if there:
            link = next(one for one in links if one.index == there[0].link)
            address = there[0].address
        else:
            link, address = choose(links, await network.held(), config.address, config.interface)
    await _keep(kind, link, address)


async def _keep(kind: AddressKind, link: Link, address: Interface) -> None:
    """Announce it now and then, at once when the link is back; put it back when it is removed."""
    due = _schedule()
    carrier, kind.kept = True, (link, address)
    async with changes() as news, Network() as network:
        while True:
            left = due[0] - time.monotonic()
            changed = await news.next(timeout=left) if left > 0 else None
            if kind.severed:
                return
            if isinstance(changed, Link) and changed.index == link.index:
                if changed.carrier and not carrier:
                    due = [time.monotonic(), *_schedule()]
                carrier = changed.carrier
            if await _missing(network, link, address):
                _log.warning("%s was removed from %s: it is put back", address, link.name)
                if not await _put_back(network, link, address):
                    continue
                due = [time.monotonic(), *_schedule()]
            if time.monotonic() >= due[0]:
                neighbours.announce(link, address)
                due = due[1:] or [time.monotonic() + ANNOUNCE_EVERY]


def _schedule() -> list[float]:
    return [time.monotonic() + seconds for seconds in ANNOUNCE_AT]


async def _missing(network: Network, link: Link, address: Interface) -> bool:
    there = await network.where(str(address.ip))
    return not any(one.link == link.index for one in there)


async def _put_back(network: Network, link: Link, address: Interface) -> bool:
    """False: not now, as while the interface itself is made anew; the next change tries again."""
    try:
        await network.add(link, address)
    except ActionFailed as error:
        _log.error("%s", error)
        await asyncio.sleep(PUT_BACK_AGAIN)
        return False
    return True


async def _usable(network: Network, link: Link, address: Interface) -> bool:
    """Whether programs can use it: the kernel asks the neighbours about an IPv6 address first."""
    there = [one for one in await network.where(str(address.ip)) if one.link == link.index]
    if not there:
        raise ActionFailed(f"{address} was removed from {link.name} while it was taken")
    if there[0].flags & DAD_FAILED:
        await network.remove(there[0])
        raise ActionFailed(_taken(address, link, "another machine"))
    return not there[0].flags & TENTATIVE


def _taken(address: Interface, link: Link, who: str) -> str:
    return f"{address.ip} is in use on {link.name}, by {who}: free it there, or choose another"
