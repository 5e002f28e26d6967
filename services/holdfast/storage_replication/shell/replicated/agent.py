"""One replicated volume on this node: recovery's orders and the data path's messages."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from holdfast import clock
from holdfast.config.model import Thresholds
from holdfast.errors import HoldfastError
from holdfast.events.storage import (
    VolumeActivated,
    VolumeDataPathEnded,
    VolumeRefused,
    VolumeReleased,
)
from holdfast.local.stopping import end
from holdfast.storage_replication.control import Arrival, Ask, DataPathEvent, Lease, State
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.core.pulse import lacking
from holdfast.storage_replication.core.slow_copies import SlowCopies
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.epoch_store import EpochStore, StoredEpoch
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.arrival import Arrivals
from holdfast.storage_replication.shell.replicated.catch_up import CatchUp
from holdfast.storage_replication.shell.replicated.client import DataPathFailed
from holdfast.storage_replication.shell.replicated.distant import DistantCopies
from holdfast.storage_replication.shell.replicated.events import publish_event
from holdfast.storage_replication.shell.replicated.generations import Generations
from holdfast.storage_replication.shell.replicated.growth import Growth
from holdfast.storage_replication.shell.replicated.lease import VolumeLease
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.member_sync import MemberSync
from holdfast.storage_replication.shell.replicated.role import Role, broken
from holdfast.storage_replication.shell.replicated.set_changes import SetChanges
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor
from holdfast.storage_replication.shell.reports import Cause, Reports
from holdfast.volumes import VolumeRecord
from holdfast.wire import Acknowledged, VolumeOrder
from holdfast.wire.volumes import NodeLease

RESUME_AGAIN = 2.0
GROW_FIRST = 2.0
"""Seconds that an activation waits for a growth that is due: a guest sees no later one."""
FROZEN_FOR = 1.0
"""Seconds for which writes wait before that is a fault: at each start, until members connect."""
_log = logging.getLogger("holdfast.storage")


class Agent:
    """Of one volume of which this node has a copy."""

    def __init__(
        self,
        copy: LocalCopy,
        boot: str,
        record_store: RecordStore,
        epoch_store: EpochStore,
        reports: Reports,
    ) -> None:
        self.copy, self.volume = copy, copy.volume
        self._boot, self.record_store, self._epoch_store = boot, record_store, epoch_store
        self.reports = reports
        self._lock = asyncio.Lock()
        self._lease = VolumeLease(self.volume, record_store, epoch_store, self._lock, self._pass_on)
        self._end_reported = False
        self._unserved = ""
        """Why what is active here was not served again; empty: it is, or nothing is active."""
        self.changed: Callable[[], None] = lambda: None
        self.thresholds: Callable[[], Thresholds] = Thresholds
        self._slow_copies = SlowCopies()
        self._frozen_since: float | None = None
        self._again = asyncio.Event()
        self.supervisor = Supervisor(
            copy, record_store, self._on_message, self._resume, self._ended, self._unable
        )
        self._set_changes = SetChanges(copy, record_store, self.supervisor, reports)
        self.role = Role(
            copy,
            record_store,
            self.supervisor,
            reports,
            lambda: self._lease.valid_until,
            self._set_changes.void,
        )
        self.arrivals = Arrivals(copy, record_store, self.supervisor, self.role, self._lease)
        self._orders = 0
        """Orders of recovery that are being carried out, or wait for the lock."""
        self._restoring = False
        self._generations = Generations(copy, record_store, self.supervisor, self._lock)
        self._catch_up = CatchUp(
            copy, record_store, self.supervisor, self.role, reports, self._lock, lambda: self.in_use
        )
        self.member_sync = MemberSync(copy, record_store, self.supervisor)
        self.distant = DistantCopies(copy, reports)
        self.growth = Growth(copy, record_store, self.supervisor, reports)

    @property
    def record(self) -> VolumeRecord | None:
        """As it was seen last."""
        return self.record_store.record(self.volume)

    @property
    def in_use(self) -> bool:
        """Whether the volume is active here, or an order or a restore is being carried out."""
        known = self._epoch_store.of(self.volume)
        busy = self._orders > 0 or self._restoring
        return busy or (known.active and known.mark.boot == self._boot)

    @contextlib.asynccontextmanager
    async def reserved(self) -> AsyncIterator[None]:
        """Leave `role` to a restore. Raises ChangeRefused if the volume is in use here."""
        async with self._lock:
            if self.in_use:
                problem = f"it is in use on {self.copy.node}"
                raise ChangeRefused(problem, place=f"volume {self.volume}", cure="stop its group")
            self._restoring = True
        try:
            yield
        finally:
            self._restoring = False
            self._catch_up.postpone()

    async def run(self) -> None:
        """Until cancelled; the data path goes on (I10). Raises what any part does: one that ended
        unseen would answer nobody any more."""
        parts = (
            self._set_changes.run(),
            self._lease.run(),
            self.member_sync.run(),
            self._resume_again(),
            self._generations.run(),
            self._catch_up.run(),
            self.arrivals.run(),
        )
        tasks = [
            asyncio.create_task(one) for one in (self.supervisor.run(), *parts, self.growth.run())
        ]
        try:
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for one in ended:
                one.result()
        finally:
            await end(*tasks)

    def lease(self, lease: NodeLease) -> None:
        """Recovery renewed this node's lease."""
        self._lease.renew(lease)

    def _pass_on(self) -> None:
        known = self._epoch_store.of(self.volume)
        epoch = known.mark.epoch
        # A data path may not know yet that what it serves was released.
        if self.supervisor.client is not None and self._serves(epoch):
            lease = Lease(epoch=epoch, valid_until=self._lease.valid_until, since=known.since)
            self.supervisor.client.send(lease)

    async def order(self, order: VolumeOrder) -> Acknowledged:
        """Carry out an order of recovery; a refusal is an answer, not an exception."""
        self._orders += 1
        try:
            async with self._lock:
                if self._restoring and order.action in ("release", "discard"):
                    return Acknowledged(ok=True)
                if self._restoring:
                    return self._refuse(order, "it is being restored", "wait for the end of that")
                match order.action:
                    case "activate":
                        return await self._activate(order)
                    case "release":
                        return await self._release(order)
                    case "receive":
                        await self.arrivals.receive(order.move or "", order.epoch)
                    case "discard":
                        await self._discard()
                return Acknowledged(ok=True)
        except HoldfastError as error:
            return self._refuse(order, error.problem, error.cure)
        finally:
            self._orders -= 1
            self._catch_up.postpone()

    # Orders.

    async def _activate(self, order: VolumeOrder) -> Acknowledged:
        began = clock.monotonic()
        known = self._epoch_store.of(self.volume)
        wanted = Mark(epoch=order.epoch, node=order.node, boot=order.boot)
        if problem := refusal(known.mark, wanted):
            return self._refuse(order, problem)
        if known.active and known.mark == wanted and self._serves(order.epoch):
            await self._lease.confirm()
            return Acknowledged(ok=True)
        arrival = await self.arrivals.of(order.move) if order.move else None
        if arrival is None:  # a paused guest does not wait for it: the record has the epoch next
            self._epoch_store.store(self.volume, StoredEpoch(mark=wanted))
        cause = Cause(order.incident, order.cause)
        await self._take(wanted, cause, arrival)
        await self.growth.settled(within=GROW_FIRST)
        data = VolumeActivated(
            volume=self.volume,
            node=order.node,
            epoch=order.epoch,
            driver="replicated",
            took=clock.monotonic() - began,
        )
        self.changed()
        return Acknowledged(ok=True, event=self.reports.publish(self.volume, data, cause))

    async def _take(self, mark: Mark, cause: Cause | None, arrival: Arrival | None = None) -> None:
        since = self._lease.since
        await self.role.take(mark.epoch, cause, arrival=arrival)
        self._epoch_store.store(self.volume, StoredEpoch(mark=mark, active=True, since=since))
        self._unserved = ""
        self._pass_on()

    def _serves(self, epoch: int) -> bool:
        state = self.supervisor.state
        return state is not None and (state.role, state.epoch) == ("primary", epoch)

    async def _release(self, order: VolumeOrder) -> Acknowledged:
        known = self._epoch_store.of(self.volume)
        if order.epoch < known.mark.epoch and known.active:
            problem = f"epoch {order.epoch} is past: it is active at epoch {known.mark.epoch}"
            return self._refuse(order, problem)
        if order.move:
            self._generations.hand_over()
            complete = await self.role.leave(distant=0.0)
        elif order.drain:
            complete = await self.role.leave(order.drain, order.drain)
        else:
            complete = await self.role.leave()
        self._unserved = ""
        if not (known.active and known.mark.boot == self._boot):
            await self.arrivals.discard()
        if not known.active:
            return Acknowledged(ok=True)
        cause = Cause(order.incident, order.cause)
        await self.role.complete(known.mark.epoch, complete, cause)
        self._epoch_store.store(self.volume, StoredEpoch(mark=known.mark))
        if self.supervisor.state is None:
            self.reports.forget(self.volume)  # no data path will say that it is well again
        data = VolumeReleased(volume=self.volume, node=order.node, epoch=known.mark.epoch)
        self.changed()
        return Acknowledged(ok=True, event=self.reports.publish(self.volume, data, cause))

    async def _discard(self) -> None:
        known = self._epoch_store.of(self.volume)
        if known.active and known.mark.boot == self._boot:
            return
        with contextlib.suppress(DataPathFailed):
            await self.role.healthy()  # a service that has just started is not connected yet
        if self.supervisor.client is None:
            await self.role.leave()
        await self.arrivals.discard()

    # From the data path.

    def _on_message(self, message: State | Ask | DataPathEvent) -> None:
        match message:
            case Ask():
                self._set_changes.take(message)
            case DataPathEvent():
                publish_event(self.reports, self.volume, self.copy.node, message)
                self.changed()
            case State():
                self._on_state(message)
                self.member_sync.wake()
                self.growth.wake()
                self._generations.wake()
                self._catch_up.wake()
                if self.arrivals.reported(message):
                    self.changed()

    def _on_state(self, state: State) -> None:
        record = self.record
        problem = broken(state)
        problem = problem or self._unserved or self._lease.problem or self._frozen(state)
        self.reports.own(self.volume, state.epoch, problem)
        slow = self._slow_copies.take(state.flushes, clock.monotonic(), self.thresholds().interval)
        self.reports.slow_copies(self.volume, state.epoch, slow)
        if state.leads and record is not None and record.epoch == state.epoch:
            for name in record.members:
                if name != self.copy.node:
                    lacks = lacking(record, name, state.members.get(name))
                    self.reports.member(self.volume, state.epoch, name, lacks)
            self.reports.only_members(self.volume, state.epoch, record.members)
            self._set_changes.reconcile(record, state)
            self.distant.measure(record, state)
        else:
            self.reports.forget_members(self.volume)

    def _frozen(self, state: State) -> str:
        """Why writes wait, if they do for long; a data path says how it is each second."""
        now = clock.monotonic()
        if not state.frozen:
            self._frozen_since = None
        elif self._frozen_since is None:
            self._frozen_since = now
        lasts = self._frozen_since is not None and now - self._frozen_since >= FROZEN_FOR
        return state.frozen if lasts else ""

    def _ended(self, reason: str) -> None:
        self._end_reported = True
        epoch = self._epoch_store.of(self.volume).mark.epoch
        data = VolumeDataPathEnded(
            volume=self.volume, node=self.copy.node, epoch=epoch, reason=reason
        )
        self.reports.publish(self.volume, data, None)
        self.changed()

    def _unable(self, problem: str) -> None:
        """Again and again no data path could be started; the signal says so if one is needed."""
        known = self._epoch_store.of(self.volume)
        if known.active and known.mark.boot == self._boot:
            self.reports.own(self.volume, known.mark.epoch, f"not served: {problem}")

    async def _resume_again(self) -> None:
        """What could not be served again for want of the record may be, a little later."""
        while True:
            await self._again.wait()
            self._again.clear()
            await asyncio.sleep(RESUME_AGAIN)
            if self._unserved and self.supervisor.client is not None:
                await self._resume(again=True)

    async def _resume(self, *, again: bool = False) -> None:
        """A data path that died comes back in the role it had. `again`: the same, once more."""
        async with self._lock:
            known = self._epoch_store.of(self.volume)
            mine = known.active and known.mark.boot == self._boot
            reported, self._end_reported = self._end_reported, False
            if not mine or self._serves(known.mark.epoch):
                return
            if not (reported or again):
                self._ended("while no storage service ran here")
                self._end_reported = False
            try:
                await self._take(known.mark, None)
            except HoldfastError as error:
                _log.error("volume %s is not served again: %s", self.volume, error)
                self._unserved = f"not served again: {error.problem}"
                if not isinstance(error, ChangeRefused):
                    self._again.set()

    # What others say.

    def recorded(self, record: VolumeRecord) -> None:
        """The record is seen anew. A membership that it names no more has nothing to run for.

        Removed and added again, perhaps in one look, is another membership.
        """
        self.changed()
        self.supervisor.recorded()
        self.member_sync.wake()
        self._generations.wake()
        client, member = self.supervisor.client, record.members.get(self.copy.node)
        if client is not None and (member is None or not member.instance):
            client.close()

    def _refuse(self, order: VolumeOrder, reason: str, cure: str = "") -> Acknowledged:
        if order.action == "receive":  # the operator who asked for the move reads it
            reason = f"{reason}: {cure}"
        if order.action != "activate":
            return Acknowledged(ok=False, error=reason)
        data = VolumeRefused(volume=self.volume, node=order.node, epoch=order.epoch, reason=reason)
        event = self.reports.publish(self.volume, data, Cause(order.incident, order.cause))
        return Acknowledged(ok=False, error=reason, event=event)
