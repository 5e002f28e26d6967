"""Takes and gives up the role of a volume's primary.

The record is always written first: the data path gets no order that the record does not support. A
promotion first checks which members are reachable, so that nothing waits for a dead one.
"""

import asyncio
import logging
from collections.abc import Callable

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.storage_replication.control import Arrival, Demote, Promote, State
from holdfast.storage_replication.core import generations, restores, transitions
from holdfast.storage_replication.core.transitions import (
    ChangeRefused,
    Promoted,
    distrust_if_restored,
)
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.client import Client, DataPathFailed
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor, kill
from holdfast.storage_replication.shell.reports import Cause, Reports, set_changed
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord

CONNECT_WITHIN = 0.5
"""Seconds."""
SILENT_WITHIN = 0.02
"""The same for a former primary that has fallen silent, since the outage lasts meanwhile."""
CHANGE_WITHIN = 8.0
"""Seconds: a change of JetStream's leader may take that long."""
PROMOTE_WITHIN = 20.0
DEMOTE_WITHIN = 6.0
INTERRUPT_WITHIN = 0.2
"""Seconds for the last flush of a primary without clients whose group starts."""
DISTANT_WITHIN = 0.4
COMPLETE_WITHIN = 3.0
READY_WITHIN = 3.0
RESTORE_SOCKET = "restore.sock"
_log = logging.getLogger("holdfast.storage")


async def reachable(copy: LocalCopy, names: list[str], silent: str = "") -> set[str]:
    """Those of these members whose data path takes connections."""
    answers = await asyncio.gather(*(_reachable(copy, name, silent) for name in names))
    return {name for name, answers_us in zip(names, answers, strict=True) if answers_us}


async def _reachable(copy: LocalCopy, name: str, silent: str) -> bool:
    if name not in copy.hosts:
        return False
    try:
        async with asyncio.timeout(SILENT_WITHIN if name == silent else CONNECT_WITHIN):
            _, writer = await asyncio.open_connection(*copy.hosts[name])
    except OSError, TimeoutError:
        return False
    writer.close()
    return True


class Role:
    """Of the copy on this node. `valid_until`: the end of the node's lease, as it is known now.
    `void` is called before the record of a new role is written."""

    def __init__(
        self,
        copy: LocalCopy,
        record_store: RecordStore,
        supervisor: Supervisor,
        reports: Reports,
        valid_until: Callable[[], float],
        void: Callable[[], None],
    ) -> None:
        self._copy, self._volume = copy, copy.volume
        self._record_store, self._supervisor, self._reports = record_store, supervisor, reports
        self._valid_until, self._void = valid_until, void

    async def take(
        self,
        epoch: int,
        cause: Cause | None,
        *,
        serve: bool = True,
        restore: str = "",
        arrival: Arrival | None = None,
    ) -> None:
        """Become the primary; without `serve`, only to resync the other copies, or for the restore
        of that id. Keeps the clients of `arrival`. Raises HoldfastError: it is none then."""
        state = await self.healthy()
        seen = self._record_store.record(self._volume)
        # A role without clients may not be reported yet. The record refuses its later requests
        # only if the epoch rises.
        same_epoch = seen is not None and seen.epoch == epoch
        if state.resync_only or (same_epoch and state.role == "replica"):
            await self.leave(INTERRUPT_WITHIN)
            state = await self.healthy()
        self._void()
        record, kept_from = await self._recorded(
            epoch, state, cause, restore, idle=not (serve or restore)
        )
        await self.connected().order(
            lambda number: Promote(
                id=number,
                epoch=epoch,
                counted=not record.loss,
                kept_from=kept_from,
                members=self._copy.others(record),
                accept_loss=bool(record.loss or restore),
                valid_until=self._valid_until(),
                bounds=self._copy.bounds(),
                serve=serve,
                private_socket=str(self._copy.folder / RESTORE_SOCKET) if restore else "",
                arrival=arrival,
            ),
            within=PROMOTE_WITHIN,
        )

    def connected(self) -> Client:
        """The connection to the data path. Raises DataPathFailed."""
        if self._supervisor.client is None:
            raise DataPathFailed(
                self._supervisor.problem, place=f"volume {self._volume}", cure="see its log"
            )
        return self._supervisor.client

    async def _recorded(
        self, epoch: int, state: State, cause: Cause | None, restore: str, *, idle: bool
    ) -> tuple[VolumeRecord, int]:
        """The record that names this node, and `Promotion.kept_from`. `idle`: without clients."""
        copy = self._copy
        seen = self._record_store.record(self._volume)
        others = [
            name
            for name in (seen.in_sync if seen else [])
            if name not in (copy.node, *copy.distant)
        ]
        present = await reachable(copy, others, state.primary if state.primary_silent else "")
        found: list[tuple[VolumeRecord, Promoted]] = []
        now = clock.read()
        led = (state.epoch, state.primary) == (epoch, copy.node)

        def transition(record: VolumeRecord) -> VolumeRecord:
            latest = self._supervisor.state or state  # the record may have its newest generation
            if restore:
                record = restores.choose_copy(record, copy.node, epoch, restore)
            else:
                transitions.require_restored(record, copy.node)  # the better cure of the two
            if idle:
                transitions.require_released(record, epoch)
            if state.resyncing and copy.node not in record.in_sync:
                raise ChangeRefused(
                    "its resync is not complete: its data is inconsistent",
                    place=f"volume {self._volume}",
                    cure=f"let it end; else `holdfast volume fallback {self._volume}` goes back to "
                    "the last consistent state, if no other copy has a newer one",
                )
            if led and not state.intact:
                transitions.go_on(record, copy.node)
            asynchronous = copy.config.mode == "async"
            trusted = record if restore else generations.distrust_stale(record, latest)
            own = transitions.promote(
                distrust_if_restored(trusted, copy.node, state.epoch),
                copy.node,
                epoch,
                present,
                "" if idle else copy.max_lag(),
                asynchronous=asynchronous,
                intact=state.intact,
                now=now,
                restore=restore,
            )
            own = own._replace(
                record=transitions.without_distant(own.record, copy.distant, now.time)
            )
            _require_known(copy, own.record)
            found.append((record, own))
            return generations.accept(replace(own.record, released=idle), latest)

        def owes(before: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            if before.epoch >= epoch:
                return []
            return set_changed(after, copy.node, "promoted", copy.node, cause)

        record = await self._record_store.change(
            self._volume, transition, within=CHANGE_WITHIN, owes=owes
        )
        # Of several attempts the last one on an earlier epoch was written, with an answer or
        # without: had it not been, the next would have met an earlier epoch, too.
        _, own = next((one for one in reversed(found) if one[0].epoch < epoch), found[-1])
        return record, epoch if led else own.kept_from

    async def healthy(self) -> State:
        """The data path, ready to be told. Raises DataPathFailed."""
        supervisor = self._supervisor
        try:
            async with asyncio.timeout(READY_WITHIN):
                await supervisor.ready.wait()
        except TimeoutError:
            pass
        state = supervisor.state
        problem = supervisor.problem if state is None else broken(state)
        if state is None or problem:
            raise DataPathFailed(
                problem or "its data path has not reported its state yet",
                place=f"volume {self._volume} on {self._copy.node}",
                cure=f"see {self._copy.folder}",
            )
        return state

    async def leave(
        self, deadline: float = DEMOTE_WITHIN - 1.0, distant: float = DISTANT_WITHIN
    ) -> list[str]:
        """On return nothing is served here; the async members that have everything. Raises
        DataPathFailed if that is not sure. `deadline`: seconds for the last flush; `distant`: those
        of them that members at another site get."""
        client = self._supervisor.client
        if client is None:
            await self._end_unheard()
            return []
        try:
            done = await client.order(
                lambda number: Demote(id=number, deadline=deadline, distant=distant),
                within=max(DEMOTE_WITHIN, deadline + 1.0),
            )
            if done.warning:
                _log.warning("volume %s: %s", self._volume, done.warning)
            return done.complete
        except DataPathFailed as error:
            _log.error(
                "volume %s is not given up (%s): its data path is killed", self._volume, error
            )
            if not await kill(client.pid):
                raise
            return []

    async def _end_unheard(self) -> None:
        """One that runs may be the primary, whoever hears it; the next starts as a replica."""
        try:
            await self._supervisor.end_unheard()
        except OSError as error:
            raise DataPathFailed(
                str(error) or "its control socket does not answer",
                place=f"volume {self._volume}",
                cure=f"end the process; its log is in {self._copy.folder}",
            ) from error

    async def complete(self, epoch: int, members: list[str], cause: Cause | None) -> None:
        """Nothing is written any more, so async members that have everything are in sync: whoever
        is promoted next loses nothing. If it cannot be recorded, only an operator promotes them.
        Without a `cause`, each member's signal is the cause."""
        if not members:
            return
        node = self._copy.node
        causes: dict[str, Cause | None] = dict.fromkeys(members, cause)
        for member in members if cause is None else ():
            # The signal ends at once: a node that is no longer the primary forgets those of others.
            causes[member] = self._reports.lacks_writes(self._volume, epoch, member)
            self._reports.member(self._volume, epoch, member, "")

        def owes(_: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            return [
                draft
                for member in members
                for draft in set_changed(after, node, "taken_in", member, causes[member])
            ]

        try:
            await self._record_store.change(
                self._volume,
                lambda now: transitions.complete(now, node, epoch, members),
                within=COMPLETE_WITHIN,
                owes=owes,
            )
        except HoldfastError as error:
            _log.warning("volume %s: %s has all, unrecorded: %s", self._volume, members, error)


def _require_known(copy: LocalCopy, record: VolumeRecord) -> None:
    """Raises ChangeRefused if this node's cluster file does not name a member that counts: it would
    be waited for and never reached, and the others know a newer file."""
    unknown = [name for name in record.members if record.counts(name) and name not in copy.hosts]
    if unknown:
        raise ChangeRefused(
            f"the cluster file of {copy.node} names no member {', '.join(unknown)}, and the "
            "record counts on it",
            place=f"volume {copy.volume}",
            cure=f"give {copy.node} the cluster file of the others and restart "
            "storage_replication there",
        )


def broken(state: State) -> str:
    """What is wrong with a copy's disk; empty: nothing."""
    return f"its disk failed (errno {state.failed})" if state.failed else ""
