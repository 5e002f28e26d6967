"""Carries out the core's effects, and feeds their results back as inputs."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine
from typing import Any, assert_never

from msgspec import UNSET, UnsetType

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import BusError, BusTimeout
from holdfast.bus.errors import Conflict
from holdfast.bus.store import OwnershipStore, move_stream_leaders
from holdfast.bus.streams import BucketsLost
from holdfast.events import Draft
from holdfast.failover_decider.core.messages import (
    Answer,
    AskVoters,
    BucketsChecked,
    CheckDevices,
    Effect,
    Emit,
    Input,
    MoveStreamLeaders,
    OrderAnswered,
    OverridesWritten,
    PreflightDone,
    PrepareStreams,
    Reject,
    RunFence,
    RunPreflight,
    SendOrder,
    StoreDistrust,
    SuspendRecovery,
    VoteReceived,
    Write,
    WriteDone,
    WriteOverrides,
)
from holdfast.failover_decider.core.nodes import early
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.shell.buckets import Buckets
from holdfast.failover_decider.shell.distrust import Distrust
from holdfast.failover_decider.shell.fence_runs import FenceRuns
from holdfast.failover_decider.shell.voter_store import VoterStoreError
from holdfast.failover_decider.status import owed
from holdfast.ownership import Phase
from holdfast.service import Runtime
from holdfast.wire import (
    Begun,
    LeaseReply,
    OrderReply,
    PreflightReply,
    PreflightRequest,
    Refused,
    Vote,
)
from holdfast.wire.domains import GuestNeeds, NeedsRequest

VOTE_TIMEOUT = 1.0
ORDER_TIMEOUT = 1.0
MANY_ORDERS = 16
"""While more await their replies, none of them is repeated: that would only slow recovery down."""
PREFLIGHT_TIMEOUT, NEEDS_TIMEOUT = 2.0, 1.0
"""Together less than an operator's command waits for its answer."""
THOROUGH_TIMEOUT = 18.0
WRITE_TIMEOUT = 3.0
STREAMS_AGAIN = 0.5
BUCKETS_AGAIN = 5.0
"""Seconds until it is looked whether an operator has seen to lost buckets."""
_log = logging.getLogger("holdfast.decider")


class Effects:
    """The decider's side effects. Each has a deadline; none holds up the core."""

    def __init__(
        self,
        runtime: Runtime,
        store: OwnershipStore,
        fences: FenceRuns,
        distrust: Distrust,
        buckets: Buckets,
        state: Callable[[], State],
        feed: Callable[[Input], None],
    ) -> None:
        self._rt, self._store, self._fences = runtime, store, fences
        self._distrust = distrust
        self._buckets, self._preparing = buckets, False
        self._state, self._feed = state, feed
        self._away_from: frozenset[str] | None = None
        self._unanswered: list[tuple[str, str, str]] = []
        self.answers: dict[int, Begun | Refused] = {}
        """Replies to operators by the number of their request, until they are taken."""

    def start(self, effect: Effect) -> None:
        """Do it, or begin to. Raises SpoolError when an event cannot be recorded."""
        match effect:
            case Answer(number, reply):
                self.answers[number] = reply
            case Reject(subject, kind, reason):
                self._rt.rejects.reject(subject, kind, reason)
            case Emit(draft):
                self._rt.outbox.emit(draft)
            case AskVoters(request):
                for voter in self._rt.cluster.cluster.all_voters():
                    self._spawn(self._ask(voter, request), f"ask {voter}")
            case Write():
                owes = owed.drafts(self._state(), effect, clock.monotonic())
                self._spawn(self._write(effect, owes), f"write {effect.record.group}")
            case WriteOverrides():
                owes = owed.drafts(self._state(), effect, clock.monotonic())
                self._spawn(self._write_overrides(effect, owes), "write overrides")
            case SuspendRecovery():
                self._spawn(self._suspend(effect), f"tell {effect.suspend.node}")
            case RunFence():
                self._spawn(self._fences.carry_out(effect), f"fence {effect.node}")
            case CheckDevices():
                self._spawn(self._fences.check_node(effect), f"check devices of {effect.node}")
            case StoreDistrust():
                self._distrust.note(effect)
            case SendOrder():
                self._spawn(self._order(effect), f"order {effect.order.node}")
            case RunPreflight(group, node, boot):
                self._spawn(self._run_preflight(group, node, boot), f"ask {node}")
            case PrepareStreams():
                self._spawn(self._prepare_streams(), "streams")
            case MoveStreamLeaders(away_from):
                moving, self._away_from = self._away_from is not None, away_from
                if not moving:
                    self._spawn(self._keep_stream_leaders_away(), "stream leaders")
            case _:
                assert_never(effect)

    def _spawn(self, work: Coroutine[Any, Any, None], name: str) -> None:
        self._rt.spawn(work, name)

    async def _ask(self, voter: str, request: Any) -> None:
        try:
            reply = await self._rt.paths.ask(voter, request, LeaseReply, timeout=VOTE_TIMEOUT)
        except BusError:
            return  # no vote; the next round asks again
        if isinstance(reply, Vote) and reply.voter == voter:
            self._feed(VoteReceived(reply))

    async def _write(self, effect: Write, owes: list[Draft]) -> None:
        record, revision = effect.record, effect.revision
        try:
            written = await self._store.compare_and_set(
                record, revision, timeout=WRITE_TIMEOUT, owes=owes
            )
        except Conflict:
            self._feed(WriteDone(record, "conflict"))
        except BusTimeout:
            self._feed(WriteDone(record, "unknown"))
        except BusError as error:
            _log.warning("ownership of %s not written: %s", record.group, error)
            self._feed(WriteDone(record, "conflict"))
        else:
            self._feed(WriteDone(record, "written", written))

    async def _write_overrides(self, effect: WriteOverrides, owes: list[Draft]) -> None:
        overrides, revision = effect.overrides, effect.revision
        try:
            written = await self._store.set_overrides(
                overrides, revision, timeout=WRITE_TIMEOUT, owes=owes
            )
        except BusTimeout:
            self._feed(OverridesWritten(overrides, "unknown"))
        except BusError as error:
            _log.warning("standing orders not written: %s", error)
            self._feed(OverridesWritten(overrides, "conflict"))
        else:
            self._feed(OverridesWritten(overrides, "written", written))

    async def _suspend(self, effect: SuspendRecovery) -> None:
        with contextlib.suppress(BusError):  # told again in two seconds
            subject = subjects.command(effect.suspend.node, "recovery")
            await self._rt.bus.publish(subject, effect.suspend)

    async def _order(self, effect: SendOrder) -> None:
        subject = subjects.command(effect.order.node, "recovery")
        key = subject, effect.order.intent, effect.order.action
        if len(self._unanswered) > MANY_ORDERS and key in self._unanswered:
            return
        self._unanswered.append(key)
        try:
            reply = await self._rt.bus.request(
                subject, effect.order, OrderReply, timeout=ORDER_TIMEOUT
            )
        except BusError:
            return  # sent again until answered or overdue
        finally:
            self._unanswered.remove(key)
        if reply.intent == effect.order.intent:
            self._feed(OrderAnswered(effect.order, reply))

    async def _run_preflight(self, group: str, node: str, boot: str) -> None:
        """Whether they could run a group, or stop it; the answer goes into the core."""
        await self.preflight(group, node, boot)

    async def preflight(
        self, group: str, node: str, boot: str, *, thorough: bool = False
    ) -> PreflightReply | None:
        """The same, and what they said; None: nothing."""
        reply: PreflightReply | None = None
        view = self._state().groups.get(group)
        idle = view is not None and view.record.owner is None
        guest = await self._guest_needs(group, node)
        with contextlib.suppress(BusError):
            reply = await self._rt.bus.request(
                subjects.command(node, "recovery"),
                PreflightRequest(
                    group=group, node=node, boot=boot, thorough=thorough, idle=idle, guest=guest
                ),
                PreflightReply,
                timeout=THOROUGH_TIMEOUT if thorough else PREFLIGHT_TIMEOUT,
            )
        self._feed(PreflightDone(group, node, boot, reply))
        return reply

    async def _guest_needs(self, group: str, node: str) -> GuestNeeds | UnsetType:
        """What a guest that could migrate live to this node needs, as its owner says now."""
        state = self._state()
        view, config = state.groups.get(group), state.cluster.groups.get(group)
        if view is None or config is None or view.record.phase != Phase.ACTIVE:
            return UNSET
        owner = state.nodes.get(view.record.owner or "")
        live = config.migrates_live()
        if live and owner is not None and owner.node != node and owner.boot is not None:
            subject = subjects.command(owner.node, "recovery")
            with contextlib.suppress(BusError):
                asked = NeedsRequest(group=group, boot=owner.boot)
                return await self._rt.bus.request(subject, asked, GuestNeeds, timeout=NEEDS_TIMEOUT)
        return UNSET

    async def _prepare_streams(self) -> None:
        if self._preparing:
            return
        self._preparing = True
        try:
            while self._state().leading and not await self._prepared():
                pass
        finally:
            self._preparing = False

    async def _prepared(self) -> bool:
        """Whether all is there; after a pause, if not. What was lost is told to the core."""
        pause = STREAMS_AGAIN
        try:
            await self._buckets.ensure()
        except BucketsLost as error:
            self._feed(BucketsChecked(f"{error.place}: {error.problem}; {error.cure}"))
            pause = BUCKETS_AGAIN
        except (BusError, VoterStoreError) as error:
            _log.warning("streams not ready yet: %s", error)
        else:
            self._feed(BucketsChecked())
            return True
        await asyncio.sleep(pause)
        return False

    async def _keep_stream_leaders_away(self) -> None:
        """Each completed move asks for this. Of those that come together, the last one counts."""
        done = None
        while (away_from := self._away_from) is not None and away_from is not done:
            await self._move_stream_leaders(done := away_from)
            await asyncio.sleep(STREAMS_AGAIN)
        self._away_from = None

    async def _move_stream_leaders(self, away_from: frozenset[str]) -> None:
        """Nor to a silent place: JetStream calls a lost replica current for seconds, and a stream
        that is handed to it has no leader until the others elect by themselves."""
        now = clock.monotonic()
        silent = {place for place, at in early.overdue_at(self._state()).items() if at <= now}
        try:
            await move_stream_leaders(self._rt.bus, {*away_from, *silent})
        except BusError as error:
            _log.warning("stream leaders stay where they are: %s", error)
