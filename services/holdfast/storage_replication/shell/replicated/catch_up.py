"""Resyncs the copies of a volume that is not in use, as when its group is stopped or failing.

The record's primary leads again at the record's epoch, without clients, for as long as a reachable
member lacks something. It does not lead at other times: a member that only reboots would be taken
out of the in-sync set. If that primary has released the volume and is gone, another copy that is in
sync leads in its place, at the next epoch.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import partial

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import State
from holdfast.storage_replication.core.generations import is_stale
from holdfast.storage_replication.core.transitions import holding, release
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.role import Role, reachable
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor
from holdfast.storage_replication.shell.reports import Reports
from holdfast.timing import Clocks, backoff
from holdfast.volumes import VolumeRecord

LOOK_EVERY, LOOK_AT_LEAST_EVERY = 1.0, 8.0
"""Seconds. The pause grows while the members that are behind are unreachable."""
PAUSES = (5.0, 10.0, 30.0, 60.0)
"""Seconds before an attempt: the first lets a move of the group finish, and the others follow
attempts that left a member behind."""
RELEASE_WITHIN = 0.5
"""Seconds for which an order may have to wait."""
_log = logging.getLogger("holdfast.storage")


def behind(record: VolumeRecord, state: State, now: Clocks) -> list[str]:
    """Return the members that this copy could bring up to date."""
    deputy = record.released and state.member in record.in_sync and state.intact
    if not (record.primary == state.member or deputy) or state.failed or is_stale(record, state):
        return []
    if record.restoring is not None:
        return []
    if record.accepted is not None and holding(record, record.accepted.node, now):
        return []  # an operator has chosen that copy as it is
    others = {
        name: one
        for name, one in record.members.items()
        if name != state.member and one.instance and name not in record.went_back
    }
    if state.resync_only:
        return [name for name in others if name not in state.streaming]
    return [name for name, one in others.items() if one.stale or name not in record.in_sync]


class CatchUp:
    """Of one volume on this node. Roles change under `lock`; `in_use`: by the volume's group."""

    def __init__(
        self,
        copy: LocalCopy,
        record_store: RecordStore,
        supervisor: Supervisor,
        role: Role,
        reports: Reports,
        lock: asyncio.Lock,
        in_use: Callable[[], bool],
    ) -> None:
        self._copy, self._record_store, self._supervisor = copy, record_store, supervisor
        self._role, self._reports, self._lock, self._in_use = role, reports, lock, in_use
        self._news = asyncio.Event()
        self._attempts = self._unanswered = 0
        self._since = clock.monotonic()
        """When the volume was last in use, or the last attempt ended."""

    def wake(self) -> None:
        """The data path has reported."""
        self._news.set()

    def postpone(self) -> None:
        """The volume's group has just used it."""
        self._attempts, self._unanswered, self._since = 0, 0, clock.monotonic()

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            record, state = self._record_store.record(self._copy.volume), self._supervisor.state
            if record is None or state is None or self._in_use():
                continue
            names = behind(record, state, clock.read())
            if names or self._due():
                await self._release(record, state)
            if not names and not state.resync_only:
                self._attempts = self._unanswered = 0
                continue
            try:
                if state.resync_only:
                    await self._end_if_done(state, names)
                else:
                    await self._begin_if_due(record, state, names)
            except HoldfastError as error:
                _log.warning("volume %s does not catch up yet: %s", record.volume, error.problem)
            await asyncio.sleep(backoff(LOOK_EVERY, LOOK_AT_LEAST_EVERY, self._unanswered))

    def _due(self) -> bool:
        pause = PAUSES[min(self._attempts, len(PAUSES) - 1)]
        return not self._in_use() and clock.monotonic() >= self._since + pause

    async def _release(self, record: VolumeRecord, state: State) -> None:
        """Record that this node serves no clients, if a third copy could make use of that."""
        if record.released or record.primary != state.member or len(record.members) < 3:
            return
        change = partial(release, node=state.member, epoch=record.epoch)
        async with self._lock:
            if not self._in_use() and state.role == "replica":
                with contextlib.suppress(HoldfastError):  # tried again with the next state
                    await self._record_store.change(record.volume, change, within=RELEASE_WITHIN)

    async def _begin_if_due(self, record: VolumeRecord, state: State, names: list[str]) -> None:
        if not self._due():
            return
        last = [
            name
            for name in record.trusted_by(state.member)
            if name == record.primary != state.member
        ]
        found = await reachable(self._copy, [*names, *last])
        if not found or found.intersection(last):
            self._unanswered += 1
            return
        self._unanswered = 0
        async with self._lock:
            if self._due():
                self._attempts, self._since = self._attempts + 1, clock.monotonic()
                await self._lead(record, min(found))

    async def _lead(self, record: VolumeRecord, member: str) -> None:
        epoch, cause = record.epoch, None
        if record.primary != self._copy.node:
            epoch += 1
            cause = self._reports.member(
                record.volume, epoch, member, "it does not have all writes"
            )
        await self._role.take(epoch, cause, serve=False)

    async def _end_if_done(self, state: State, names: list[str]) -> None:
        connected = any(one.connected for name, one in state.members.items() if name in names)
        if connected or await reachable(self._copy, names):
            return
        async with self._lock:
            if not self._in_use():
                self._since = clock.monotonic()
                await self._role.complete(state.epoch, await self._role.leave(), None)
