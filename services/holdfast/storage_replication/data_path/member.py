"""The data path of a member of a replicated volume, from start to exit."""

import asyncio
import contextlib
import logging
import os
import signal
import sys
from typing import Any

from holdfast import clock
from holdfast.local import lease_socket
from holdfast.local.boot import boot_id
from holdfast.storage_replication import control
from holdfast.storage_replication.blocks.rawfile import RawFile
from holdfast.storage_replication.data_path.admission import Admission, admission_of
from holdfast.storage_replication.data_path.arguments import Settings
from holdfast.storage_replication.data_path.completion import ended
from holdfast.storage_replication.data_path.control_socket import ControlSocket, Service
from holdfast.storage_replication.data_path.heap import keep_freed_memory
from holdfast.storage_replication.data_path.link_listener import LinkListener
from holdfast.storage_replication.data_path.nbd_listener import NbdListener
from holdfast.storage_replication.data_path.node import TICK, Node
from holdfast.storage_replication.data_path.opening import confirmed, open_disk
from holdfast.storage_replication.data_path.orders import Orders
from holdfast.storage_replication.data_path.state import state
from holdfast.storage_replication.data_path.views import Views
from holdfast.storage_replication.engine.ports import FallbackLost
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.replica import Replica

STATE_EVERY = 1.0
SILENT_AFTER = 1.0
DRAIN = 10.0
LAST_FLUSH = 30.0
"""Seconds."""

_log = logging.getLogger("holdfast.volume")


async def serve(settings: Settings) -> int:
    """Until SIGTERM or SIGINT; the exit code. Raises HoldfastError when it cannot start."""
    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()
    broken = False

    def unexpected(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        # A core that was interrupted in the middle is not to be trusted: the disk is, as after
        # any crash.
        nonlocal broken
        error = context.get("exception")
        if isinstance(error, OSError):
            _log.warning("%s: %s", context.get("message"), error)
            return
        _log.critical("%s", context.get("message"), exc_info=error)
        broken = True
        stopping.set()

    loop.set_exception_handler(unexpected)
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    keep_freed_memory()
    member = await Member.open(settings)
    sys.stdout.write(f"volume {settings.volume}: member at port {member.port}\n")
    sys.stdout.flush()
    member.tick()
    await stopping.wait()
    if broken:
        os._exit(1)
    return await member.end()


class Member:
    """Everything of one process. Made by `open`."""

    def __init__(
        self, settings: Settings, file: RawFile, node: Node, tls: Admission | None
    ) -> None:
        self._settings, self._file, self._node, self._tls = settings, file, node, tls
        self._orders = Orders(node, self._send_state)
        self._views = Views(node, settings)
        self.port = 0
        self._state_sent_at = self._heard_at = 0.0
        self._frames, self._primary_silent = 0, False
        self._superblock = node.disk.superblock
        self._timer: asyncio.TimerHandle | None = None
        self.control: ControlSocket
        self.listener = LinkListener(node)
        assert settings.member is not None
        self._renewals = lease_socket.Listener(settings.member.folder)
        self._lease = control.Lease(epoch=0, valid_until=0.0)
        """The last one that the service has sent."""

    @classmethod
    async def open(cls, settings: Settings) -> Member:
        """Raises HoldfastError when it cannot start."""
        given = settings.member
        assert given is not None
        tls = admission_of(settings.secrets, settings.clients)
        file, disk = open_disk(settings.file, given, boot_id())
        await confirmed(disk)
        nbd = NbdListener(settings.volume, settings.unix, settings.tcp, tls)
        sockets: list[ControlSocket] = []
        node = Node(disk, file.grow, nbd, tls, lambda message: sockets[0].send(message))
        member = cls(settings, file, node, tls)
        member.control = ControlSocket(member._receive, member._greet)
        sockets.append(member.control)
        if disk.undo_rotted:
            node.report(FallbackLost())
        member.port = await member.listener.listen(*given.listen, tls) if given.listen else 0
        await member.control.listen(given.folder / control.SOCKET)
        return member

    def tick(self) -> None:
        """What time brings, and the service is to know."""
        self._timer = asyncio.get_running_loop().call_later(TICK, self.tick)
        self._renew_without_service()
        self._node.tick()
        self._views.tick()
        changed = self._node.changed or self._node.disk.superblock is not self._superblock
        if self._listen() or changed or clock.monotonic() - self._state_sent_at >= STATE_EVERY:
            self._send_state()

    def _renew_without_service(self) -> None:
        """Only without a gap: after one, the service must ask the record first."""
        role, lease = self._node.role, self._lease
        vouched = lease.since and lease.epoch == self._node.disk.superblock.epoch
        if self.control.connected or not vouched or not isinstance(role, Primary):
            self._renewals.close()
        elif (
            clock.monotonic()
            < role.replies.valid_until
            < (until := self._renewals.read(lease.since))
        ):
            role.renew(until)

    def _listen(self) -> bool:
        """Whether the primary has fallen silent since the last tick, or is no longer so."""
        role, now, before = self._node.role, clock.monotonic(), self._primary_silent
        frames = role.frames if isinstance(role, Replica) and role.followed else 0
        if not frames or frames != self._frames:
            self._frames, self._heard_at = frames, now
        self._primary_silent = now - self._heard_at >= SILENT_AFTER
        return self._primary_silent != before

    async def end(self) -> int:
        """Demote, make all durable and remember that; the exit code."""
        self._orders.end()
        self._views.close()
        warning = (await self._orders.carry_out(control.Demote(id=0, deadline=DRAIN))).warning
        if self._timer is not None:
            self._timer.cancel()
        self.listener.close()
        self._node.leave()
        self.control.close()
        self._renewals.close()
        error = -1
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LAST_FLUSH):
                error = await ended(self._node.disk.close)
        if warning:
            _log.warning("%s", warning)
        if error:
            _log.critical("the last flush did not succeed; what was not flushed may be lost")
            return 3
        return 0

    def _receive(self, service: Service, message: control.FromService) -> None:
        if isinstance(message, control.Lease):
            self._lease = message
        if isinstance(message, control.ViewOrder):
            self._views.receive(service, message)
        elif not isinstance(message, control.Admit):
            self._orders.receive(service, message)
        elif self._tls is not None:
            self._tls.admit(message.members, [*self._settings.clients, *message.clients])

    def _greet(self) -> None:
        self._send_state()
        self._node.ask_again()

    def _send_state(self) -> None:
        self._state_sent_at = clock.monotonic()
        self._node.disk.note_failure()
        self._node.changed = False
        self._superblock = self._node.disk.superblock
        self.control.send(
            state(self._node, self._settings.volume, self.port, primary_silent=self._primary_silent)
        )
