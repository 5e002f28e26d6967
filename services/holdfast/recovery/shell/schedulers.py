"""Takes the I/O scheduler off attached nbd devices, while they stay in use.

An earlier version attached them with one, and a udev rule or tuned may set one at any time.
"""

import asyncio
import logging
from collections.abc import Callable, Collection

from holdfast.kinds.volume.attaching import scheduler
from holdfast.local import ticks

LOOK_EVERY = 2.0
RETRY_AFTER = 30.0
_DANGER = "with which a signal to a writing process disconnects it on Linux 6.6 to 6.13"
_log = logging.getLogger("holdfast.recovery")


async def keep_off(sockets: Callable[[], Collection[str]]) -> None:
    """Run until cancelled. `sockets` returns those of this node's volumes."""
    while True:
        names = await asyncio.to_thread(scheduler.scheduled_devices, sockets())
        removed = await asyncio.gather(*map(_remove, names))
        await asyncio.sleep(ticks.until(LOOK_EVERY) if all(removed) else RETRY_AFTER)


async def _remove(name: str) -> bool:
    if problem := await scheduler.remove_in_use(name):
        _log.error(
            "/dev/%s has an I/O scheduler, %s: write `none` to /sys/block/%s/queue/scheduler (%s)",
            *(name, _DANGER, name, problem),
        )
    else:
        _log.warning(
            "/dev/%s had an I/O scheduler, %s. It has none now; if a udev rule or tuned has set "
            "it, exclude nbd* there",
            *(name, _DANGER),
        )
    return not problem
