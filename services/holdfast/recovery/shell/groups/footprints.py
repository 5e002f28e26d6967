"""Keeps a resource's footprint current, and in the journal, from its start to its stop.

The functions read mounts, devices and addresses from the kernel. Paths and devices may hang, so
these functions belong in a thread.
"""

import asyncio
import logging
import threading
from collections.abc import Iterable, Iterator, Sequence

from holdfast.kinds.address import network
from holdfast.kinds.base import ActionFailed, Kind, ResourceState
from holdfast.kinds.section import Claim
from holdfast.local import block_device, mounts, ticks
from holdfast.local.mounts import Mount
from holdfast.recovery.shell.journal import Journal, JournalError, StoredFootprint
from holdfast.structs import replace
from holdfast.timing import backoff
from holdfast.workloads.footprint import Device, Footprint, Mounted, Traceable

CLAIMS = ("address", "mountpoint")
"""The types of claim that name a place in the kernel."""
FIRST_PAUSE = 0.1
WHILE_STARTING, WHILE_RUNNING = 1.0, 30.0
"""The longest pauses between two traces, in seconds."""
TRACE_WITHIN = 5.0
_log = logging.getLogger("holdfast.recovery")


def claimed(claims: Iterable[Claim]) -> Footprint:
    """What is in the claimed places now: addresses, and the topmost mount at each mount point."""
    found = Footprint()
    for claim in claims:
        if claim.type == "address" and network.where(claim.name):
            found |= Footprint(addresses=frozenset([claim.name]))
        elif claim.type == "mountpoint":
            table = mounts.read(mounts.host_table())
            there = mounts.at(table, claim.name) or mounts.at(table, mounts.resolve(claim.name))
            if there is not None and there.type != "autofs":
                found |= _of_mount(there, table)
    return found


def leftover(footprint: Footprint) -> str:
    """A mount, device or address that is still there, in words; "" if none is."""
    return next(_leftovers(footprint), "")


def _leftovers(footprint: Footprint) -> Iterator[str]:
    table = mounts.read(mounts.host_table()) if footprint.mounts or footprint.devices else []
    for one in table:
        if Mounted(one.id, one.device, one.point) in footprint.mounts:
            yield f"{one.source} is still mounted at {one.point}"
    for device in footprint.devices:
        if block_device.sequence(device.number) == device.sequence:
            yield from _users(device, table)
    for address in sorted(footprint.addresses):
        if network.where(address):
            yield f"this node still has the address {address}"


def remove_addresses(footprint: Footprint) -> None:
    """Take the footprint's addresses off every interface. Raises OSError."""
    for address in footprint.addresses:
        network.remove_now(address, unmarked=True)


def _of_mount(mount: Mount, table: list[Mount]) -> Footprint:
    """With its device, unless the mount is a second view of a file system that is not ours."""
    found = Footprint(mounts=frozenset([Mounted(mount.id, mount.device, mount.point)]))
    sequence = block_device.sequence(mount.device)
    alone = all(one.point == mount.point for one in table if one.device == mount.device)
    if sequence is None or not alone or mount.root != "/":
        return found
    return found | Footprint(devices=frozenset([Device(mount.device, sequence, exclusive=True)]))


def _users(device: Device, table: list[Mount]) -> Iterator[str]:
    path = block_device.node(device.number)
    if other := next((one for one in table if one.device == device.number), None):
        yield f"{path} is still mounted at {other.point}"
    elif not device.exclusive:
        if writers := block_device.writers(device.number):
            yield f"pid {', '.join(map(str, writers[:20]))} still has {path} open for writing"
    elif block_device.held(device.number):
        yield f"the file system on {path} is still in use: unmounted lazily, or in a namespace"


def _followed(footprint: Footprint) -> tuple[Footprint, list[str]]:
    """The footprint as it is now, and the control groups that hold its processes."""
    now = footprint.followed()
    return now, sorted({str(one.path) for one in now.workload().cgroups if one.populated()})


class FootprintTracker:
    """`name` identifies the resource in the journal. `footprint` may be read by any thread."""

    def __init__(
        self, kind: Kind, claims: Sequence[Claim], journal: Journal, name: str, boot: str
    ) -> None:
        self._kind, self._claims = kind, claims
        self._claims_places = any(claim.type in CLAIMS for claim in claims)
        self._journal, self._name = journal, name
        self._current = self._stored = StoredFootprint(boot=boot)
        self._writing = threading.Lock()
        self._following: asyncio.Task[None] | None = None
        self.occupied: list[str] = []
        """The control groups that held its processes at the last trace, login sessions included."""

    @property
    def footprint(self) -> Footprint:
        """All that the resource is known to have."""
        return self._current.footprint

    async def begin(self, known: ResourceState, *, paused: bool = False) -> None:
        """Before a start: note what is in the claimed places already, then follow the start.

        `paused`: a migrated guest waits, so a resource that claims no such place is traced later.
        """
        self.pause()
        self._current = replace(self._current, token=known.token, before=None, started=False)
        try:
            async with asyncio.timeout(TRACE_WITHIN):
                before = await self._claimed()
        except OSError as error:
            _log.warning("%s: what it claims cannot be read: %r", self._name, error)
            before = Footprint()  # so whatever is found there counts as the resource's
        wanted = {claim.name for claim in self._claims if claim.type == "address"}
        addresses = Footprint(addresses=frozenset(wanted - before.addresses))
        self._current = replace(self._current, footprint=self.footprint | addresses, before=before)
        if paused and not self._claims_places:
            self.follow(known, WHILE_STARTING, pause=WHILE_STARTING)
        else:
            await self.trace(known)
            self.follow(known, WHILE_STARTING)

    async def started(self, known: ResourceState, *, paused: bool = False) -> None:
        """After a start that succeeded. A mount that was there before has been adopted; an
        address that was may be the host's own."""
        self.pause()
        before = Footprint(addresses=(self._current.before or Footprint()).addresses)
        self._current = replace(self._current, before=before, started=True)
        if not paused or self._claims_places:
            await self.trace(known)
        self.follow(known, WHILE_RUNNING, pause=WHILE_STARTING)

    def resume(self, known: ResourceState) -> None:
        """Go on from the journal. A footprint that is not stored is traced anew."""
        stored = self._journal.load_footprint(self._name)
        if stored is not None and (stored.boot, stored.token) == (self._current.boot, known.token):
            self._current = self._stored = stored
        elif known.state == "running":
            self._current = replace(self._current, before=Footprint(), started=True)
        self._current = replace(self._current, token=known.token)
        self.follow(known, WHILE_RUNNING, pause=0.0)

    def follow(self, known: ResourceState, longest: float, pause: float = FIRST_PAUSE) -> None:
        """Trace in the background, at pauses that grow to `longest` seconds."""
        self.pause()
        self._following = asyncio.create_task(
            self._follow(known, pause, longest), name=f"footprint of {self._name}"
        )

    def pause(self) -> None:
        """Trace no more in the background."""
        if self._following is not None:
            self._following.cancel()
            self._following = None

    def forget(self) -> None:
        """The footprint is gone. What the journal has counts only for its own start's token."""
        self.pause()
        self._current = self._stored = StoredFootprint(boot=self._current.boot)

    async def trace(
        self, known: ResourceState, within: float = TRACE_WITHIN, *, strict: bool = False
    ) -> None:
        """Add what the resource has now. A manager that does not answer takes nothing away.

        `strict`: raise OSError if the kernel cannot be read.
        """
        try:
            async with asyncio.timeout(within):
                await self._trace_claims()
                await self._trace_kind(known)
        except (ActionFailed, OSError) as error:
            if strict and not isinstance(error, ActionFailed | TimeoutError):
                raise
            _log.debug("%s: its footprint cannot be traced now: %r", self._name, error)
        if self._current.token and self._current != self._stored:
            await asyncio.to_thread(self._store)

    async def _follow(self, known: ResourceState, pause: float, longest: float) -> None:
        while True:
            await asyncio.sleep(ticks.within(pause))
            await self.trace(known)
            pause = backoff(max(pause, FIRST_PAUSE / 2), longest)

    async def _claimed(self) -> Footprint:
        if not self._claims_places:
            return Footprint()
        return await asyncio.to_thread(claimed, self._claims)

    async def _trace_claims(self) -> None:
        """Only until the start is over: what somebody mounts there later is not the resource's."""
        if (before := self._current.before) is not None:
            new = await self._claimed() - before
            later = None if self._current.started else before
            self._current = replace(self._current, footprint=self.footprint | new, before=later)

    async def _trace_kind(self, known: ResourceState) -> None:
        if not isinstance(self._kind, Traceable):
            return
        named = await self._kind.footprint(known)
        if not self._current.token:  # not started here: a device's other users are not ours
            named = named.only_processes()
        self._current = replace(self._current, footprint=self.footprint | named)
        followed, self.occupied = await asyncio.to_thread(_followed, self.footprint)
        # The kind's own control groups stay, also while they are empty.
        self._current = replace(
            self._current, footprint=followed | Footprint(cgroups=named.cgroups)
        )

    def _store(self) -> None:
        """One write at a time: the thread of a trace that was cancelled may still be writing."""
        if not self._writing.acquire(timeout=TRACE_WITHIN):
            return
        try:
            current = self._current
            self._journal.store_footprint(self._name, current)
            self._stored = current
        except JournalError as error:
            _log.error("%s: a restart of recovery would lose its footprint: %s", self._name, error)
        finally:
            self._writing.release()
