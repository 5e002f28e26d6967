"""Tells a slow disk from one that hangs: a slow one completes writes.

Reads do not count, because they also complete on a file system that is frozen.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator

from holdfast import clock
from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.local import block_device, mounts
from holdfast.local.stopping import end
from holdfast.structs import replace

SAMPLE_EVERY = 0.5
LONGEST = 900.0
"""Seconds after which one operation has failed, however many writes complete."""


class Progress:
    """Of the disk under one mount, in monotonic seconds. An export or a share never shows any."""

    def __init__(self) -> None:
        self.wrote_at = -math.inf
        """When a write was last seen to complete."""
        self.unmounting = False
        """An unmount has taken the file system out of the table, and still writes it out."""
        self.wrote_out_at = -math.inf
        """When a write was last seen to complete during that."""

    async def sample(self, task: Task) -> None:
        """Keep the attributes up to date. An operation that ends soon costs no sample."""
        until, count = clock.monotonic() + LONGEST, math.inf
        await asyncio.sleep(SAMPLE_EVERY)
        with contextlib.suppress(OSError, Problem):
            point = await asyncio.to_thread(mounts.resolve, task.mountpoint)
            task = replace(task, mountpoint=point)
            while (now := clock.monotonic()) < until and (note := notes.read(task)):
                there = mounts.at(mounts.read(mounts.host_table()), point)
                disk = note.disk or (there.device if there else "")
                before, count = count, block_device.completed_writes(disk)
                self.unmounting = there is None and notes.unmounting(note)
                if count > before:
                    self.wrote_at = now
                    if self.unmounting:
                        self.wrote_out_at = now
                await asyncio.sleep(SAMPLE_EVERY)


@contextlib.asynccontextmanager
async def observed(task: Task) -> AsyncIterator[Progress]:
    """The progress of a file system's disk during one operation."""
    progress = Progress()
    sampling = asyncio.create_task(progress.sample(task), name=f"progress of {task.mountpoint}")
    try:
        yield progress
    finally:
        await end(sampling)
