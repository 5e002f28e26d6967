"""Upkeep of one DRBD volume on this node: up, connected, on record, and thawed when it may be."""

import asyncio
import contextlib
import logging
import math
import os
import shlex
import sys
from collections.abc import Callable
from pathlib import Path

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events.storage import VolumeDeposed
from holdfast.local.files import replace_durably
from holdfast.storage_replication.core.drbd_status import UP_TO_DATE, reports_split_brain
from holdfast.storage_replication.drbd import fence_peer
from holdfast.storage_replication.shell.drbd import orders, requests
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.drbd.reporter import Reporter
from holdfast.storage_replication.shell.drbd.resource import DrbdFailed, Unsafe
from holdfast.wire import Acknowledged, VolumeOrder
from holdfast.wire.volumes import NodeLease, VolumeAnswer, VolumePulse, VolumeRequest

POLL_INTERVAL = 3.0
"""Seconds: DRBD has no event for the progress of a resync."""
SET_UP_EVERY = 10.0
CALM = 6
"""Both are this many times longer while all is well."""
HANDLER_FIRST = 5.0
"""Seconds for which frozen writes are left to the `fence-peer` handler."""
_log = logging.getLogger("holdfast.storage")


class DrbdAgent:
    """`changed` is called when the pulse has news."""

    def __init__(self, member: Member, changed: Callable[[], None]) -> None:
        self._member, self._changed = member, changed
        self._reporter = Reporter(member)
        self._news = asyncio.Event()
        self._handlers: asyncio.Server | None = None
        self._set_up_at = -math.inf
        self._unfrozen_at = clock.monotonic()
        self._connected_at = self._handler_at = -math.inf
        self._refreshed = self._had_disk = self._workload_ended = self._abandoned = False

    async def run(self) -> None:
        """Until cancelled. DRBD goes on as it is (I10)."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follow())
                tasks.create_task(self._keep())
        finally:
            if self._handlers is not None:
                self._handlers.close()

    async def order(self, order: VolumeOrder) -> Acknowledged:
        """Activate or release."""
        self._news.set()
        return await orders.obey(self._member, order)

    async def asked(self, request: VolumeRequest) -> VolumeAnswer:
        """Carry out an operator's request, and see at once whether it cured something."""
        answer = await requests.carry_out(self._member, request)
        self._set_up_at = -math.inf
        self._news.set()
        return answer

    def lease(self, lease: NodeLease) -> None:
        """A recovery that holds a lease after the peer took over has lived through the end of the
        one before, and has killed the group's processes then."""
        held = lease.boot == self._member.boot and lease.valid_until > clock.monotonic()
        self._workload_ended = held and self._member.deposed

    def pulse(self) -> VolumePulse | None:
        """None: DRBD has not been asked yet."""
        return self._reporter.pulse() if self._refreshed else None

    async def _follow(self) -> None:
        while True:
            if self._member.status.role:
                with contextlib.suppress(DrbdFailed):  # the next look says why
                    await self._member.resource.follow(self._on_event)
            await asyncio.sleep(POLL_INTERVAL)

    def _on_event(self, event: str) -> None:
        self._member.split |= reports_split_brain(event)
        self._news.set()

    async def _keep(self) -> None:
        while True:
            self._news.clear()
            async with self._member.lock:
                try:
                    await self._tend()
                except DrbdFailed as error:
                    self._reporter.trouble = f"{error.problem}; {error.cure}"
                    self._reporter.unsafe = True
                    self._reporter.setup()
                except HoldfastError as error:
                    _log.warning("volume %s: %s", self._member.volume, error.problem)
            self._changed()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._pace(POLL_INTERVAL)):
                    await self._news.wait()

    def _pace(self, seconds: float) -> float:
        member = self._member
        counted = member.record and all(map(member.record.counts, member.config.members))
        well = counted and member.status.mirrored and not self._reporter.trouble
        return CALM * seconds if well else seconds

    async def _tend(self) -> None:
        member, began = self._member, clock.monotonic()
        status = await member.refresh()
        if status.connected:
            self._connected_at = began
        member.split &= not status.connected
        self._had_disk |= status.attached
        if not status.frozen:
            self._unfrozen_at = clock.monotonic()
        if clock.monotonic() >= self._set_up_at + self._pace(SET_UP_EVERY):
            self._set_up_at = clock.monotonic()
            await self._set_up()
        self._refreshed = True
        self._reporter.report()
        if member.deposed:
            await self._step_down()
        elif member.record is None:
            await self._adopt()
        else:
            await member.reconcile()
            if member.status.frozen and clock.monotonic() >= self._unfrozen_at + HANDLER_FIRST:
                await member.go_alone()
                await member.resource.thaw()
                if self._handler_at < self._connected_at and not self._reporter.unsafe:
                    self._reporter.handler(heard=False)
        self._reporter.report()

    async def _set_up(self) -> None:
        """Note what is not as it should be. Only an unsafe setting ends the steps early."""
        resource, errors = self._member.resource, list[DrbdFailed]()
        steps = self._listen, resource.configure, resource.require_file, self._bring_up, self._check
        for step in steps:
            try:
                await step()
            except DrbdFailed as error:
                errors.append(error)
                if isinstance(error, Unsafe):
                    break
        self._reporter.trouble = ". ".join(f"{error.problem}; {error.cure}" for error in errors)
        self._reporter.unsafe = any(isinstance(error, Unsafe) for error in errors)

    async def _bring_up(self) -> None:
        """A disk that failed is left to the operator."""
        member, resource = self._member, self._member.resource
        if self._abandoned and not member.status.primary:
            await resource.down()
            self._abandoned = self._had_disk = False
        if not member.status.role or not (self._had_disk or member.status.primary):
            await resource.adjust()
        elif member.status.connection == "StandAlone" and not (member.split or member.deposed):
            await resource.connect()

    async def _check(self) -> None:
        if (await self._member.refresh()).attached:
            await self._member.resource.require_settings()
            await self._member.resource.require_failover()

    async def _adopt(self) -> None:
        """Only copies that have compared themselves know which one is the latest."""
        member, status = self._member, self._member.status
        latest = status.connected and status.disk == UP_TO_DATE
        compared = status.peer_disk in (UP_TO_DATE, "Inconsistent")
        if (
            latest
            and compared
            and member.record_store.loaded.is_set()
            and not self._reporter.trouble
        ):
            await member.found(self._reporter.setup())

    async def _step_down(self) -> None:
        """Frozen writes keep the group from stopping here. Without a disk they fail, and this copy
        stays a predecessor of the peer's.

        DRBD reports success for those that were under way, so their writers must be dead first.
        """
        member, record = self._member, self._member.record
        if record is None or not (member.active and member.status.frozen and self._workload_ended):
            return
        self._abandoned = True
        await member.resource.detach()
        await member.resource.thaw()
        epoch = member.remembered.mark.epoch
        data = VolumeDeposed(
            volume=member.volume, node=member.node, epoch=epoch, successor=record.epoch
        )
        member.reports.publish(member.volume, data, None)

    async def _listen(self) -> None:
        if self._handlers is not None:
            return
        path = fence_peer.socket_path(self._member.resource.name)
        try:
            os.makedirs(fence_peer.FOLDER, mode=0o700, exist_ok=True)
            script = shlex.join(["exec", sys.executable, "-I", "-m", fence_peer.__name__])
            replace_durably(Path(fence_peer.SCRIPT), f"{script}\n".encode())
            self._handlers = await asyncio.start_unix_server(self._fence_peer, path)
        except OSError as error:
            cure = "run storage_replication as root"
            raise Unsafe(f"{path}: {error.strerror}", place=path, cure=cure) from error

    async def _fence_peer(self, _: asyncio.StreamReader, handler: asyncio.StreamWriter) -> None:
        self._handler_at = clock.monotonic()
        self._reporter.handler(heard=True)
        with contextlib.closing(handler):
            try:
                await self._member.go_alone()
            except HoldfastError as error:
                _log.warning("volume %s stays frozen: %s", self._member.volume, error.problem)
                handler.write(error.problem.encode())
            else:
                handler.write(fence_peer.GRANTED)
