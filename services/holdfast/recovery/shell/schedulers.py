"""Sets up the queues of attached nbd devices, while they stay in use.

A udev rule or tuned may set a scheduler at any time.
"""

import asyncio
import logging
from collections.abc import Callable, Collection

from holdfast.kinds.volume.attaching import scheduler
from holdfast.local import ticks

LOOK_EVERY = 2.0
RETRY_AFTER = 30.0
_DANGER = "a queue with which a signal to a writing process can disconnect it or stall this host"
_log = logging.getLogger("holdfast.recovery")


async def keep_off(sockets: Callable[[], Collection[str]]) -> None:
    """Run until cancelled. `sockets` returns those of this node's volumes."""
    while True:
        names = await asyncio.to_thread(scheduler.exposed_devices, sockets())
        removed = await asyncio.gather(*map(_remove, names))
        await asyncio.sleep(ticks.until(LOOK_EVERY) if all(removed) else RETRY_AFTER)


async def _remove(name: str) -> bool:
    if problem := await scheduler.set_up_in_use(name):
        _log.error(
            "/dev/%s has %s, and that cannot be corrected (%s): see `holdfast manual volumes`",
            *(name, _DANGER, problem),
        )
    else:
        _log.warning(
            "/dev/%s had %s. That is corrected; if a udev rule or tuned has set an I/O scheduler, "
            "exclude nbd* there",
            *(name, _DANGER),
        )
    return not problem
