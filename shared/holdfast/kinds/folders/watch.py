"""Watches the mounts of the folders. The `filesystem` that holds them watches their disk."""

import asyncio

from holdfast.events.fields import Health
from holdfast.kinds.base import Report, ResourceState
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import Started, Task
from holdfast.local import mounts

POLL_INTERVAL, WHILE_MOVING = 1.0, 0.25


def make(config: FoldersResource, known: ResourceState) -> "FoldersWatcher":
    """For the monitor."""
    return FoldersWatcher(config.task())


class FoldersWatcher:
    """A requested move counts as a failure: recovery then restarts the folders and the service,
    and finishes that even if the command that asked is gone."""

    def __init__(self, task: Task) -> None:
        self._task = task

    async def run(self, report: Report) -> None:
        """Report each look."""
        while True:
            try:
                report(*self._look())
            except OSError as error:
                report(Health.UNKNOWN, str(error))
            await asyncio.sleep(WHILE_MOVING if self._task.moving_from else POLL_INTERVAL)

    def _look(self) -> tuple[Health, str]:
        if notes.requested(self._task):
            command = "protect --move-data" if self._task.moving_from else "unprotect"
            return Health.FAILED, f"`holdfast {command}` asks for a restart, as planned"
        started = notes.read(self._task, Started)
        if started is None:
            return Health.FAILED, "the folders are stopped"
        table = mounts.read(mounts.host_table()) if started.mounted else []
        if gone := [point for point in started.mounted if mounts.at(table, point) is None]:
            return Health.FAILED, f"{gone[0]} was unmounted"
        return Health.OK, "mounted" if started.mounted else "the originals are in use"
