"""Grows the mounted file system of a volume that is served here to the volume's size.

A start grows what it mounts. This covers a volume that grows while it is mounted.
"""

import asyncio
import logging
from collections.abc import Callable

from holdfast.codes import Code
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import mounting
from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Problem
from holdfast.local import mounts, programs
from holdfast.local.environment import clean_environment
from holdfast.storage_replication.shell.worker import StillHanging, Worker
from holdfast.structs import replace

READ_WITHIN = 5.0
GROW_WITHIN = 600.0
PAUSES = (1.0, 2.0, 5.0, 15.0)
"""Seconds between two looks, by the number of failures in a row."""
_log = logging.getLogger("holdfast.storage")


async def grow(resource: FilesystemResource, served: str) -> tuple[bool, str]:
    """Whether the file system has grown, and what went wrong. `served`: a socket or a disk."""
    commands = resource.commands(served)
    # The mount point keeps a run that hangs from being taken for another file system's.
    words = [*commands.probe[:-1], "grow", resource.mountpoint]
    ended = await programs.run(words, GROW_WITHIN, clean_environment() | commands.environment)
    if ended.ok:
        return bool(Code.GROWN.phrase.search(ended.last_line)), ""
    return False, ended.diagnosis.split(": ", 1)[-1]


class FilesystemGrowth:
    """Of one replicated volume. `size`: its bytes while it is served here, else 0."""

    def __init__(
        self,
        volume: str,
        node: str,
        socket: str,
        cluster: Callable[[], ClusterFile],
        size: Callable[[], int],
    ) -> None:
        self._volume, self._node, self._socket = volume, node, socket
        self._cluster, self._size = cluster, size
        self._worker = Worker(f"mount-{volume}")
        self.filled: int | None = None
        """As `VolumePulse.filled`."""
        self._device = ""
        self.problem = ""
        """Why the file system does not fill the volume; empty: it does, or nothing has failed."""

    @property
    def attached_by(self) -> str:
        """As `VolumePulse.attached_by`."""
        if self.filled is None or not self._device:
            return ""
        return "nbd" if self._device.startswith("/dev/nbd") else "FUSE"

    async def run(self) -> None:
        """Until cancelled."""
        failures = 0
        while True:
            problem = await self._follow()
            if problem and problem != self.problem:
                _log.warning("the file system on %s does not grow: %s", self._volume, problem)
            self.problem, failures = problem, failures + 1 if problem else 0
            await asyncio.sleep(PAUSES[min(failures, len(PAUSES) - 1)])

    async def _follow(self) -> str:
        found, size = mounting(self._cluster(), self._volume), self._size()
        if found is None or not size:
            self.filled = None
            return ""
        resource, seen = found.on_node(self._node), self.filled
        await self._read(resource)
        # A mount that is seen for the first time is being grown by its start.
        if seen is None or self.filled is None or self.filled >= size:
            return ""
        _, problem = await grow(resource, self._socket)
        await self._read(resource)
        return problem

    async def _read(self, resource: FilesystemResource) -> None:
        task = resource.task()

        def read() -> None:
            note = notes.read(replace(task, mountpoint=mounts.resolve(task.mountpoint)))
            self._device = note.device if note is not None else ""
            self.filled = note.filled if note is not None and note.mount is not None else None

        try:
            await self._worker.run(read, READ_WITHIN)
        except StillHanging, OSError, Problem:
            self.filled = None
