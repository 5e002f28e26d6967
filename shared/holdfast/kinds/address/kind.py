"""The `address` kind: adds a service address on the group's node, and removes it at a stop.

What Holdfast adds is marked. An address without the mark is the host's own, with two exceptions:
the resource runs here; or the host did not have the address when
the resource was configured, and somebody has since added it beside the host's own.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from ipaddress import ip_interface
from pathlib import Path

from holdfast.kinds.address import neighbours, network, route
from holdfast.kinds.address.maintainer import Maintainer
from holdfast.kinds.address.network import Assigned, choose, homes
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import (
    ActionFailed,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Trial,
    Unable,
    epoch_instance,
)
from holdfast.kinds.site import Site
from holdfast.local import netlink
from holdfast.local.netlink import DAD_FAILED, TENTATIVE, Interface, Interrupted, Link
from holdfast.local.stopping import end

_HOST, _SERVICE = "host", "service"
CLAIM_SHARE = 0.75
"""The part of a start's time-out for which the provider is waited for."""


class Ownership:
    """Of one address. `path` keeps over a reboot whose it was found to be; without that file
    the address is judged as it is found now."""

    def __init__(self, wanted: str, path: Path | None) -> None:
        self._ip, self._path = ip_interface(wanted).ip, path
        self.taken = False
        """Whether the resource was started here, and not stopped since."""
        self._owner = ""
        with contextlib.suppress(OSError, ValueError):
            self._owner = path.read_text().strip() if path else ""
        if not self._owner:
            with contextlib.suppress(OSError):
                self._note(_SERVICE if all(one.marked for one in network.where(wanted)) else _HOST)

    def take(self) -> None:
        """The resource starts here."""
        self.taken = True
        self._note(_SERVICE)

    def inherit(self, known: ResourceState) -> None:
        """Take what an earlier run of recovery started. A refused start has no instance."""
        if known.may_run and known.instance:
            self.take()

    def of_the_service(self, assigned: Sequence[Assigned]) -> list[Assigned]:
        """Where the address may be removed."""
        return [one for one in assigned if one.address.ip == self._ip and self._ours(one, assigned)]

    def of_the_host(self, assigned: Sequence[Assigned]) -> list[Assigned]:
        """Where the address must be left alone."""
        return [
            one for one in assigned if one.address.ip == self._ip and not self._ours(one, assigned)
        ]

    def _ours(self, one: Assigned, assigned: Sequence[Assigned]) -> bool:
        beside = any(
            home.link == one.link and not home.secondary for home in homes(assigned, one.address)
        )
        return one.marked or self.taken or (self._owner == _SERVICE and beside)

    def _note(self, owner: str) -> None:
        if self._path is not None and owner != self._owner:
            with contextlib.suppress(OSError):
                self._path.parent.mkdir(parents=True, exist_ok=True)
                self._path.write_text(f"{owner}\n")
        self._owner = owner


def make(config: AddressResource, site: Site) -> AddressKind:
    """For recovery."""
    path = site.log.with_suffix(f".{config.ending()}.owner")
    routed = route.of(config.ip, config.routed_by, site) if config.routed_by else None
    return AddressKind(config.unrouted(), path, site.in_maintenance, routed)


async def missing(config: AddressResource) -> str:
    """Why this node could not have it."""
    try:
        links, assigned = netlink.links(), network.assigned(config.address)
        choose(links, assigned, config.address, config.unrouted().interface)
    except Unable as error:
        return str(error)
    except Interrupted:
        pass  # only what is certain speaks against a node
    routed = route.known(config.ip) if config.routed_by else None
    return routed.unable() if routed else ""


async def obstacle(config: AddressResource, trial: Trial) -> str:
    """That it is taken although its group runs nowhere."""
    with contextlib.suppress(Unable, Interrupted):  # `missing` says so
        if trial.idle and (who := await in_use(config)):
            return f"{config.address} is not free, {who}: free it there, or choose another"
    return ""


async def in_use(config: AddressResource) -> str:
    """Who has the address. Raises Unable if this node has no interface for it, Interrupted."""
    if network.where(config.address):
        return "this node has it"
    if config.routed_by:
        return ""  # a cloud's router may answer ARP for every address
    links, assigned = netlink.links(), network.assigned(config.address)
    other = await neighbours.duplicate(*choose(links, assigned, config.address, config.interface))
    return other and f"the machine with {other} has it"


class AddressKind:
    """One service address. `path`: the file of its `Ownership`."""

    def __init__(
        self,
        config: AddressResource,
        path: Path | None = None,
        in_maintenance: Callable[[], bool] = lambda: False,
        routed: route.Route | None = None,
    ) -> None:
        self._route = routed
        self._config, self._in_maintenance = config, in_maintenance
        self._ownership = Ownership(config.address, path)
        self._maintainer: Maintainer | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._severed = False

    async def start(self, action: RunAction) -> Running:
        """Take the address, unless it is the host's own or another machine has it."""
        await self._let_go()
        self._severed = False
        wanted = self._config.address
        links, assigned = netlink.links(), network.assigned(wanted)
        if own := self._ownership.of_the_host(assigned):
            raise Unable(
                f"{own[0].address} is an address of this node itself: choose another, or take "
                "it out of the node's network configuration"
            )
        link, address = choose(links, assigned, wanted, self._config.interface)
        if not link.up:
            raise ActionFailed(f"{link.name} is down: check its cable or its switch")
        here = [one for one in self._ownership.of_the_service(assigned) if one.link == link.index]
        if self._route is not None:
            await self._claim(self._route, action, begun=bool(here))
        elif not here and (other := await neighbours.duplicate(link, address)):
            raise ActionFailed(_taken(address, link, f"the machine with {other}"))
        address = here[0].address if here else address
        self._ownership.take()
        with network.changes() as events:
            network.add(link, address)
            while not _usable(link, address):
                await events.next(timeout=1.0)
        neighbours.announce(link, address)
        self._keep().note(link, address, assigned)
        if self._route is not None:
            self._route.keep()
        return Running(epoch_instance(action))

    async def stop(self, action: RunAction) -> Stopped:
        """Take the service address away from every interface, and confirm that it is gone."""
        await self._let_go()
        there = self._ownership.of_the_service(network.assigned(self._config.address))
        for assigned in there:
            network.remove(assigned)
        if left := self._ownership.of_the_service(network.assigned(self._config.address)):
            raise ActionFailed(f"{left[0].address} was put back as soon as it was removed")
        self._ownership.taken = False
        return Stopped(found=bool(there))

    def alive(self, known: ResourceState) -> bool:
        """Whether an interface has it, or may have it."""
        try:
            return bool(known.instance) and bool(network.where(self._config.address))
        except Interrupted:
            return True

    def hold(self, known: ResourceState) -> None:
        """Keep what an earlier run of recovery put there."""
        self._ownership.inherit(known)
        if known.state == "running" and self._maintainer is None:
            self._keep()
        if self._route is not None and known.state == "running" and known.may_run:
            self._route.keep()

    def announce(self) -> None:
        """Once more, if it is here."""
        if self.kept is not None and not self._severed:
            neighbours.announce(*self.kept)

    def sever(self) -> None:
        """Remove it from a thread that waits for nobody."""
        self._severed = True
        with contextlib.suppress(OSError):  # the caller repeats
            network.remove_now(self._config.address, unmarked=self._ownership.taken)

    @property
    def kept(self) -> tuple[Link, Interface] | None:
        """Where the maintainer last saw the address."""
        return self._maintainer.position if self._maintainer is not None else None

    def _keep(self) -> Maintainer:
        self._maintainer = Maintainer(self._config, lambda: self._severed or self._in_maintenance())
        self._keeping = asyncio.create_task(
            self._maintainer.run(), name=f"keep {self._config.address}"
        )
        return self._maintainer

    async def _claim(self, routed: route.Route, action: RunAction, *, begun: bool) -> None:
        try:
            await routed.claim(CLAIM_SHARE * action.timeout)
        except Unable as error:
            if begun:  # no stop would follow `Unable`, and the address would stay
                raise ActionFailed(str(error)) from error
            raise

    async def _let_go(self) -> None:
        if self._route is not None:
            await self._route.release()
        if self._keeping is not None:
            await end(self._keeping)
            self._maintainer = self._keeping = None


def _usable(link: Link, address: Interface) -> bool:
    """Whether programs can use it: the kernel asks the neighbours about an IPv6 address first."""
    there = [one for one in network.where(str(address.ip)) if one.link == link.index]
    if not there:
        raise ActionFailed(f"{address} was removed from {link.name} while it was taken")
    if there[0].flags & DAD_FAILED:
        network.remove(there[0])
        raise ActionFailed(_taken(address, link, "another machine"))
    return not there[0].flags & TENTATIVE


def _taken(address: Interface, link: Link, who: str) -> str:
    return f"{address.ip} is in use on {link.name}, by {who}: free it there, or choose another"
