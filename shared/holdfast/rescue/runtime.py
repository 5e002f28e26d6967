"""Running a service on a place that has left its cluster: without bus, keys and event log."""

import asyncio
import contextlib
import logging
import signal
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from holdfast.applied.cluster_file import KEPT, recall
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.local import ticks
from holdfast.local.arguments import Settings
from holdfast.local.boot import boot_id
from holdfast.local.heartbeat import Heartbeat
from holdfast.local.state_folder import ALIVE
from holdfast.local.stopping import end, unless_stopping
from holdfast.rescue import files
from holdfast.rescue.mark import MARK, SUPERSEDED, Mark
from holdfast.rescue.notices import SIGNER, Notice
from holdfast.timing import PROFILES

POLL = 1.0

_log = logging.getLogger("holdfast.rescue")


@dataclass(frozen=True, kw_only=True)
class Standalone:
    """What such a service is given in place of a `Runtime`."""

    cluster: ClusterFile
    mark: Mark
    place: str
    boot: str
    state: Path
    """The service's own folder."""
    secrets: Path
    stopping: asyncio.Event = field(default_factory=asyncio.Event)


Main = Callable[[Standalone], Coroutine[Any, Any, None]]


def mark_of(settings: Settings) -> Mark | None:
    """None: the service works with its cluster. Raises HoldfastError.

    Another host's rescue concerns only the decider. Without votes, the leases end by themselves.
    """
    mark = files.load(settings.state / MARK, Mark)
    if mark is None and settings.service == SIGNER:
        notice = files.load(settings.state / SUPERSEDED, Notice)
        return Mark(id=notice.at, notices=[notice]) if notice else None
    return mark


def last_file(state: Path, config: Path) -> Path:
    """The cluster file that the place used last. No key is needed to trust it."""
    kept = (state / service for service in ("recovery", SIGNER))
    return next((folder / KEPT for folder in kept if recall(folder)), config)


async def until_changed(settings: Settings, mark: Mark | None) -> None:
    """Return when the service must start anew, for another mark."""
    while True:
        await asyncio.sleep(ticks.until(POLL))
        with contextlib.suppress(HoldfastError):  # a disk that fails is no rescue
            if await asyncio.to_thread(mark_of, settings) != mark:
                return


def log_event(draft: Draft) -> None:
    """There is no event log, and a full spool must not keep a group from starting."""
    _log.info("%s: %r", draft.entity, draft.data)


async def _keep_alive_file(rt: Standalone) -> None:
    """The monitor and Compose go by it. A place that runs nothing any more is not healthy."""
    while rt.mark.running():
        with contextlib.suppress(OSError):
            (rt.state / ALIVE).touch()
        await asyncio.sleep(ticks.until(POLL))


async def serve(settings: Settings, mark: Mark, main: Main) -> int:
    """Until `main` returns or the mark changes. Raises HoldfastError."""
    rt = Standalone(
        cluster=load(last_file(settings.state, settings.config)),
        mark=mark,
        place=settings.place,
        boot=boot_id(),
        state=settings.state / settings.service,
        secrets=settings.secrets,
    )
    Heartbeat(PROFILES[rt.cluster.cluster.profile].frozen_after).start()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, rt.stopping.set)
    _log.warning("this place has left its cluster for a rescue: see `holdfast status` here")
    changed, watch = asyncio.Event(), asyncio.create_task(until_changed(settings, mark))
    watch.add_done_callback(lambda _: changed.set())
    alive = asyncio.create_task(_keep_alive_file(rt))
    await unless_stopping(changed, main(rt), "main")
    await end(alive, watch)
    return 0
