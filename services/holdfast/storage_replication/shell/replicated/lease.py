"""Decides whether the node's current lease is passed on to the data path of an active volume.

A lease says that the node lives, not that the volume is still its own: during a gap in the lease
another node may have become the primary, and unreachable members cannot report that. After a gap, a
compare-and-set of the record must confirm that this node is the primary at that epoch. A volume
that is seen to be another node's never gets the lease.
"""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.core import transitions
from holdfast.storage_replication.shell.epoch_store import EpochStore, StoredEpoch
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.structs import replace
from holdfast.wire.volumes import NodeLease

CONFIRM_WITHIN = 5.0
"""Seconds. The next renewal has it tried again."""


class VolumeLease:
    """Of one volume on this node. `lock` keeps orders and this apart; `renewed` is called when what
    is active may be told of the lease's end."""

    def __init__(
        self,
        volume: str,
        record_store: RecordStore,
        epoch_store: EpochStore,
        lock: asyncio.Lock,
        renewed: Callable[[], None],
    ) -> None:
        self._volume, self._record_store, self._epoch_store = volume, record_store, epoch_store
        self._lock, self._renewed = lock, renewed
        self._doubtful = asyncio.Event()
        self._heard = asyncio.Event()
        self.problem = ""
        """Why what is active here is told of no lease; empty: it is."""
        self.valid_until = 0.0
        """An end that was known is not taken back."""
        self.since = 0.0
        """The lease has lasted since then, without a gap."""

    def renew(self, lease: NodeLease) -> None:
        """What recovery says again and again."""
        if lease.since < self.since:
            return  # late: of a lease that is over
        self.valid_until = max(self.valid_until, lease.valid_until)
        self.since = lease.since
        self._heard.set()
        known = self._epoch_store.of(self._volume)
        if known.active and not self.holds(known):
            self._doubtful.set()
            return
        self.problem = ""
        if known.active:
            self._renewed()

    async def lasts(self, *, within: float) -> bool:
        """Whether the node has a lease, now or within that many seconds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within):
                while clock.monotonic() >= self.valid_until:
                    self._heard.clear()
                    await self._heard.wait()
        return clock.monotonic() < self.valid_until

    def holds(self, known: StoredEpoch) -> bool:
        """Whether it is active and known to be ours under the lease of now, and nothing newer was
        seen."""
        if not known.active or known.since != self.since:
            return False
        seen = self._record_store.record(self._volume)
        return seen is None or (seen.primary, seen.epoch) == (known.mark.node, known.mark.epoch)

    async def run(self) -> None:
        """Ask the record when it is needed, until cancelled."""
        while True:
            await self._doubtful.wait()
            self._doubtful.clear()
            async with self._lock:
                try:
                    await self.confirm()
                    self.problem = ""
                except HoldfastError as error:
                    self.problem = f"not served after a gap in the lease: {error.problem}"

    async def confirm(self) -> None:
        """What is active goes on under this lease. Raises HoldfastError: it is another's, or nobody
        can tell."""
        known, since = self._epoch_store.of(self._volume), self.since
        if not known.active or self.holds(known):
            return
        still = partial(transitions.still, node=known.mark.node, epoch=known.mark.epoch)
        await self._record_store.change(self._volume, still, within=CONFIRM_WITHIN)
        self._epoch_store.store(self._volume, replace(known, since=since))
        if self.holds(self._epoch_store.of(self._volume)):
            self._renewed()
