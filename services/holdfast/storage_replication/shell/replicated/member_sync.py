"""Keeps the member list of a primary's data path equal to that of the record.

The record is written first, and its writer may die or be cut off before the data path is updated.
"""

import asyncio
import logging

from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import Member, SetMembers, State
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.client import DataPathFailed
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor
from holdfast.volumes import VolumeRecord

ORDER_WITHIN = 8.0
PAUSE = 0.5
"""Seconds between two orders: one who leaves may wait for the record."""
_log = logging.getLogger("holdfast.storage")


class MemberSync:
    """Of one volume on this node."""

    def __init__(self, copy: LocalCopy, record_store: RecordStore, supervisor: Supervisor) -> None:
        self._copy, self._record_store, self._supervisor = copy, record_store, supervisor
        self._news = asyncio.Event()
        self._changed = asyncio.Condition()
        self._problem = ""
        self._sent: tuple[int, dict[str, Member]] | None = None
        """Which data path knows whom: one from before there were instances shows none."""

    def wake(self) -> None:
        """The record, or the data path, says something new."""
        self._news.set()

    async def run(self) -> None:
        """Tell it until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            if self._apart():
                await self._send()
                await asyncio.sleep(PAUSE)
            async with self._changed:
                self._changed.notify_all()

    async def settled(self, *, within: float) -> None:
        """Return once its data path knows whom the record names. Raises DataPathFailed."""
        self.wake()
        try:
            async with asyncio.timeout(within), self._changed:
                await self._changed.wait_for(lambda: not self._apart())
        except TimeoutError as error:
            raise DataPathFailed(
                f"its data path does not know its members yet: {self._problem or 'no answer'}",
                place=f"volume {self._copy.volume}",
                cure="the service keeps trying; repeat this command in a moment",
            ) from error

    def _apart(self) -> bool:
        record, state = self._record_store.record(self._copy.volume), self._supervisor.state
        if record is None or state is None or not apart(self._copy, record, state):
            return False
        members = self._copy.others(record)
        return (state.pid, members) != self._sent or members.keys() != state.members.keys()

    async def _send(self) -> None:
        record, client = self._record_store.record(self._copy.volume), self._supervisor.client
        if record is None or client is None:
            return
        members = self._copy.others(record)
        try:
            await client.order(lambda n: SetMembers(id=n, members=members), within=ORDER_WITHIN)
            self._problem, self._sent = "", (client.pid, members)
        except HoldfastError as error:
            if error.problem != self._problem:
                _log.warning("volume %s: its members: %s", self._copy.volume, error.problem)
            self._problem = error.problem


def apart(copy: LocalCopy, record: VolumeRecord, state: State) -> bool:
    """Whether a primary knows other members, or other copies, than the record of its epoch."""
    if not state.leads or (record.primary, record.epoch) != (copy.node, state.epoch):
        return False
    hosts = {name: host for name, (host, _) in copy.hosts.items()}
    if any(one.host and hosts.get(n, one.host) != one.host for n, one in state.members.items()):
        return True  # the member's place has a new address
    named = {name: one.instance for name, one in record.members.items() if name != copy.node}
    return named != {name: one.instance for name, one in state.members.items()}
