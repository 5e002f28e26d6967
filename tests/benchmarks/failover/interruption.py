"""An interruption ends the work, but not the cleaning up."""

import asyncio
import signal
from collections.abc import Awaitable

INTERRUPTED = 130


async def interruptible[T](work: Awaitable[T]) -> T:
    """The first SIGINT or SIGTERM cancels `work`; an impatient second one does nothing."""
    task = asyncio.ensure_future(work)

    def cancel() -> None:
        if not task.cancelling():
            task.cancel()

    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, cancel)
    return await task
