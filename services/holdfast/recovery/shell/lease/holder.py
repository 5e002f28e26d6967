"""Holds the node's lease: renews it with every voter at once, and reports when it is about to end.

A dead voter delays nobody: each request is a task of its own with its own deadline.
"""

import asyncio
import logging
import threading
from collections.abc import Callable
from typing import Literal

import msgspec

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.bus.paths import Paths
from holdfast.lease import HolderState, node_lease
from holdfast.lease.holder import MAX_ROUNDS_IN_FLIGHT
from holdfast.lease.quorum import members
from holdfast.local import ticks
from holdfast.local.stopping import end
from holdfast.recovery.shell.journal import Journal, JournalError, StoredLease
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.structs import replace
from holdfast.timing import Timing
from holdfast.wire import Claim, Renew, Vote
from holdfast.wire.leases import LONGEST_SITE_WORK
from holdfast.workloads.deadman import DeadMan

ANSWER_WITHIN_ROUNDS = 2.0
_log = logging.getLogger("holdfast.recovery")


class Tenure(msgspec.Struct, frozen=True):
    """The lease as the groups feel it: it ends `stop_before` seconds ahead of its real end.

    So stopping in order begins while takeover is still impossible. `valid_until` is what votes
    gave, margin subtracted; 0 if a majority took it away. `since` is when it was acquired: while it
    is held there was no gap.
    """

    stop_before: float
    kill_before: float = 0.0
    valid_until: float = 0.0
    held: bool = False
    since: float = 0.0

    def restored(self, since: float, valid_until: float, now: float) -> Tenure:
        """What an earlier run of this service held goes on if it lasts."""
        new, change = self.advance(valid_until, now)
        return replace(new, since=since) if change == "acquired" else new

    @property
    def act_until(self) -> float:
        """Until when a start may begin."""
        return self.valid_until - self.stop_before if self.held else 0.0

    def advance(
        self, valid_until: float, now: float
    ) -> tuple[Tenure, Literal["acquired", "lost"] | None]:
        """What votes and the passing of time make of it. Call at `act_until` at the latest."""
        ends = valid_until - self.stop_before
        # After a stall, votes can be read when the dead man's switch has already killed.
        killed = self.held and now >= self.valid_until - self.kill_before
        new = replace(self, valid_until=valid_until, held=now < ends and not killed)
        if new.held and not self.held:
            return replace(new, since=now), "acquired"
        if self.held and not new.held:
            return new, "lost"
        return new, None


class LeaseHolder:
    """The lease `node/<node>`; `changed` is called when it is acquired or about to be lost.

    `polled` is told until when it is valid, again and again.
    """

    def __init__(
        self,
        *,
        node: str,
        boot: str,
        electorate: str,
        timing: Timing,
        paths: Paths,
        reject: Callable[[str, str], None],
        journal: Journal,
        dead_man: DeadMan,
        polled: Callable[[float], None],
        changed: Callable[[Literal["acquired", "lost"]], None],
        maintenance: Maintenance,
    ) -> None:
        voters = members(electorate)
        self._voters, self._timing, self._paths, self._reject = voters, timing, paths, reject
        self._journal, self._dead_man, self._changed = journal, dead_man, changed
        self._polled, self._maintenance = polled, maintenance
        self._holder = HolderState(
            lease=node_lease(node),
            holder=node,
            boot=boot,
            voters=len(voters),
            ttl=timing.ttl,
            margin=timing.margin,
            electorate=electorate,
            # Above those of earlier processes of this boot, whose requests may still arrive.
            next_round=int(clock.monotonic() * 1000) + 1,
        )
        self.tenure = Tenure(stop_before=timing.stop_before, kill_before=timing.kill_before)
        self.voted: Callable[[str, float], None] = lambda _voter, _now: None
        """Told who answered, and when."""
        self._asking: set[asyncio.Task[None]] = set()
        self._alarm: asyncio.TimerHandle | None = None
        self._stored = StoredLease(boot=boot)
        self._restore(journal.load_lease())
        self._newest = self._stored
        self._storing: asyncio.Task[None] | None = None
        self._file_lock = threading.Lock()

    @property
    def valid_until(self) -> float:
        """The end of the lease as votes gave it."""
        return self._holder.valid_until

    @property
    def published_until(self) -> float:
        """What other services here may count on. A promise for work on the network may be given
        back, so they are told of no more than a ttl, again and again."""
        return min(self.valid_until, clock.monotonic() + self._timing.ttl - self._timing.margin)

    @property
    def kept_for(self) -> str:
        """The earlier boot of this node for which voters keep the lease; empty with a lease."""
        return self._holder.kept_for

    @property
    def term(self) -> int:
        """The term in which the lease is held; 0 if it is not."""
        return self._holder.term

    async def run(self) -> None:
        """Renew until cancelled. The lease is not released: the workloads need it (I10)."""
        try:
            while True:
                # The request's time is read before the poll's: no gap can hide between them.
                now = clock.monotonic()
                self._poll()
                self._ask_all(now)
                # Timers stand still while the machine is suspended: the next look is not theirs.
                await asyncio.sleep(ticks.until(self._timing.renew_every))
        finally:
            if self._alarm is not None:
                self._alarm.cancel()
            await end(*self._asking)
            self._write()

    async def release(self) -> None:
        """Nothing runs here, and the machine ends: its next boot need not wait for the old lease.

        Only when `run` has ended, for no renewal may follow. Each voter is asked once.
        """
        self._holder, request = self._holder.release()
        given_up = StoredLease(boot=self._holder.boot, term=request.term)
        self._store(given_up)
        if self._stored != given_up:
            return  # a next run of this service would believe in what was given away
        timeout = self._timing.renew_every * ANSWER_WITHIN_ROUNDS
        asked = [self._paths.ask(v, request, Vote, timeout=timeout) for v in self._voters]
        answers = await asyncio.gather(*asked, return_exceptions=True)
        granted = sum(isinstance(answer, Vote) and answer.granted for answer in answers)
        _log.info("the lease is given up; %d of %d voters heard it", granted, len(answers))

    def _restore(self, stored: StoredLease) -> None:
        """What an earlier run of this service, in this boot, was promised is still promised."""
        if stored.boot != self._holder.boot:
            return
        self._stored = stored
        self._holder = replace(
            self._holder,
            term=stored.term,
            highest_seen=stored.term,
            valid_until=stored.valid_until,
        )
        self._dead_man.arm(stored.valid_until - self._timing.kill_before)
        now = clock.monotonic()
        self.tenure = self.tenure.restored(stored.since, stored.valid_until, now)

    def _ask_all(self, now: float) -> None:
        work_until = self._maintenance.work_until
        if work_until == 0:
            self._give_back(now)
        lasts = min(max(0.0, (work_until or 0.0) - now), LONGEST_SITE_WORK)
        vouched = self._maintenance.off
        self._holder, request = self._holder.request(now, lasts=lasts, vouched=vouched)
        for voter in self._voters:
            task = asyncio.create_task(self._ask(voter, request), name=f"lease {voter}")
            self._asking.add(task)
            task.add_done_callback(self._asking.discard)

    def _give_back(self, now: float) -> None:
        """Work on the network is over before its time: count on no more than a ttl, as ever.

        Voters hear of it only when a successor of this service would know it, too.
        """
        before = self._holder
        self._holder = before.given_back(now)
        if self._holder is before:
            return
        self._poll()
        if self._stored.valid_until != self._holder.valid_until:
            self._holder = before
            self._poll()

    async def _ask(self, voter: str, request: Renew | Claim) -> None:
        """Ask one voter, and count its vote for as long as the holder remembers the round.

        On a slow host every vote can be late. It still extends the lease from when it was asked.
        """
        every = self._timing.renew_every
        timeout, late = every * MAX_ROUNDS_IN_FLIGHT, every * ANSWER_WITHIN_ROUNDS
        try:
            vote = await self._paths.ask(voter, request, Vote, timeout=timeout, late_after=late)
        except BusError as error:
            _log.debug("no vote from %s: %s", voter, error.problem)
            return
        if vote.voter != voter:
            self._reject(subjects.lease(voter), f"a vote of {vote.voter}")
            return
        now = clock.monotonic()
        before, self._holder = self._holder, self._holder.on_vote(vote, now)
        if (self.valid_until, self.term) != (before.valid_until, before.term):
            self._poll()
        self.voted(voter, now)

    def _poll(self) -> None:
        """Compare the lease with the clock: first the switches, then the file, then the groups."""
        valid_until = self._holder.valid_until
        self._dead_man.arm(valid_until - self._timing.kill_before)
        now = clock.monotonic()  # after that, so the switch cannot have fired unnoticed
        self._polled(valid_until)
        self.tenure, change = self.tenure.advance(valid_until, now)
        boot, since = self._holder.boot, self.tenure.since
        self._store(StoredLease(boot=boot, term=self.term, since=since, valid_until=valid_until))
        self._set_alarm(now)
        if change is not None:
            self._changed(change)

    def _set_alarm(self, now: float) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        self._alarm = None
        if self.tenure.held:
            loop = asyncio.get_running_loop()
            self._alarm = loop.call_later(self.tenure.act_until - now, self._poll)

    def _store(self, lease: StoredLease) -> None:
        """A mere renewal is written by a thread: a busy disk must not delay the next one."""
        before, self._newest = self._newest, lease
        same = (lease.term, lease.since) == (before.term, before.since)
        if not same or lease.valid_until < before.valid_until:
            self._write()
        elif lease != self._stored and (self._storing is None or self._storing.done()):
            self._storing = asyncio.create_task(asyncio.to_thread(self._write), name="lease file")

    def _write(self) -> None:
        with self._file_lock:
            if (lease := self._newest) == self._stored:
                return
            try:
                self._journal.store_lease(lease)
                self._stored = lease
            except JournalError as error:
                # Only a restart of this service would miss it, and stop early rather than late.
                _log.error("%s", error)
