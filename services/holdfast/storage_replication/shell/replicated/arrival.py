"""Opens the waiting export for a guest that arrives by live migration, and closes it again.

The data path keeps the export and reports it, so the export outlasts a restart of this service.
"""

import asyncio
import logging

from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import Arrival, Discard, Receive, State
from holdfast.storage_replication.core import arrivals
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.lease import VolumeLease
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.role import Role
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor

ORDER_WITHIN = 5.0
LEASE_WITHIN = 3.0
"""Seconds for which a service that has just started waits to hear of the node's lease."""
_log = logging.getLogger("holdfast.storage")


class Arrivals:
    """Of one volume on this node."""

    def __init__(
        self,
        copy: LocalCopy,
        record_store: RecordStore,
        supervisor: Supervisor,
        role: Role,
        lease: VolumeLease,
    ) -> None:
        self._copy, self._record_store, self._supervisor = copy, record_store, supervisor
        self._role, self._lease = role, lease
        self._news = asyncio.Event()
        self._waiting = ""
        self.lost = ""
        """The move whose export was seen waiting, and is gone unasked; empty: none."""

    async def of(self, move: str) -> Arrival:
        """That move under the node's present lease. Raises ChangeRefused without a lease."""
        if not await self._lease.lasts(within=LEASE_WITHIN):
            raise ChangeRefused(
                f"{self._copy.node} holds no lease",
                place=f"volume {self._copy.volume}",
                cure="move the group when `holdfast status` shows that node as healthy",
            )
        return Arrival(move=move, since=self._lease.since)

    async def receive(self, move: str, epoch: int) -> None:
        """Open the export, while the source serves at `epoch`. Raises HoldfastError."""
        arrival, state = await self.of(move), await self._role.healthy()
        record = self._record_store.record(self._copy.volume)
        asynchronous = self._copy.config.mode == "async"
        arrivals.require_fit(record, state, epoch, asynchronous=asynchronous)
        await self._role.connected().order(
            lambda number: Receive(id=number, arrival=arrival, epoch=epoch), within=ORDER_WITHIN
        )

    async def discard(self, only: Arrival | None = None) -> None:
        """Close that export, or any, of the connected data path. Raises DataPathFailed."""
        if (client := self._supervisor.client) is not None:
            await client.order(lambda number: Discard(id=number, only=only), within=ORDER_WITHIN)
        if only is None:
            self._waiting = self.lost = ""

    def reported(self, state: State) -> bool:
        """Take the data path's report; whether it shows that the export is lost."""
        self._news.set()
        waited, self._waiting = self._waiting, state.waiting.move if state.waiting else ""
        if state.waiting or state.role == "primary":
            self.lost = ""
            return False
        self.lost = waited or self.lost
        return bool(waited)

    async def run(self) -> None:
        """Close an export that no promotion may keep any more, until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            state = self._supervisor.state
            if state is None or (arrival := state.waiting) is None:
                continue
            record = self._record_store.record(self._copy.volume)
            if record is None or not arrivals.outdated(record, state):
                # A renewal may only be late, as after a stall of this service.
                lasts = await self._lease.lasts(within=LEASE_WITHIN)
                if not self._lease.since or (lasts and self._lease.since == arrival.since):
                    continue
            _log.warning("volume %s: its waiting export is closed", self._copy.volume)
            try:
                await self.discard(arrival)
            except HoldfastError as error:
                _log.warning("volume %s: %s", self._copy.volume, error.problem)
