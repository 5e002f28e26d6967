"""Watches the mounts of the folders. The `filesystem` that holds them watches their disk."""

import asyncio
import contextlib

from holdfast.codes import Code, Coded
from holdfast.events.fields import Health
from holdfast.kinds.base import Report, ResourceState
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import ids
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import Started, Task
from holdfast.local import mounts

POLL_INTERVAL, WHILE_MOVING = 1.0, 0.25
IDS_INTERVAL = 30.0


def make(config: FoldersResource, known: ResourceState) -> FoldersWatcher:
    """For the monitor."""
    return FoldersWatcher(config.task())


def outdated(task: Task) -> str:
    """How the mounts' ids no longer fit the accounts or the keys; "" if they fit.

    That is no failure, since running processes keep their ids. Raises OSError, Unanswered.
    """
    started = notes.read(task, Started)
    if started is None or not started.mounted:
        return ""
    try:
        if ids.translation(task) == started.translation:
            return ""
    except ids.Unanswered:
        raise
    except Problem as error:
        return f"the next start here would fail: {error}"
    return (
        "this node's ids, or `users` or `groups`, have changed since the folders were mounted: "
        "restart the group, and do not change the owners of its files"
    )


class FoldersWatcher:
    """A requested move counts as a failure: recovery then restarts the folders and the service,
    and finishes that even if the command that asked is gone."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self._outdated = ""

    async def run(self, report: Report) -> None:
        """Report each look."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._compare_ids())
            await self._poll(report)

    async def _compare_ids(self) -> None:
        while True:
            with contextlib.suppress(OSError, ids.Unanswered):
                self._outdated = await asyncio.to_thread(outdated, self._task)
            await asyncio.sleep(IDS_INTERVAL)

    async def _poll(self, report: Report) -> None:
        while True:
            try:
                report(*self._look())
            except OSError as error:
                report(Health.UNKNOWN, str(error))
            await asyncio.sleep(WHILE_MOVING if self._task.moving_from else POLL_INTERVAL)

    def _look(self) -> tuple[Health, str]:
        if request := notes.requested(self._task):
            protects = self._task.moving_from or request.to == "volume"
            command = "protect --move-data" if protects else "unprotect"
            reason = f"`holdfast {command}` asks for a restart, as planned"
            return Health.FAILED, Coded(reason, Code.RESTART_ASKED)
        started = notes.read(self._task, Started)
        if started is None:
            return Health.FAILED, "the folders are stopped"
        table = mounts.read(mounts.host_table()) if started.mounted else []
        if gone := [point for point in started.mounted if mounts.at(table, point) is None]:
            return Health.FAILED, f"{gone[0]} was unmounted"
        if self._outdated:
            return Health.DEGRADED, self._outdated
        return Health.OK, "mounted" if started.mounted else "the originals are in use"
