"""Carries out what the service orders."""

import asyncio
import contextlib
import errno
import logging
import os
from collections.abc import Callable
from typing import NamedTuple

from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import (
    MAX_ORDERS,
    Answer,
    Demote,
    Discard,
    Done,
    Doubt,
    Failed,
    FallBack,
    Lease,
    Member,
    Order,
    Promote,
    Receive,
    Repair,
    Resize,
    SetMembers,
    Verify,
)
from holdfast.storage_replication.data_path.completion import ended, resolver
from holdfast.storage_replication.data_path.control_socket import Service
from holdfast.storage_replication.data_path.node import Node, NotNow
from holdfast.storage_replication.engine.changes import Growth, add_member
from holdfast.storage_replication.engine.ports import (
    FellBack,
)
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.repair import Repair as RunningRepair

DEADLINE = 20.0
"""Seconds until an order that waits for others fails; it may be repeated."""
FINISH_WITHIN = 0.8
"""Seconds for the last generation at a stop. Without it the next start only compares more."""

_log = logging.getLogger("holdfast.control")


class Carried(NamedTuple):
    """How an order was carried out: a warning, or none; of a Demote, who has everything."""

    warning: str = ""
    complete: list[str] = []


class Orders:
    """Up to MAX_ORDERS at a time, each in a task of its own."""

    def __init__(self, node: Node, send_state: Callable[[], None] = lambda: None) -> None:
        self._node, self._send_state = node, send_state
        self._tasks: set[asyncio.Task[None]] = set()
        self._last_repair: RunningRepair | None = None
        self._growing: asyncio.Future[int] | None = None
        self._going_back: asyncio.Task[None] | None = None

    def receive(self, service: Service, message: Order | Lease | Answer) -> None:
        """Answers over the connection by which it came."""
        if isinstance(message, Lease):
            role = self._node.role
            if isinstance(role, Primary) and message.epoch == self._node.disk.superblock.epoch:
                role.renew(message.valid_until)
        elif isinstance(message, Answer):
            self._node.questions.answered(message)
            self._node.changed = True
        elif len(self._tasks) >= MAX_ORDERS:
            error = NotNow(
                f"{MAX_ORDERS} orders are open", place="control.sock", cure="wait for answers"
            )
            service.send(_failed(message.id, error))
        else:
            task = asyncio.get_running_loop().create_task(self._answer(service, message))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _answer(self, service: Service, order: Order) -> None:
        try:
            ended = await self.carry_out(order)
        except HoldfastError as error:
            service.send(_failed(order.id, error))
        except OSError as error:
            _log.error("%s failed: %s", type(order).__name__, error)
            service.send(_failed(order.id, _disk_error(self._node, error)))
        else:
            if isinstance(order, Promote | Receive | Discard):
                self._send_state()  # the service's next order may depend on it at once
            service.send(Done(id=order.id, warning=ended.warning, complete=ended.complete))
        self._node.changed = True

    def end(self) -> None:
        """What may take long is not waited for."""
        if self._node.going_back is not None:
            self._node.going_back.stop()

    async def carry_out(self, order: Order) -> Carried:
        """Raises HoldfastError, OSError."""
        match order:
            case Promote():
                await self._promote(order)
            case Demote():
                return await self._demote(order.deadline, order.distant)
            case Receive():
                async with self._node.changing:
                    await self._node.receive(order.arrival, order.epoch)
            case Discard():
                self._node.discard(order.only)
            case SetMembers():
                await self._set_members(order)
            case Resize():
                await self._resize(order.size)
            case Verify():
                self._verify(order)
            case Repair():
                self._repair(order)
            case FallBack():
                return await self._fall_back(order)
            case Doubt():
                self._node.doubt(order.generation)
        return Carried()

    async def _fall_back(self, order: FallBack) -> Carried:
        task = self._going_back
        if task is None or task.done():
            task = self._going_back = asyncio.create_task(self._go_back(order))
            task.add_done_callback(_went_back)
        await asyncio.wait({task}, timeout=DEADLINE)
        if not task.done():
            return Carried("it goes on")
        await task
        return Carried()

    async def _go_back(self, order: FallBack) -> None:
        node = self._node
        async with node.changing:
            if isinstance(node.role, Primary):
                raise self._not_now("it is the primary", "demote it first")
            if order.epoch != node.disk.superblock.epoch:
                raise self._not_now("a primary has found it meanwhile", "look again")
            await node.go_back(FellBack(order.incident, order.cause))

    async def _promote(self, order: Promote) -> None:
        node = self._node
        if node.going_back is not None:  # it would wait for hours, and then be carried out
            raise self._not_now("it is going back to its last consistent state", "wait for that")
        async with node.changing:
            if node.disk.failed:
                raise OSError(node.disk.failed, os.strerror(node.disk.failed))
            same = order.epoch == node.disk.superblock.epoch and order.serve == node.serving
            if isinstance(node.role, Primary) and same and not node.role.counted.deposed:
                node.role.renew(order.valid_until)
            else:
                await node.lead(order)

    async def _demote(self, deadline: float, distant: float) -> Carried:
        node = self._node
        if node.going_back is not None:
            return Carried()
        async with node.changing:
            primary = node.role
            if not isinstance(primary, Primary):
                return Carried()
            warning, flushed = "", False
            try:
                async with asyncio.timeout(deadline):
                    await node.nbd.close(deadline / 2)
                    error = await ended(primary.flush)
                    flushed = not error
                    error = error or await _drain(primary, distant)
                    warning = f"the last flush failed: {os.strerror(error)}" if error else ""
            except TimeoutError:
                what = "a member did not get all" if flushed else "the last flush did not end"
                warning = f"{what} within {deadline:g} s"
            if flushed and node.role is primary:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(FINISH_WITHIN):
                        await ended(primary.checkpoints.finish)
            # Nothing is awaited from here on: what is complete now stays so.
            complete = primary.counted.complete() if flushed and node.role is primary else []
            if node.role is primary:
                node.leave()
                node.follow()
            return Carried(warning, complete)

    async def _set_members(self, order: SetMembers) -> None:
        node, primary = self._node, self._node.primary
        peers = primary.members.peers
        for name, peer in list(peers.items()):
            wanted = order.members.get(name)
            another = wanted is not None and peer.instance not in ("", wanted.instance)
            if (wanted is None or another) and not peer.leaving:
                primary.members.leave(name)
        for name, member in order.members.items():
            if name in peers and peers[name].leaving:
                raise self._not_now(f"{name} is just being removed", "wait until it is gone")
            if name not in peers and member.counts:
                raise self._not_now(f"{name} cannot count yet", "add it with counts false")
        # Whom to expect is known before there is a connection, and before one that is gone is new.
        node.know({name: member for name, member in order.members.items() if name in peers})
        node.reach(order.members)
        for name, member in order.members.items():
            if name not in peers:
                if node.role is not primary:  # while the one before was waited for
                    raise self._not_now("it has another role by now", "look again")
                await self._add(primary, name, member)

    async def _add(self, primary: Primary, name: str, member: Member) -> None:
        added: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        add_member(
            primary,
            self._node.settings,
            name,
            asynchronous=member.asynchronous,
            distant=member.distant,
            done=resolver(added),
        )
        self._node.know({name: member})
        await _in_time(added, lambda: "its dirty map is not durable yet")

    async def _resize(self, size: int) -> None:
        node, primary = self._node, self._node.primary
        if node.growth is not None and node.growth.size != size and size >= primary.size:
            node.growth = None  # as after a crash: members that have grown keep zeroes there
        if size == primary.size:
            node.nbd.resize(size)
            return
        if node.growth is None or node.growth.ended:
            growing: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            on_done = resolver(growing)

            def grown(error: int) -> None:
                # Perhaps long after the order: a member had no room at first.
                if not error and node.role is primary:
                    node.nbd.resize(primary.size)
                on_done(error)

            node.growth = Growth(primary, size, node.enlarge, grown)
            self._growing = growing
        elif node.growth.size != size:
            raise self._not_now(f"it is growing to {node.growth.size} bytes", "wait for that")
        assert self._growing is not None

        def late() -> str:
            peers = primary.members.peers.values()
            small = ", ".join(one.name for one in peers if one.counts and one.size < size)
            return f"no room is ready yet on {small or 'the primary'}; the resize continues"

        await _in_time(self._growing, late)

    def _verify(self, order: Verify) -> None:
        primary = self._node.primary
        if order.member not in primary.members.peers:
            raise self._not_now(f"{order.member} is not a member", "name one of `State.members`")
        if primary.members.peers[order.member].verify is not None:
            raise self._not_now(
                f"{order.member} is being compared already",
                "wait until that has ended: `holdfast volume status` shows how far it is",
            )
        if not primary.upkeep.verify(order.member):
            raise self._not_now(f"{order.member} is not in sync", "wait until it is")

    def _repair(self, order: Repair) -> None:
        primary, last = self._node.primary, self._last_repair
        if last is not None and last.running and last.primary is primary:
            raise self._not_now("it is being repaired already", "wait until that has ended")
        if not (order.members or order.undo):
            raise self._not_now("no member is named", "name one of `State.members`")
        if any(not 0 <= offset < offset + size <= primary.size for offset, size in order.ranges):
            raise self._not_now("a range is not within the volume", "verify it again")
        repair = self._last_repair = RunningRepair(primary, self._node.report)
        if order.undo:
            repair.undo()
        else:
            repair.begin(order.ranges, order.source, order.members, guarded=order.guarded)

    def _not_now(self, problem: str, cure: str) -> NotNow:
        return self._node.not_now(problem, cure)


async def _in_time(future: asyncio.Future[int], problem: Callable[[], str]) -> None:
    """Raises NotNow, OSError."""
    try:
        async with asyncio.timeout(DEADLINE):
            error = await asyncio.shield(future)
    except TimeoutError:
        raise NotNow(problem(), place="data path", cure="repeat the order later") from None
    if error:
        raise OSError(error, os.strerror(error))


def _went_back(task: asyncio.Task[None]) -> None:
    """Perhaps long after the order was answered."""
    error = None if task.cancelled() else task.exception()
    if isinstance(error, HoldfastError | OSError):
        _log.error("the fallback has ended: %s", error)
    elif error is not None:
        raise error


def _failed(order: int, error: HoldfastError) -> Failed:
    return Failed(id=order, problem=error.problem, place=error.place, cure=error.cure)


def _disk_error(node: Node, error: OSError) -> HoldfastError:
    return HoldfastError(
        error.strerror or os.strerror(error.errno or errno.EIO),
        place=f"volume member {node.disk.superblock.member}",
        cure="look at the storage; the log of the data path says more",
    )


async def _drain(primary: Primary, distant: float) -> int:
    """As `Primary.drain`; distant members get that many seconds."""
    reason = "the volume is released before it has everything"
    loop = asyncio.get_running_loop()
    timer = loop.call_later(distant, primary.members.leave_distant_behind, reason)
    try:
        error = await ended(primary.drain)
    finally:
        timer.cancel()
    if not error:
        primary.members.leave_distant_behind(reason)  # a resync would delay the last checkpoint
    return error
