"""A member's current role, its changes of role, and the engine's reports to the service."""

import asyncio
import errno
import logging
import math
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import Arrival, DataPathEvent, Member, Message, Promote
from holdfast.storage_replication.data_path.admission import Admission
from holdfast.storage_replication.data_path.completion import ended
from holdfast.storage_replication.data_path.dialer import Dialer
from holdfast.storage_replication.data_path.link import LinkConnection
from holdfast.storage_replication.data_path.nbd_listener import NbdListener
from holdfast.storage_replication.data_path.set_changes import SetChangeRequests
from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine import handshake
from holdfast.storage_replication.engine.changes import Growth
from holdfast.storage_replication.engine.fallback import GoingBack, refused
from holdfast.storage_replication.engine.frames import Frame, Kind
from holdfast.storage_replication.engine.ports import (
    Deposed,
    Event,
    FellBack,
    Ports,
    Settings,
    TimeSlices,
)
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.promotion import Other, Promotion, promote
from holdfast.storage_replication.engine.replica import Replica
from holdfast.storage_replication.engine.waiting import WaitingExport

TICK = 0.1
"""Seconds."""
_log = logging.getLogger("holdfast.volume")


class NotNow(HoldfastError):
    """The order cannot be carried out in the state that the member is in."""


class Waiting(NamedTuple):
    """A waiting export, and the live migration that it belongs to."""

    arrival: Arrival
    export: WaitingExport


class Node:
    """`send` tells the service; `enlarge` makes the data file larger, raises OSError."""

    def __init__(
        self,
        disk: MemberDisk,
        enlarge: Callable[[int], None],
        nbd: NbdListener,
        tls: Admission | None,
        send: Callable[[Message], None],
    ) -> None:
        self.disk, self.nbd = disk, nbd
        self.enlarge = enlarge
        self._tls, self._send = tls, send
        self.settings = Settings()
        self.role: Primary | Replica | None = None
        """None: nobody may use the disk just now."""
        self.dialer: Dialer | None = None
        self.serving = False
        """As a primary: it takes clients, and does not only resync the other copies."""
        self.waiting: Waiting | None = None
        self.growth: Growth | None = None
        self.going_back: GoingBack | None = None
        self.changing = asyncio.Lock()
        """Held while the role changes, by whoever changes it."""
        self.changed = True
        """Since the service was told."""
        self._events_sent = 0
        self.questions = SetChangeRequests(send)
        self._slices = TimeSlices(asyncio.get_running_loop().call_soon)
        self.follow()

    @property
    def primary(self) -> Primary:
        """Raises NotNow."""
        if not isinstance(self.role, Primary):
            raise self.not_now("it is not the primary here", "ask the data path of the primary")
        return self.role

    def not_now(self, problem: str, cure: str) -> NotNow:
        """The refusal of an order."""
        return NotNow(problem, place=f"volume member {self.disk.superblock.member}", cure=cure)

    def tick(self) -> None:
        """Every TICK seconds."""
        self._discard_if_spoiled()
        if self.going_back is not None:
            self.going_back.progress.tick(clock.monotonic())
        if isinstance(self.role, Primary):
            if self.dialer is not None:
                self.dialer.tick()
            if self.growth is not None and not self.growth.ended:
                self.growth.tick()
            self.role.tick()

    # Roles.

    def follow(self) -> None:
        """As a replica. The disk is nobody's."""
        self.role = Replica(self.disk, self.report, self.enlarge, self._slices)
        self.changed = True

    def leave(self) -> None:
        """No role any more; clients are cut off, not answered: they come back and repeat."""
        self.nbd.cut()
        self._end_role()

    def _end_role(self) -> None:
        if self.dialer is not None:
            self.dialer.close()
        if self.role is not None:
            self.role.close()
        self.role = self.dialer = self.growth = self.waiting = None
        self.questions.forget()
        self.changed = True

    async def lead(self, order: Promote) -> None:
        """As the primary. Raises PromotionRefused, CannotListen, OSError; then as a replica. Raises
        NotNow, and keeps its role, if the export of `order.arrival` does not wait."""
        export = self._awaited(order)
        if export is None:
            self.nbd.cut()
        self._end_role()
        self.settings, self.serving = _settings(order), order.serve
        ports = Ports(clock.monotonic, self._ask, self.report, self._slices)
        others = {
            n: Other(m.counts, m.asynchronous, m.before, m.generation, m.differs, m.distant)
            for n, m in order.members.items()
        }
        promotion = Promotion(
            order.epoch, order.counted, order.kept_from, others, order.accept_loss
        )
        try:
            self._doubt(order.members)
            primary = promote(self.disk, ports, self.settings, promotion)
            self.role = primary
            self.know(order.members)
            lag = order.bounds.max_lag_bytes
            self.dialer = Dialer(primary, self._tls, lag)
            self.reach(order.members)
            primary.renew(order.valid_until if order.serve else math.inf)
            self.dialer.tick()
            if export is not None:
                self.nbd.resize(primary.size)
                export.hand_over(primary)
                await self.nbd.open_tcp()
            elif order.serve:
                await self.nbd.open(primary)
            elif order.private_socket:
                await self.nbd.open(primary, Path(order.private_socket))
            if self.role is not primary:
                cure = "promote at a higher epoch, if it is still wanted"
                raise self.not_now("another primary came meanwhile", cure)
        except HoldfastError, OSError:
            self.leave()
            self.follow()
            raise
        self.changed = True

    def doubt(self, generation: int) -> None:
        """As `MemberDisk.doubt`; a stale copy begins anew as a replica. Raises OSError."""
        if self.disk.doubt(generation) and self.role is not None:
            self.leave()
            self.follow()

    def know(self, members: dict[str, Member]) -> None:
        """Which copies these members of this primary are. Raises OSError."""
        copies = {name: member.instance for name, member in members.items()}
        self.disk.change(copies=self.disk.superblock.copies | copies)
        for name, instance in copies.items():
            self.primary.members.peers[name].instance = instance

    def _doubt(self, members: dict[str, Member]) -> None:
        """What this node's dirty maps say of other copies says nothing of these."""
        own = self.disk.superblock
        maps = {
            name: epoch
            for name, epoch in own.maps.items()
            if name in members and own.copies.get(name) == members[name].instance
        }
        self.disk.change(maps=maps)

    def reach(self, members: dict[str, Member]) -> None:
        """Where the members of this primary are, from now on."""
        if self.dialer is not None:
            self.dialer.know({name: (m.host, m.port) for name, m in members.items() if m.host})

    async def go_back(self, message: FellBack) -> None:
        """To the last consistent state of an unfinished resync; `message` is reported then. Raises
        FallbackRefused, OSError."""
        self.leave()
        try:
            soon = asyncio.get_running_loop().call_soon
            self.going_back = GoingBack(self.disk, self.report, soon)
            error = await ended(self.going_back.begin)
            if error == errno.EBADMSG:
                raise refused(self.disk)
            if error:
                raise OSError(error, os.strerror(error))
            self.report(message)
        finally:
            self.going_back = None
            self.follow()

    # The waiting export.

    async def receive(self, arrival: Arrival, epoch: int) -> None:
        """Open the export, unless it waits already. Raises NotNow, CannotListen."""
        self._discard_if_spoiled()
        if self.waiting is not None and self.waiting.arrival == arrival:
            return
        self.discard()
        export = WaitingExport(self.role) if isinstance(self.role, Replica) else None
        if export is None or not export.readable or self.disk.superblock.epoch != epoch:
            raise self.not_now(
                f"the copy is not in step with a primary at epoch {epoch}",
                "wait until `holdfast volume status` shows it in sync",
            )
        self.waiting = Waiting(arrival, export)
        try:
            await self.nbd.open_unix(export)
        except HoldfastError:
            self.discard()
            raise

    def discard(self, only: Arrival | None = None) -> None:
        """Close that waiting export, or any. Held requests are neither answered nor carried out."""
        if self.waiting is not None and only in (None, self.waiting.arrival):
            self.nbd.cut()
            self.waiting, self.changed = None, True

    def _discard_if_spoiled(self) -> None:
        if self.waiting is not None and (why := self.waiting.export.spoiled):
            _log.warning("the waiting export is closed: %s", why)
            self.discard()

    def _awaited(self, order: Promote) -> WaitingExport | None:
        """The export whose clients that promotion keeps. Raises NotNow."""
        if order.arrival is None:
            return None
        self._discard_if_spoiled()
        if self.waiting is None or self.waiting.arrival != order.arrival or not order.counted:
            raise self.not_now(
                "the arriving guest has lost its connection to the volume", "boot the guest"
            )
        return self.waiting.export

    # From the engine.

    def _ask(self, member: str, counts: bool, ticket: int) -> None:
        if isinstance(self.role, Primary):
            self.changed = True
            self.questions.ask(self.role, member, counts, ticket)

    def ask_again(self) -> None:
        """A service has come: what is open is asked with the next tick."""
        if isinstance(self.role, Primary):
            for peer in self.role.members.peers.values():
                peer.ask_at = 0.0

    def report(self, event: Event) -> None:
        """To the service."""
        _log.info("%s", event)
        self.changed = True
        self._events_sent += 1
        self._send(
            DataPathEvent(
                number=self._events_sent,
                time=clock.wall_time(),
                epoch=self.disk.superblock.epoch,
                what=event,  # type: ignore[arg-type]
            )
        )
        if isinstance(event, Deposed):
            asyncio.get_running_loop().call_soon(self._step_down)

    def _step_down(self) -> None:
        """Somebody else is primary: follow, so that it can bring us up to date."""
        if isinstance(self.role, Primary) and self.role.counted.deposed:
            self.leave()
            self.follow()

    # From connections that others made.

    def from_primary(self, link: LinkConnection, frame: Frame, payload: memoryview) -> None:
        """A frame of somebody who is, was, or wants to be our primary."""
        if isinstance(self.role, Primary) and frame.kind is Kind.HELLO:
            self._rival(link, frame, payload)
        if isinstance(self.role, Replica):
            self.role.frame_received(link, frame, payload)
        elif frame.kind is not Kind.HELLO or self.role is None:
            link.close()

    def follows(self, link: LinkConnection) -> bool:
        """Whether that is the connection of its primary."""
        return isinstance(self.role, Replica) and self.role.follows(link)

    def _rival(self, link: LinkConnection, frame: Frame, payload: memoryview) -> None:
        message = handshake.parse_hello(payload)
        if reason := handshake.refusal(self.disk, frame.epoch, message):
            handshake.refuse(link, self.disk, message, reason)
            return
        _log.warning("there is a primary at epoch %d: this one ends", frame.epoch)
        self.report(Deposed(frame.epoch))
        self.leave()
        self.follow()

    def acknowledge(self) -> None:
        """After a batch of frames."""
        if isinstance(self.role, Replica):
            self.role.acknowledge()

    def primary_gone(self, link: LinkConnection) -> None:
        """One of those connections is gone."""
        self.changed = True
        if isinstance(self.role, Replica):
            self.role.link_down(link)


def _settings(order: Promote) -> Settings:
    bounds = order.bounds
    return Settings(
        # Without clients nobody waits, so a member stays in sync however long it is compared.
        in_place=Settings().in_place if order.serve else sys.maxsize,
        min_rate=bounds.resync_min_rate,
        max_rate=bounds.resync_max_rate,
        member_timeout=bounds.member_timeout,
        ping_interval=min(0.5, bounds.member_timeout / 3),
        max_lag_bytes=bounds.max_lag_bytes,
        max_lag_seconds=bounds.max_lag_seconds,
        hold_when_behind=bounds.hold_when_behind,
    )
