"""The views of one data path, from the service's orders to their sockets."""

import asyncio
import contextlib
import glob
import hashlib
import logging
import os
from pathlib import Path
from typing import Any

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.blocks.scratch import ScratchFile, roomiest
from holdfast.storage_replication.blocks.threads import Workers
from holdfast.storage_replication.control import Failed, ViewDone, ViewOrder
from holdfast.storage_replication.control.views import ViewState
from holdfast.storage_replication.data_path.arguments import Settings
from holdfast.storage_replication.data_path.control_socket import Service
from holdfast.storage_replication.data_path.node import Node
from holdfast.storage_replication.data_path.view_volume import ViewVolume
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.replica import Replica
from holdfast.storage_replication.engine.view import View, ViewedFile
from holdfast.storage_replication.nbd.options import Export
from holdfast.storage_replication.nbd.server import Server

MOST_VIEWS = 4
OPEN_WITHIN = 20.0
"""Seconds after which a view that is still not served ends: its service has died."""
LONGEST_TURN = 0.05
"""Seconds of saving chunks after which further writes wait for the next turn of the loop."""
_log = logging.getLogger("holdfast.volume")


class ViewRefused(HoldfastError):
    """A step of a view is not possible. Says why, and what to do."""


def _refused(problem: str, cure: str = "try again") -> ViewRefused:
    return ViewRefused(problem, place="view", cure=cure)


def position(role: Primary | Replica | None) -> tuple[object, int]:
    """Changes with the role, and with a replica's connection to its primary."""
    return role, role.links if isinstance(role, Replica) else 0


class OpenView:
    """One view, with its thread, files and socket."""

    def __init__(self, node: Node, file: ViewedFile, order: ViewOrder, socket: Path) -> None:
        self._node, self._file, self._order, self._socket = node, file, order, socket
        self._thread = Workers("view", 1)
        self._scratch: list[ScratchFile] = []
        self._view: View | None = None
        self._served: tuple[Server, ViewVolume] | None = None
        self._position: tuple[object, int] | None = None
        self._hold: tuple[Primary | Replica, asyncio.TimerHandle, float] | None = None
        self._cut_at, self._epoch = "", 0
        self._emptied = self._closed = False
        self.held = 0.0
        self.ends_at = clock.monotonic() + OPEN_WITHIN

    async def prepare(self, folders: list[Path]) -> None:
        """Make the files, in the view's thread."""
        disk, made = self._node.disk, asyncio.get_running_loop().create_future()
        size, keep_free = disk.superblock.size, self._order.keep_free

        def make() -> None:
            folder = roomiest(folders, keep_free)
            for _ in range(2):
                self._scratch.append(ScratchFile(folder, size, keep_free))

        self._thread.run(make, lambda _, error: made.set_result(error))
        if error := await asyncio.shield(made):
            cure = f"check the disk of {' and '.join(map(str, folders))}"
            raise _refused(f"a view's file cannot be made: {error.strerror}", cure)
        if self._closed:
            raise _refused("the view has ended")
        view = View(self._file.data, size, disk.geometry.chunk, *self._scratch)
        view.check_room()
        if view.broken:
            raise _refused(f"too little space in {self._scratch[0].place}", "free space there")
        self._view = view

    def cut(self, hold: float) -> None:
        """Fix the content."""
        role, view = self._node.role, self._view
        if role is None or not role.consistent:
            raise _refused("the copy is being compared or resynced")
        if view is None or self._cut_at or view.size != self._node.disk.superblock.size:
            raise _refused("the volume has changed meanwhile")
        self._file.cut(view)
        self._position, self._cut_at = position(role), clock.wall_time()
        self._epoch = self._node.disk.superblock.epoch
        if hold:
            role.hold()
            timer = asyncio.get_running_loop().call_later(hold, self._end_hold)
            self._hold = role, timer, clock.monotonic()

    def release(self) -> None:
        """End the hold of the cut."""
        if self._hold is None:
            raise _refused("the cut of all volumes took too long", "try again under less load")
        self._end_hold()

    async def serve(self, volume: str) -> None:
        """Take clients."""
        view = self._view
        if view is None or self._served or self._position != position(self._node.role):
            raise _refused("the copy's primary has changed during the cut")
        served = ViewVolume(view, self._thread, lambda: self._file.uses)
        export = Export(name=volume, size=view.size, read_only=not self._order.writable)
        server = Server(export, served)
        self._served = server, served
        self.ends_at = clock.monotonic() + self._order.linger
        await server.listen_unix(self._socket)
        if view.broken:  # or closed meanwhile
            server.abort()
            raise _refused(view.broken)

    def tick(self) -> None:
        """Give way to whoever fills the disk, and note whether there are clients."""
        if self._served is not None and self._served[0].connections:
            self.ends_at = clock.monotonic() + self._order.linger
        if (view := self._view) is None or self._emptied:
            return
        view.check_room()
        if view.broken:
            _log.warning("view %s is broken: %s", self._order.view, view.broken)
            self._emptied = True
            self._thread.run(view.empty, _ignore)

    def state(self) -> ViewState | None:
        """None: it is not served."""
        if self._view is None or self._served is None:
            return None
        return ViewState(
            socket=str(self._socket),
            size=self._view.size,
            epoch=self._epoch,
            cut_at=self._cut_at,
            broken=self._view.broken,
            read=self._served[1].bytes_read,
            written=self._served[1].bytes_written,
        )

    def close(self) -> None:
        """At once; the thread frees the space."""
        self._closed = True
        self._end_hold()
        if self._view is not None:
            self._file.remove(self._view)
        if self._served is not None:
            with contextlib.suppress(OSError):
                self._served[0].abort()
        self._thread.run(self._close_files, _ignore)
        self._thread.close()

    def _close_files(self) -> None:
        for file in self._scratch:
            file.close()

    def _end_hold(self) -> None:
        if self._hold is not None:
            (role, timer, since), self._hold = self._hold, None
            timer.cancel()
            self.held = clock.monotonic() - since
            role.release()


def _ignore(_result: Any, _error: OSError | None) -> None:
    """For work in a thread whose failure changes nothing."""


class Views:
    """All views of a member. No failure here ends the data path."""

    def __init__(self, node: Node, settings: Settings) -> None:
        assert settings.member is not None
        self._node, self._volume = node, settings.volume
        self._file = ViewedFile(node.disk, self._copied)
        self._beside = settings.unix or settings.member.folder / "nbd.sock"
        self._folders = [settings.member.folder]
        if settings.file.is_file():
            self._folders.append(settings.file.resolve().parent)
        self._open: dict[str, OpenView] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._copying_since: float | None = None
        self._held: Primary | Replica | None = None
        self._remove_sockets()

    def receive(self, service: Service, order: ViewOrder) -> None:
        """Answers over the connection by which it came."""
        task = asyncio.get_running_loop().create_task(self._answer(service, order))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def tick(self) -> None:
        """Ten times a second."""
        for name, view in list(self._open.items()):
            view.tick()
            if clock.monotonic() > view.ends_at:
                self._close(name)

    def close(self) -> None:
        """The process ends."""
        for name in list(self._open):
            self._close(name)

    async def _answer(self, service: Service, order: ViewOrder) -> None:
        try:
            await self._carry_out(order)
        except HoldfastError as error:
            service.send(Failed(id=order.id, problem=error.problem, place="view", cure=error.cure))
        except OSError as error:
            cure = "check the folder of the volume's socket, and the limit of open files"
            service.send(Failed(id=order.id, problem=str(error), place="view", cure=cure))
        else:
            view = self._open.get(order.view)
            state, held = (view.state(), view.held) if view else (None, 0.0)
            service.send(ViewDone(id=order.id, view=state, held=held))

    async def _carry_out(self, order: ViewOrder) -> None:
        view = self._open.get(order.view)
        if order.step == "prepare":
            await self._prepare(order)
        elif order.step == "close":
            self._close(order.view)
        elif order.step == "state":
            pass
        elif view is None:
            raise _refused("the view has ended")
        elif order.step == "cut":
            view.cut(order.hold)
        elif order.step == "release":
            view.release()
        else:
            await view.serve(self._volume)

    async def _prepare(self, order: ViewOrder) -> None:
        self._close(order.view)
        if len(self._open) >= MOST_VIEWS:
            cure = "wait until an export, a snapshot or a rehearsal has ended"
            raise _refused(f"it has {MOST_VIEWS} views already", cure)
        # Short, because most clients cannot reach a socket whose path has over 107 bytes.
        socket = self._socket(hashlib.sha256(order.view.encode()).hexdigest()[:8])
        view = self._open[order.view] = OpenView(self._node, self._file, order, socket)
        try:
            await view.prepare(self._folders)
        except (RuntimeError, MemoryError) as error:  # no thread, or no bitmap
            raise _refused(f"no resources for a view: {error!r}", "free memory") from error

    def _close(self, name: str) -> None:
        if (view := self._open.pop(name, None)) is not None:
            view.close()

    def _socket(self, name: str) -> Path:
        """With the start and end of the volume's own, which rules of AppArmor go by."""
        return self._beside.with_suffix(f".view-{name}{self._beside.suffix}")

    def _remove_sockets(self) -> None:
        """Those that a killed process has left."""
        pattern = glob.escape(str(self._socket("0" * 8))).rpartition("0" * 8)
        for name in glob.glob(pattern[0] + "[0-9a-f]" * 8 + pattern[2]):
            with contextlib.suppress(OSError):
                if Path(name).is_socket():
                    os.unlink(name)

    def _copied(self) -> None:
        """On a slow disk, a batch of writes must not keep the member from answering its pings."""
        now = clock.monotonic()
        if self._copying_since is None:
            self._copying_since = now
            asyncio.get_running_loop().call_soon(self._next_turn)
        elif self._held is None and now - self._copying_since > LONGEST_TURN:
            self._held = self._node.role
            if self._held is not None:
                self._held.hold()

    def _next_turn(self) -> None:
        held, self._held, self._copying_since = self._held, None, None
        if held is not None:
            held.release()
