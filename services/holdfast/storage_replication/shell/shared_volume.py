"""One shared volume: orders and probes one at a time, each in a thread with a deadline.

A thread that hangs (a dead NFS server) is not waited for, and the volume is not accessed again
until it has returned: so a hung volume costs one thread, and no more.
"""

import asyncio
from collections.abc import Callable

from holdfast import clock
from holdfast.config.volumes import DirectoryVolume, SharedVolume
from holdfast.errors import HoldfastError
from holdfast.events import EventData
from holdfast.events.storage import VolumeActivated, VolumeRefused, VolumeReleased
from holdfast.local import action_time
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.shell.drivers.base import (
    Driver,
    Inspectable,
    ProbeResult,
    VolumeProblem,
)
from holdfast.storage_replication.shell.epoch_store import EpochStore, StoredEpoch
from holdfast.storage_replication.shell.shared_records import SharedRecords
from holdfast.storage_replication.shell.worker import StillHanging, Worker
from holdfast.wire import Acknowledged, VolumeOrder
from holdfast.wire.volumes import VolumePulse

Emit = Callable[[EventData, VolumeOrder], str]


class SharedVolumeAgent:
    """A configured volume on this node. `emit` records an event caused by an order."""

    def __init__(
        self,
        volume: str,
        config: SharedVolume,
        driver: Driver,
        epoch_store: EpochStore,
        shared_records: SharedRecords,
        emit: Emit,
    ) -> None:
        self.volume, self.config = volume, config
        self._driver, self._epoch_store, self._emit = driver, epoch_store, emit
        self._shared_records = shared_records
        self._lock = asyncio.Lock()
        self._access = Worker(f"access-{volume}")
        # Leaving a volume whose storage hangs must not wait for what hangs on it.
        self._leave = Worker(f"leave-{volume}")
        self._takes = config.probe_deadline if isinstance(config, DirectoryVolume) else config.takes
        self._seen: ProbeResult | None = None
        self._lost = self._unseen = ""
        self._reached_since: float | None = None

    @property
    def remembered(self) -> StoredEpoch:
        """What this node knows of the volume."""
        return self._epoch_store.of(self.volume)

    async def order(self, order: VolumeOrder) -> Acknowledged:
        """Activate or release; a refusal is an answer, not an exception."""
        async with self._lock:
            if order.action == "activate":
                return await self._activate(order)
            return await self._release(order)

    async def probe(self) -> str:
        """Why the active volume fails its probe; empty if it passes."""
        async with self._lock:
            self._lost = await self._probe(self.remembered.mark)
            return self._lost

    async def inspect(self) -> bool:
        """See whether this node reaches it, used or not. True: `pulse` has something to tell."""
        async with self._lock:
            return await self._inspect()

    async def _inspect(self) -> bool:
        driver = self._driver
        if not isinstance(driver, Inspectable):
            return False
        began = clock.monotonic()
        problem = await self._attempt(self._access, lambda: self._see(driver))
        if problem:
            self._reached_since = None
        elif self._reached_since is None:
            self._reached_since = began
        # The first reason stays: that a hang goes on is no news for anybody.
        self._unseen = problem and (self._unseen or problem)
        return True

    def _see(self, driver: Inspectable) -> None:
        self._seen = driver.inspect()

    def pulse(self, boot: str) -> VolumePulse | None:
        """How it was when it was last looked at; None: its driver tells nothing, or not yet."""
        if self._seen is None and not self._unseen:
            return None
        known, seen, now = self.remembered, self._seen or ProbeResult(0, 0), clock.monotonic()
        active = known.active and known.mark.boot == boot
        return VolumePulse(
            volume=self.volume,
            driver=self._driver.name,
            standing="none" if self._unseen else "in_sync",
            problem=((self._lost if active else "") or self._unseen),
            role="primary" if active else "off",
            epoch=max(known.mark.epoch, seen.epoch),
            size=seen.size,
            socket=self._driver.place if active else "",
            reached_for=now - (now if self._reached_since is None else self._reached_since),
        )

    async def _probe(self, mark: Mark) -> str:
        return await self._attempt(self._access, lambda: self._driver.probe(mark))

    def _use(self, wanted: Mark, *, marked: bool, number: str) -> None:
        if isinstance(self._driver, Inspectable):
            self._seen = self._driver.inspect()
            if number and self._seen.number != number:
                raise VolumeProblem(
                    f"{self._driver.place} is disk {self._seen.number or 'without a number'} here, "
                    f"and the volume is on {number}: give `device` a name that means the same disk "
                    "on every node. If its data has moved to this one, give the volume a new name"
                )
        self._driver.activate(wanted, marked=marked)

    async def _activate(self, order: VolumeOrder) -> Acknowledged:
        began = clock.monotonic()
        known = self.remembered
        wanted = Mark(epoch=order.epoch, node=order.node, boot=order.boot)
        if problem := refusal(known.mark, wanted):
            return self._refuse(order, problem)
        if known.mark == wanted and known.active and not await self._probe(wanted):
            return Acknowledged(ok=True)
        try:
            # Before the volume: an epoch we may have shown to it must never be forgotten by us.
            here = known.mark.epoch > 0 if known.marked is None else known.marked
            self._epoch_store.store(self.volume, StoredEpoch(mark=wanted, marked=here))
            marked = here or await self._shared_records.marked(self.volume)
            expected = self._shared_records.number(self.volume)
            problem = await self._attempt(
                self._access, lambda: self._use(wanted, marked=marked, number=expected), self._takes
            )
            if problem:
                await (
                    self._inspect()
                )  # whoever decides what is next should know whether it is there
                return self._refuse(order, problem)
            self._epoch_store.store(self.volume, StoredEpoch(mark=wanted, active=True, marked=True))
            self._shared_records.add(self.volume, self._seen.number if self._seen else "")
        except HoldfastError as error:
            return self._refuse(order, error.problem)
        data = VolumeActivated(
            volume=self.volume,
            node=order.node,
            epoch=order.epoch,
            driver=self._driver.name,
            took=clock.monotonic() - began,
        )
        return Acknowledged(ok=True, event=self._emit(data, order))

    async def _release(self, order: VolumeOrder) -> Acknowledged:
        known = self.remembered
        if order.epoch < known.mark.epoch and known.active:
            problem = f"epoch {order.epoch} is past: it is active at epoch {known.mark.epoch}"
            return self._refuse(order, problem)
        # Also if it is not active: an activation that failed may have mounted it.
        if problem := await self._attempt(self._leave, self._driver.release, self._takes):
            return Acknowledged(ok=False, error=problem)
        if not known.active:
            return Acknowledged(ok=True)
        try:
            self._epoch_store.store(self.volume, StoredEpoch(mark=known.mark, marked=True))
        except HoldfastError as error:
            return Acknowledged(ok=False, error=error.problem)
        data = VolumeReleased(volume=self.volume, node=order.node, epoch=known.mark.epoch)
        return Acknowledged(ok=True, event=self._emit(data, order))

    async def _attempt(self, worker: Worker, work: Callable[[], None], within: float = 0.0) -> str:
        """Run blocking work, by default with a probe's deadline. Returns the problem, or ""."""
        within = within or self.config.probe_deadline
        try:
            async with action_time.observing([self._driver.place]):
                await worker.run(work, within)
        except StillHanging:
            return "an earlier access still hangs: its storage does not answer"
        except TimeoutError:
            return f"no answer from its storage within {within:g} s"
        except VolumeProblem as error:
            return str(error)
        except OSError as error:
            return f"{error.filename or self._driver.place}: {error.strerror or error}"
        return ""

    def _refuse(self, order: VolumeOrder, reason: str) -> Acknowledged:
        data = VolumeRefused(volume=self.volume, node=order.node, epoch=order.epoch, reason=reason)
        return Acknowledged(ok=False, error=reason, event=self._emit(data, order))
