"""One restore on this node: mark all volumes, promote, write, flush, demote, remove the marks.

Nothing of a job is stored but the marks. After any interruption the next job starts from the
beginning, and finds less to write.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Literal

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.events.storage import VolumeRestored, VolumeRestoreFailed, VolumeRestoreStarted
from holdfast.local.nbd_client import NbdClient
from holdfast.local.volume_image.folder import open_image
from holdfast.storage_replication.control import State
from holdfast.storage_replication.core import restores
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.nbd.server import unix_socket
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.role import RESTORE_SOCKET
from holdfast.storage_replication.shell.reports import Cause, drafted
from holdfast.storage_replication.shell.restore.writing import Piece, Writer, received
from holdfast.volumes import Restoring, VolumeRecord
from holdfast.wire.restores import RestoreReply, RestoreVolumes

IMAGE_SOCKET = "image.sock"
CONNECT_WITHIN = 30.0
REPORTED_WITHIN = 30.0
CHANGE_WITHIN = 30.0
"""Seconds: the record's stream may have to elect a leader."""
SILENT_FOR = 600.0
"""Seconds. A flush also waits for the comparison that follows a crash."""
POLL = 0.1


class Job:
    """`agents` are in the order of the request. Without a `snapshot`, a command sends the image."""

    def __init__(
        self, request: RestoreVolumes, agents: list[Agent], snapshot: Path | None, cause: Cause
    ) -> None:
        """Raises HoldfastError if the restore is not possible."""
        self.request, self._agents, self._snapshot, self._cause = request, agents, snapshot, cause
        for agent, wanted in zip(agents, request.volumes, strict=True):
            restores.require_possible(_record(agent), wanted.size)
        self._total = sum(_record(agent).size for agent in agents)
        self._writer = Writer()
        self._marked: list[Agent] = []
        self._error: HoldfastError | None = None
        self._state: Literal["working", "done", "failed", "unknown"] = "working"
        self._socket = agents[0].copy.folder / IMAGE_SOCKET
        self._listener: socket.socket | None = None
        if snapshot is None and not request.check:
            self._listener = unix_socket(self._socket)
            self._listener.listen(1)
            self._listener.setblocking(False)

    def reply(self) -> RestoreReply:
        """How far it is."""
        error = self._error
        return RestoreReply(
            state=self._state,
            done=min(self._writer.done, self._total),
            total=self._total,
            changed=sum(self._writer.changed),
            marked=bool(self._marked),
            problem=f"{error.place}: {error.problem}" if error else "",
            cure=error.cure if error else "",
            socket=str(self._socket) if self._listener else "",
        )

    async def run(self) -> None:
        """To its end. A failure is in the reply."""
        try:
            async with contextlib.AsyncExitStack() as stack:
                await (self._check() if self.request.check else self._restore(stack))
            self._state = "done"
        except asyncio.CancelledError:
            self._state = "unknown"
            raise
        except HoldfastError as error:
            self._fail(error)
        except OSError as error:
            problem = error.strerror or str(error) or "there was no answer in time"
            place = f"the restore on {self._agents[0].copy.node}"
            self._fail(HoldfastError(problem, place=place, cure="see `holdfast volume status`"))
        finally:
            if self._listener is not None:
                self._listener.close()

    async def _check(self) -> None:
        for agent in self._agents:
            await agent.role.healthy()
        if self._snapshot is not None:
            await asyncio.to_thread(self._verify)

    def _verify(self) -> None:
        sizes = [one.size for one in self.request.volumes]
        self._total = sum(sizes)
        for index, offset, _ in self._kept():
            self._writer.done = sum(sizes[:index]) + offset

    def _kept(self) -> Iterator[Piece]:
        assert self._snapshot is not None
        with open_image(self._snapshot) as image:
            if image.manifest.cut_at.isoformat() != self.request.cut_at:
                place, cure = f"snapshot {self.request.snapshot}", "repeat the restore"
                raise HoldfastError("it has been replaced by another", place=place, cure=cure)
            names = [one.name for one in image.manifest.volumes]
            for piece in image.pieces:
                if self._state != "working":
                    raise ConnectionAbortedError("it was cancelled")
                yield names.index(piece.volume), piece.offset, piece.data

    async def _restore(self, stack: contextlib.AsyncExitStack) -> None:
        began = clock.monotonic()
        pieces = self._kept() if self._listener is None else await _accept(self._listener, stack)
        for agent in self._agents:
            await stack.enter_async_context(agent.reserved())
            await _reported(agent, lambda _: True, "its data path does not run")
        epochs = [await self._mark(index) for index in range(len(self._agents))]
        clients = []
        for agent, epoch in zip(self._agents, epochs, strict=True):
            stack.push_async_callback(agent.role.leave)
            await self._promote(agent, epoch)
            path = agent.copy.folder / RESTORE_SOCKET
            client = await asyncio.to_thread(NbdClient, path, agent.volume, timeout=SILENT_FOR)
            clients.append(stack.enter_context(client))
        await asyncio.to_thread(self._writer.write, clients, pieces)
        for agent, epoch, client in zip(self._agents, epochs, clients, strict=True):
            client.close()
            await agent.role.complete(epoch, await agent.role.leave(), self._cause)
        for index, epoch in enumerate(epochs):
            await self._finish(index, epoch, clock.monotonic() - began)

    async def _mark(self, index: int) -> int:
        """Returns the epoch at which to write. The decider goes above it, as above any copy's."""
        agent, wanted, request = self._agents[index], self.request.volumes[index], self.request
        state = await agent.role.healthy()
        restoring = Restoring(id=request.id, node=agent.copy.node, command=request.command)

        def transition(record: VolumeRecord) -> VolumeRecord:
            marked = restores.mark(record, restoring, wanted.epoch, wanted.size)
            if agent not in self._marked:  # the answer to this write may get lost
                self._marked.append(agent)
            return marked

        def owes(_: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            data = VolumeRestoreStarted(
                volume=agent.volume,
                node=agent.copy.node,
                epoch=max(after.epoch, state.epoch) + 1,
                cut_at=request.cut_at,
                snapshot=request.snapshot or "",
            )
            return [drafted(agent.volume, data, self._cause)]

        record = await agent.record_store.change(
            agent.volume, transition, within=CHANGE_WITHIN, owes=owes
        )
        return max(record.epoch, state.epoch) + 1

    async def _promote(self, agent: Agent, epoch: int) -> None:
        await agent.role.take(epoch, self._cause, serve=False, restore=self.request.id)
        # No pulse without the mark may show the copy as it was before.
        await _reported(agent, lambda state: state.epoch >= epoch, "its data path is silent")

    async def _finish(self, index: int, epoch: int, took: float) -> None:
        agent = self._agents[index]
        finish = partial(
            restores.finish, node=agent.copy.node, epoch=epoch, restore=self.request.id
        )

        def owes(_: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            data = VolumeRestored(
                volume=agent.volume,
                node=agent.copy.node,
                epoch=epoch,
                changed=self._writer.changed[index],
                took=took,
                unrestored=[name for name, member in after.members.items() if member.unrestored],
            )
            return [drafted(agent.volume, data, self._cause)]

        await agent.record_store.change(agent.volume, finish, within=CHANGE_WITHIN, owes=owes)

    def _fail(self, error: HoldfastError) -> None:
        self._state, self._error = "failed", error
        for agent in self._marked:
            if (record := agent.record) is not None and record.restoring is not None:
                data = VolumeRestoreFailed(
                    volume=agent.volume,
                    node=agent.copy.node,
                    epoch=record.epoch,
                    reason=error.problem,
                )
                agent.reports.publish(agent.volume, data, self._cause)


def _record(agent: Agent) -> VolumeRecord:
    if agent.record is None:
        cure = f"`holdfast volume create {agent.volume}`"
        raise ChangeRefused("it does not exist yet", place=f"volume {agent.volume}", cure=cure)
    return agent.record


async def _accept(listener: socket.socket, stack: contextlib.AsyncExitStack) -> Iterator[Piece]:
    async with asyncio.timeout(CONNECT_WITHIN):
        connection, _ = await asyncio.get_running_loop().sock_accept(listener)
    stack.enter_context(connection)
    stack.callback(connection.shutdown, socket.SHUT_RDWR)  # wakes the thread that reads
    connection.settimeout(SILENT_FOR)
    return received(connection)


async def _reported(agent: Agent, wanted: Callable[[State], bool], problem: str) -> None:
    """Wait for such a state of the data path. Raises HoldfastError."""
    deadline = clock.monotonic() + REPORTED_WITHIN
    while (state := agent.supervisor.state) is None or not wanted(state):
        if clock.monotonic() > deadline:
            raise HoldfastError(
                agent.supervisor.problem or problem,
                place=f"volume {agent.volume} on {agent.copy.node}",
                cure="see `holdfast volume status`, or restore on another node",
            )
        await asyncio.sleep(POLL)
