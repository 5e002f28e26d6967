"""Closes the originals that version 1.1.0 has left on this node, whenever recovery starts.

Every kind of upgrade restarts recovery, so none needs a step of its own for this.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable
from pathlib import Path

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import PROGRAM, FoldersResource
from holdfast.kinds.folders.task import TASK, Task
from holdfast.local import aside, image, programs
from holdfast.timing import backoff

CLOSE_WITHIN, SEARCH_WITHIN = 120.0, 24 * 3600.0
RETRY_FIRST, RETRY_LONGEST = 5.0, 3600.0
SEARCHED = "originals-searched"
"""This file in recovery's folder says that the disks need no search."""
_log = logging.getLogger("holdfast.recovery")


class Originals:
    """`state` is recovery's folder. Create this before the journal, which fills that folder."""

    def __init__(self, cluster: Callable[[], ClusterFile], state: Path) -> None:
        self._cluster, self._searched = cluster, state / SEARCHED
        # A new installation has nothing to find, and a sandbox must not search the machine.
        self._upgraded = state.parent == image.STATE and os.path.isdir(state / "groups")

    async def run(self, booted: asyncio.Event) -> None:
        """Return when every original is closed."""
        if os.geteuid():
            return
        if not self._upgraded:
            self._mark_searched()
        await booted.wait()  # by then the host has mounted its disks
        await asyncio.gather(self._close_known(), self._search_once())

    async def _close_known(self) -> None:
        pause = RETRY_FIRST
        while not all([await self._close(task) for task in self._tasks()]):
            await asyncio.sleep(pause)
            pause = backoff(pause, RETRY_LONGEST)

    async def _close(self, task: Task) -> bool:
        exposed = await asyncio.to_thread(_may_be_exposed, task)
        return not exposed or await _run(task, ["close-originals"], CLOSE_WITHIN)

    async def _search_once(self) -> None:
        """A search that fails is repeated at the next start of recovery."""
        if not self._upgraded or await asyncio.to_thread(os.path.exists, self._searched):
            return
        skipped = [path for task in self._tasks() for path in task.paths]
        for group in self._cluster().groups.values():
            resources = group.resources.values()
            skipped += [one.mountpoint for one in resources if isinstance(one, FilesystemResource)]
        if await _run(Task(store="", paths=[]), ["search-originals", *skipped], SEARCH_WITHIN):
            self._mark_searched()

    def _tasks(self) -> list[Task]:
        return [
            resource.task()
            for group in self._cluster().groups.values()
            for resource in group.resources.values()
            if isinstance(resource, FoldersResource)
        ]

    def _mark_searched(self) -> None:
        with contextlib.suppress(OSError):  # the search is then repeated
            self._searched.touch(mode=0o600)


def _may_be_exposed(task: Task) -> bool:
    """This spares most starts a program for each group. Only that program can follow links."""
    root = image.host_root()
    try:
        return any(
            aside.find_beside(root + path)
            or any(os.path.islink(f"{root}{part}") for part in (path, *Path(path).parents))
            for path in task.paths
        )
    except OSError:
        return True


async def _run(task: Task, arguments: list[str], within: float) -> bool:
    """Run the kind's program, which enters the host's mount namespace, and log what it says."""
    environment = os.environ | {TASK: msgspec.json.encode(task).decode()}
    ended = await programs.run([*PROGRAM, *arguments], within, environment)
    for line in ended.text.splitlines():
        _log.warning("%s", line)
    if not ended.ok:
        _log.warning("the originals of an earlier version are not all closed: %s", ended.diagnosis)
    return ended.ok
