"""Grows a volume that is served here to the size in the configuration.

It compares the configuration, the data path and the record whenever the data path reports, so a
growth that was interrupted anywhere is continued by the next primary.
"""

import asyncio
import contextlib
import logging

from holdfast.config.volumes import size_in_bytes
from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import Resize
from holdfast.storage_replication.core import membership
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor
from holdfast.storage_replication.shell.reports import Cause, Reports, set_changed

ORDER_WITHIN = 22.0
"""Seconds: more than a data path takes to say that a member has not grown yet."""
CHANGE_WITHIN = 8.0
PAUSE = 2.0
"""Seconds after an attempt that failed."""
_log = logging.getLogger("holdfast.storage")


class Growth:
    """Of one volume on this node."""

    def __init__(
        self, copy: LocalCopy, record_store: RecordStore, supervisor: Supervisor, reports: Reports
    ) -> None:
        self._copy, self._record_store, self._supervisor, self._reports = (
            copy,
            record_store,
            supervisor,
            reports,
        )
        self._news = asyncio.Event()
        self._tried = asyncio.Condition()
        self._problem = ""
        self._ordered = 0
        """The size of an order that the data path may still be working on; 0: none."""
        self._cause: Cause | None = None

    @property
    def problem(self) -> str:
        """Why the volume does not have its size yet; empty: it has, or nothing has failed."""
        return self._problem if self._target() else ""

    def wake(self) -> None:
        """The configuration, the record or the data path has news."""
        self._news.set()

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            problem = ""
            try:
                await self._grow()
            except HoldfastError as error:
                problem = error.problem
                if problem != self._problem:
                    _log.warning("volume %s does not grow yet: %s", self._copy.volume, problem)
            self._problem = problem
            async with self._tried:
                self._tried.notify_all()
            if problem:
                await asyncio.sleep(PAUSE)

    async def settled(self, *, within: float) -> bool:
        """Whether the volume has its size, now or within that many seconds."""
        self.wake()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within), self._tried:
                await self._tried.wait_for(lambda: not self._target())
        return not self._target()

    def _target(self) -> int:
        """The size to order from the data path; 0: there is nothing to do here."""
        state, record = self._supervisor.state, self._record_store.record(self._copy.volume)
        if state is None or record is None or state.role != "primary":
            return 0
        if (record.primary, record.epoch) != (self._copy.node, state.epoch):
            return 0
        size = max(size_in_bytes(self._copy.config.size), state.size, record.size)
        # A growth that cannot finish is called off when `size` is lowered again.
        return size if size > record.size or self._ordered > size else 0

    async def _grow(self) -> None:
        """Raises HoldfastError."""
        size, state, client = self._target(), self._supervisor.state, self._supervisor.client
        volume, node = self._copy.volume, self._copy.node
        record = self._record_store.record(volume)
        if not size or state is None or client is None or record is None:
            return
        self._ordered = max(size, self._ordered)
        await client.order(lambda number: Resize(id=number, size=size), within=ORDER_WITHIN)
        self._ordered = 0
        if size == record.size:
            return
        if self._cause is None:
            self._cause = self._reports.asked(volume, "configuration", "resize_volume")
        await self._record_store.change(
            volume,
            lambda now: membership.resize(now, node, state.epoch, size),
            within=CHANGE_WITHIN,
            owes=lambda _, after: set_changed(after, node, "resized", node, self._cause),
        )
        self._cause = None
