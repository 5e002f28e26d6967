"""Follows the applied configuration while a service runs, and passes each new one to it."""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from holdfast import ids
from holdfast.applied import restarts
from holdfast.applied.cluster_file import InUse, keep, one_line, with_layout
from holdfast.applied.signed import unpack
from holdfast.applied.stored import Home
from holdfast.config.live import needing_restart, read_at_start
from holdfast.errors import HoldfastError
from holdfast.local import ticks
from holdfast.wire.configurations import Loaded

POLL_INTERVAL = 0.5
"""Seconds."""
_log = logging.getLogger("holdfast.config")


class ConfigFollower:
    """What the place keeps, held against what the service uses."""

    def __init__(
        self, home: Home, folder: Path, used: InUse, place: str, *, contained: bool = False
    ) -> None:
        """`folder` is the service's own: what it uses is kept there for its next start."""
        self._home, self._folder, self._used = home, folder, used
        self._place, self._service = place, folder.name
        self._started = read_at_start(used.cluster, place, self._service)
        self._loaded = Loaded(instance=ids.uuid7(), number=0, contained=contained)
        self._published: Loaded | None = None
        self._seen: tuple[int, ...] = ()
        self.problem = ""
        """Why it does not use what the place keeps."""
        self._considered = self._read = max(used.number, used.over)
        """The highest that was taken over, or found not to be usable here; and that was read."""
        self._lock = asyncio.Lock()
        self._polled = asyncio.Event()
        """Set with the end of the next look."""

    async def run(self, take: Callable[[InUse], None]) -> None:
        """Call `take` with each newer one that can be taken over.

        Returns when the service needs a restart and is asked for it.
        """
        state = self._home.state
        try:
            while True:
                if self._home.version() != self._seen:  # a thread costs far more than this look
                    await self.once(take)
                loaded = msgspec.structs.replace(self._loaded, number=self._considered)
                if loaded != self._published:
                    with contextlib.suppress(OSError):  # a full disk is reported by the decider
                        await asyncio.to_thread(restarts.publish, state, self._service, loaded)
                        self._published = loaded
                if loaded.pending and restarts.requested(state, loaded.instance):
                    _log.warning("restarting for %s", ", ".join(loaded.pending))
                    return
                await asyncio.sleep(ticks.until(POLL_INTERVAL))
        finally:
            restarts.withdraw(state, self._service)

    async def once(self, take: Callable[[InUse], None]) -> None:
        """Look now."""
        async with self._lock:
            newer = await asyncio.to_thread(self.poll)
            if newer is not None:
                self._deliver(newer, take)
            self._considered = self._read
            self._polled.set()
            self._polled = asyncio.Event()

    def _deliver(self, newer: InUse, take: Callable[[InUse], None]) -> None:
        """A defect there must not end a service on which groups rest that are well."""
        try:
            take(newer)
        except Exception as error:
            _log.exception("configuration %d is not fully loaded", newer.number)
            self.problem = (
                f"a defect kept configuration {newer.number} from being fully loaded ({error!r}): "
                "go back with `holdfast config rollback`, and report it"
            )
        else:
            _log.warning("configuration %d is in use", newer.number)

    async def until(self, number: int) -> None:
        """Wait until that configuration, or a later one, is in use or found not to be usable."""
        while self._considered < number:
            await self._polled.wait()

    def poll(self) -> InUse | None:
        """One that is newer than the one in use, if there is any that can be used."""
        seen = self._home.version()
        if seen == self._seen:
            return None
        self._seen = seen
        try:
            newer = self._newer()
        except HoldfastError as error:
            self.problem = one_line(error)
            _log.error("the cluster's configuration is not loaded: %s", error)
            return None
        self.problem = ""
        if newer is not None:
            self._used = newer
            keep(newer.text, self._folder)
            wanted = read_at_start(newer.cluster, self._place, self._service)
            self._started = wanted | self._started  # a new volume is read now
            pending = needing_restart(self._started, wanted)
            self._loaded = msgspec.structs.replace(self._loaded, pending=pending)
        return newer

    def _newer(self) -> InUse | None:
        kept = self._home.read()
        if kept is None or kept.configuration.number <= self._considered:
            return None
        configuration = kept.configuration
        self._read = configuration.number
        cluster = self._home.judged(configuration)
        applied = InUse(cluster, text=unpack(configuration.packed), number=configuration.number)
        return with_layout(applied, self._used)
