"""This place's vote: serves `ha.lease.<place>` with the pure core of `holdfast.lease`."""

import asyncio
import logging
import os
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.codes import Code, SentCode
from holdfast.failover_decider.core.messages import LeaderSeen
from holdfast.failover_decider.shell import voter_store
from holdfast.failover_decider.shell.duplicate_voter import DuplicateDetector
from holdfast.lease import (
    LEADER_LEASE,
    Answer,
    VoterState,
    another_electorate,
    answer,
    forgotten,
    inherited,
    learn,
    pledged,
    reconfiguration,
    settled,
    teach,
)
from holdfast.lease.quorum import covers, lists, members
from holdfast.local.stopping import end
from holdfast.structs import replace
from holdfast.timing import Timing
from holdfast.wire import (
    Claim,
    Learn,
    LeaseReply,
    LeaseRequest,
    Release,
    Renew,
    Terms,
    Vote,
)
from holdfast.wire.leases import FalseOff

LEARN_AGAIN = 0.5
PADDING = 9216
"""Random bytes, which fill a jumbo frame even on a compressed route."""
CHANGED = "to change the voters, follow `holdfast manual voters`; else restore the file"
_log = logging.getLogger("holdfast.voter")


class Voter:
    """One voter of those in `filed`. `seen` hears whatever happens to the leadership lease,
    `reject` of messages that do not count: subject, kind and reason. `buckets` is told to who asks.
    `duplicates` says whether it may vote, or another machine of this name does.

    Raises VoterStoreError when its pledge cannot be written.
    """

    def __init__(
        self,
        bus: Bus,
        place: str,
        folder: Path,
        timing: Timing,
        filed: str,
        seen: Callable[[LeaderSeen], None],
        reject: Callable[[str, str, str], None],
        buckets: Callable[[], dict[str, str]] = dict,
        duplicates: DuplicateDetector | None = None,
    ) -> None:
        self._bus, self._place, self._voters, self._seen = bus, place, members(filed), seen
        self._reject, self._buckets, self._duplicates = reject, buckets, duplicates
        self._path = folder / "voter.json"
        self._lock = asyncio.Lock()
        self._lost = asyncio.Event()
        self.notice = ""
        """What the leader is to know of this place, told with every vote for it."""
        self.probes: list[str] = []
        """The probes whose problems the notice describes."""
        self.code: SentCode = msgspec.UNSET
        """What the notice says, for programs."""
        self.distrusted: Callable[[], list[FalseOff]] = list
        """The fence devices that this place does not trust, told to who asks."""
        self.reaches: list[str] = []
        """The voters that answered this one at its last check, told to who asks."""
        self.operators: int | msgspec.UnsetType = msgspec.UNSET
        """The serial number of this place's list of operators, told to who asks."""
        self.never_joined: Callable[[], list[str]] = list
        """The voters that are known to be blank without being asked."""
        self._progress = ""
        terms, self._pledge = voter_store.load_all(
            self._path, max_ttl=timing.ttl, electorate=lists(filed)[0]
        )
        voter_store.store_pledge(self._path, self._pledge)
        if duplicates is not None:
            duplicates.yielded, duplicates.settled = self._forget, self._settled
            duplicates.resume(self._pledge.boot)
        started = clock.monotonic()
        self._state = VoterState(
            name=place,
            started=started,
            max_ttl=timing.ttl,
            longest_ttl=self._pledge.longest_ttl,
            electorate=self._pledge.electorate,
            step=self._pledge.step,
            filed=filed,
            blank=terms is None,
            terms=terms or {},
            lasting=inherited(self._pledge.lasting, started),
        )

    @property
    def state(self) -> VoterState:
        """What this voter knows now."""
        return self._state

    @property
    def misled(self) -> str:
        """What is wrong when the cluster file names other voters than it votes among; else empty.

        It goes on voting among those: what runs, runs on, until the file is right again.
        """
        if covers(self._state.filed, self._state.electorate):
            return ""
        return (
            f"the cluster file names the voters {self._state.filed}, but this one votes "
            f"among {self._state.electorate}: {CHANGED}"
        )

    async def serve(self) -> None:
        """Start to answer."""
        self._report("")
        await self._bus.serve(subjects.lease(self._place), LeaseRequest, self._on_request)

    async def vote(self) -> None:
        """Vote as long as no other machine does so under this name; learn whatever is lacking."""
        if self._duplicates is None or self._place not in self._voters:
            await self.learn()
            return
        keeping = asyncio.create_task(self._duplicates.keep(lambda: self._state.electorate))
        try:
            while True:
                await self.learn()
                self._lost.clear()
                await self._lost.wait()
        finally:
            await end(keeping)

    async def learn(self) -> None:
        """Fill a blank voter's memory from the others; returns once it may vote.

        That takes a ttl at least, also in a new cluster, where nobody has anything to teach.
        """
        while self._state.blank:
            if (early := self._state.ready_at - clock.monotonic()) > 0:
                await asyncio.sleep(early)
                continue
            asked_at = clock.monotonic()
            answers = [*self._of_never_joined(), *await self.ask_others()]
            replies = {reply.voter: reply for reply in answers}
            now = clock.monotonic()
            learnt = learn(self._state, replies, len(self._voters), asked_at=asked_at, now=now)
            if not learnt.blank:
                async with self._lock:
                    await self._pledge_lasting(learnt)
                    await self._pledge_step(learnt)
                    await self._store_and_adopt(learnt)
                _log.info("this voter has its memory: %d leases", len(learnt.terms))
                return
            await asyncio.sleep(LEARN_AGAIN)

    def _of_never_joined(self) -> list[Terms]:
        """What the voters that have never had keys would answer."""
        state = self._state
        return [
            Terms(voter=name, blank=True, terms=[], electorate=state.filed, longest_ttl=state.bound)
            for name in self.never_joined()
            if name != self._place and name in self._voters
        ]

    async def change(self, nodes: list[str]) -> None:
        """Follow a change of the voters that the cluster file names, or that this place missed."""
        while self._state.blank or not reconfiguration.arrived(self._state):
            await asyncio.sleep(LEARN_AGAIN)
            if self._state.blank:
                continue
            asked_at = clock.monotonic()
            replies = {reply.voter: reply for reply in await self.ask_others()}
            try:
                await self._step(replies, nodes, asked_at)
                self._progress = reconfiguration.progress(self._state, replies, nodes)
            except voter_store.VoterStoreError as error:
                self._progress = f"the list of voters cannot change: {error}"
        self._progress = reconfiguration.progress(self._state, {}, nodes)

    async def _step(self, replies: dict[str, Terms], nodes: list[str], asked_at: float) -> None:
        async with self._lock:
            await self._settle()
            now = clock.monotonic()
            state = reconfiguration.advance(self._state, replies, nodes, asked_at=asked_at, now=now)
            if state is self._state:
                return
            # The terms first: under the new list it must never vote without them.
            await self._store_and_adopt(replace(self._state, terms=state.terms))
            await self._pledge_step(state)
            if not self._state.blank:  # a copy of this machine may have turned up meanwhile
                self._state = state
        _log.info("this voter now votes among %s", state.electorate)

    async def _pledge_step(self, state: VoterState) -> None:
        pledge = replace(self._pledge, electorate=state.electorate, step=state.step)
        if pledge != self._pledge:
            await asyncio.to_thread(voter_store.store_pledge, self._path, pledge)
            self._pledge = pledge

    async def ask_others(self, *, padded: bool = False) -> list[Terms]:
        """What each of the others tells; fewer when not all answer."""
        others = [voter for voter in self._voters if voter != self._place]
        asked = await asyncio.gather(*(self._ask(other, padded) for other in others))
        return [reply for reply in asked if reply is not None]

    async def _ask(self, other: str, padded: bool) -> Terms | None:
        among = self._state.electorate if self.misled else self._state.filed
        padding = os.urandom(PADDING) if padded else msgspec.UNSET
        question = Learn(voter=self._place, electorate=among, padding=padding)
        try:
            reply = await self._bus.request(
                subjects.lease(other), question, LeaseReply, timeout=1.0
            )
        except BusError:
            return None
        return reply if isinstance(reply, Terms) and reply.voter == other else None

    async def _on_request(self, request: Renew | Claim | Release | Learn) -> Vote | Terms | None:
        if self._duplicates is not None:
            if isinstance(request, Learn) and request.voter == self._place:
                return self._duplicates.questioned(request)
            if self._duplicates.objection():
                return None  # another one answers under this name, and must not be overtaken
        mismatch = another_electorate(self._state, request.electorate)
        if mismatch:
            self._reject(subjects.lease(self._place), "electorate", f"{mismatch}: {CHANGED}")
        async with self._lock:
            if isinstance(request, Learn):
                terms = teach(self._state, clock.monotonic())
                return replace(
                    terms,
                    buckets=self._buckets(),
                    distrusted=self.distrusted(),
                    reaches=self.reaches,
                    wall=time.time(),
                    operators=self.operators,
                )
            await self._settle()
            result = await self._answer(request)
            if result.store is not None:
                await self._store_and_adopt(result.state)
            self._state = result.state
        if request.lease == LEADER_LEASE and result.vote.granted:
            self._report(request.successor if isinstance(request, Release) else "")
            if self._progress:
                code = Code.VOTERS_AGREED if reconfiguration.arrived(self._state) else msgspec.UNSET
                return replace(result.vote, reason=self._progress, code=code)
            if self.notice:
                probes = self.probes or msgspec.UNSET
                return replace(result.vote, reason=self.notice, probes=probes, code=self.code)
        return result.vote

    async def _answer(self, request: Renew | Claim | Release) -> Answer:
        """The vote; what it promises for longer than a ttl is on disk first, or not promised."""
        result = answer(self._state, request, clock.monotonic())
        if not result.pledges(self._state):
            return result
        assert isinstance(request, Renew)
        try:
            await self._pledge_lasting(result.state)
        except voter_store.VoterStoreError as error:
            _log.error("no longer promise is given: %s", error)
            shorter = msgspec.structs.replace(request, lasts=0.0)
            return answer(self._state, shorter, clock.monotonic())
        return result

    async def _pledge_lasting(self, state: VoterState) -> None:
        """What is promised for work on the network binds after a restart, too."""
        lasting = pledged(state.lasting)
        if lasting != self._pledge.lasting:
            pledge = replace(self._pledge, lasting=lasting)
            await asyncio.to_thread(voter_store.store_pledge, self._path, pledge)
            self._pledge = pledge

    async def allow(self, ttl: float) -> None:
        """Grant leases of this length from now on, too: a holder may restart with a new profile
        before this voter does. The length is on disk first, so that a restart waits it out."""
        if ttl <= self._state.max_ttl:
            return
        async with self._lock:
            pledge = replace(self._pledge, longest_ttl=max(ttl, self._pledge.longest_ttl))
            try:
                await asyncio.to_thread(voter_store.store_pledge, self._path, pledge)
            except voter_store.VoterStoreError as error:
                _log.warning("%s", error)
                return
            self._pledge = pledge
            self._state = replace(self._state, max_ttl=ttl, longest_ttl=pledge.longest_ttl)

    async def _settled(self) -> None:
        """This boot has the seat: a restart of this service makes it no newcomer."""
        async with self._lock:
            pledge = replace(self._pledge, boot=self._duplicates.boot if self._duplicates else "")
            try:
                await asyncio.to_thread(voter_store.store_pledge, self._path, pledge)
            except voter_store.VoterStoreError as error:
                _log.warning("%s", error)  # after a restart it would make way for a copy
                return
            self._pledge = pledge

    def _forget(self) -> None:
        """Another machine votes under this name: what this one remembers is not what it voted."""
        voter_store.set_aside(self._path)
        self._state = forgotten(self._state, clock.monotonic())
        self._lost.set()

    async def _settle(self) -> None:
        """Let longer promises be over, on disk, too, if they are."""
        state = settled(self._state, clock.monotonic())
        if state is self._state and pledged(state.lasting) == self._pledge.lasting:
            return
        pledge = replace(
            self._pledge, longest_ttl=state.longest_ttl, lasting=pledged(state.lasting)
        )
        try:
            await asyncio.to_thread(voter_store.store_pledge, self._path, pledge)
        except voter_store.VoterStoreError as error:
            _log.warning("%s", error)  # it goes on with the longer one, which only waits longer
            return
        self._pledge, self._state = pledge, state

    async def _store_and_adopt(self, state: VoterState) -> None:
        await asyncio.to_thread(voter_store.store, self._path, state.terms)
        self._state = replace(state, blank=False)

    def _report(self, successor: str) -> None:
        until = self._state.promised_until.get(LEADER_LEASE, 0.0)
        self._seen(LeaderSeen(self._state.stored(LEADER_LEASE), until, successor))
