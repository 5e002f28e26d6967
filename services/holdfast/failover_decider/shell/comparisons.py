"""The leader compares each active group's nodes now and then. No decision depends on it."""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import Callable

from msgspec import UNSET

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.diagnosis import Cause
from holdfast.failover_decider.core import differences
from holdfast.failover_decider.core.differences import Standby
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.ownership import Phase
from holdfast.wire import Acknowledged
from holdfast.wire.comparisons import Compared, Describe, Described

COMPARE_EVERY = 600.0
POLL_INTERVAL, AGAIN_AFTER = 5.0, 30.0
DESCRIBE_WITHIN, TELL_WITHIN = 15.0, 3.0
"""Seconds; `holdfast try` waits for both."""
REPLICAS_WITHIN = 40.0
SLOWNESS = frozenset(cause.value for cause in Cause if cause.slowness_only)


class Comparisons:
    """`state` gives the core's newest state."""

    def __init__(self, bus: Bus, state: Callable[[], State]) -> None:
        self._bus, self._state = bus, state
        self._last: dict[str, tuple[float, str | None]] = {}
        """By group, when it was compared, and its owner then."""
        self._read: dict[str, list[str]] = {}
        self._with_older = set[str]()
        """The groups whose owner waits to hear which of its files the standbys have too."""
        self._turns = defaultdict[str, asyncio.Lock](asyncio.Lock)

    async def run(self) -> None:
        """Compare the groups that are due, one at a time, for ever."""
        while True:
            await asyncio.sleep(ticks.until(POLL_INTERVAL))
            for group in list(self._state().groups):
                if self._is_due(group):
                    await self.compare(group)
            while self._with_older:
                await self._compare_older(self._with_older.pop())

    async def afresh(self, group: str) -> dict[str, Standby]:
        """Return how each node differs now, as far as that is known in time for `holdfast try`."""
        try:
            async with asyncio.timeout(DESCRIBE_WITHIN + TELL_WITHIN):
                return await self.compare(group)
        except TimeoutError:
            return dict.fromkeys(self._boots(group), Standby(None))

    async def compare(self, group: str, *, everything: bool = False) -> dict[str, Standby]:
        """Read the settings, and tell each node its result. `everything`: accept what differs."""
        if len(self._boots(group)) < 2:
            return {}
        async with self._turns[group]:
            owner, boots = self._owner(group), self._boots(group)
            self._last[group] = clock.monotonic(), owner
            nodes = await self._describe_all(group, boots)
            if (read := differences.read(nodes)) != self._read.get(group, []):
                self._read[group] = read
                nodes = await self._describe_all(group, boots)
            if owner in nodes and nodes[owner].has_older:
                self._with_older.add(group)
            accepted = differences.accepted(nodes, everything=everything)
            found = {
                node: differences.with_files(nodes, owner or min(nodes), node, accepted)
                for node in nodes
            }
            results = {
                node: Compared(group=group, boot=boots[node], accepted=accepted, differs=differs)
                for node, (differs, *_) in found.items()
            }
            await asyncio.gather(*(self._tell(*one) for one in results.items()))
            self._last[group] = clock.monotonic(), owner  # a slow node gets its whole pause, too
            return dict.fromkeys(boots, Standby(None)) | found

    async def _compare_older(self, group: str) -> None:
        """Tell the owner which of its users' files are data, because a standby lacks them."""
        owner, boots = self._owner(group), self._boots(group)
        if owner is None or (boot := boots.pop(owner, None)) is None:
            return
        offered = await self._ask(owner, Describe(group=group, boot=boot, older=True))
        if offered is None or (question := offered.replicas) is None:
            return
        asked = (
            self._ask(node, Describe(group=group, boot=its, replicas=question), REPLICAS_WITHIN)
            for node, its in boots.items()
        )
        answers = [one.equal for one in await asyncio.gather(*asked) if one]
        if known := [equal for equal in answers if equal is not None]:
            unequal = [part for part in question.digests if any(part not in one for one in known)]
            result = Compared(group=group, boot=boot, accepted=[], differs=None, unequal=unequal)
            await self._tell(owner, result)

    def _is_due(self, group: str) -> bool:
        """Return whether to compare the group now. A resource that is starved goes first."""
        if not self._state().leading or (owner := self._owner(group)) is None:
            return False
        at, earlier_owner = self._last.get(group, (-math.inf, None))
        reports = [self._state().nodes[node].report(group) for node in self._boots(group)]
        if SLOWNESS & {report.withheld.cause for report in reports if report and report.withheld}:
            return False
        waits = any(one is not None and one.differs is None for one in reports)
        pause = AGAIN_AFTER if waits else COMPARE_EVERY
        return owner != earlier_owner or clock.monotonic() >= at + pause

    def _owner(self, group: str) -> str | None:
        view = self._state().groups.get(group)
        return view.record.owner if view and view.record.phase == Phase.ACTIVE else None

    def _boots(self, group: str) -> dict[str, str]:
        """By node, the boot of each one that can be compared."""
        state, now = self._state(), clock.monotonic()
        return {
            node: view.boot
            for node, view in state.nodes.items()
            if (report := view.report(group)) and report.differs is not UNSET
            if view.boot is not None and alive(state, view, now)
        }

    async def _describe_all(self, group: str, boots: dict[str, str]) -> dict[str, Described]:
        replies = await asyncio.gather(*(self._describe(group, *one) for one in boots.items()))
        return {node: one for node, one in zip(boots, replies, strict=True) if one}

    async def _describe(self, group: str, node: str, boot: str) -> Described | None:
        return await self._ask(
            node, Describe(group=group, boot=boot, read=self._read.get(group, []))
        )

    async def _ask(
        self, node: str, asked: Describe, within: float = DESCRIBE_WITHIN
    ) -> Described | None:
        subject = subjects.command(node, "recovery")
        try:
            return await self._bus.request(subject, asked, Described, timeout=within)
        except BusError:
            return None

    async def _tell(self, node: str, result: Compared) -> None:
        with contextlib.suppress(BusError):  # told again after the next comparison
            subject = subjects.command(node, "recovery")
            await self._bus.request(subject, result, Acknowledged, timeout=TELL_WITHIN)
