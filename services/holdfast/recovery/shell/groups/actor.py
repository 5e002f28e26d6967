"""The shell around one group's core: one input, one effect, one action at a time."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from holdfast import clock, ids
from holdfast.events.fields import Health, resource_entity
from holdfast.local.stopping import end
from holdfast.recovery.core import causes, jobs, orders
from holdfast.recovery.core.decide import decide, failed_resource
from holdfast.recovery.core.messages import (
    ActionDone,
    ChecksPassed,
    Effect,
    Emit,
    Input,
    OrderReceived,
    ProbeNow,
    Refuse,
    Reply,
    RunAction,
    SignalReceived,
    Tick,
)
from holdfast.recovery.core.messages import Journal as StoreState
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups import reports
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.groups.recheck import Recheck
from holdfast.recovery.shell.groups.storage import StorageBelow
from holdfast.recovery.shell.groups.strays import Sweeper
from holdfast.recovery.shell.journal import Journal, JournalError
from holdfast.recovery.shell.readiness import ability
from holdfast.recovery.shell.readiness.poller import Readiness
from holdfast.structs import replace
from holdfast.wire import (
    GroupReport,
    OrderReply,
    PreflightReply,
    PreflightRequest,
    SignalSummary,
    WatchedResource,
)
from holdfast.wire.orders import WatchedProcesses

MAX_WAITING = 64
GIVE_UP_WITHIN = 5.0
STORE_AGAIN_AFTER = 1.0
RESUMED_WITHIN = 2.0
"""Seconds after a migration in which the readiness poll, which runs programs, stands back."""
HOLD_REPLY = 0.6
"""Seconds; more than the decider waits before it repeats an order, and less than for the reply."""
ANSWERED_WITHIN = 0.25
_log = logging.getLogger("holdfast.recovery")
Answer = asyncio.Future[OrderReply]


class Inputs:
    """What waits for a group's core, in order."""

    def __init__(self) -> None:
        # Without a bound of its own: what must not be lost is at most one per action or lease end.
        self._queue: asyncio.Queue[tuple[Input, Answer | None]] = asyncio.Queue()

    @property
    def full(self) -> bool:
        """Whether others than the lease and the actions must come again later."""
        return self._queue.qsize() >= MAX_WAITING

    @property
    def empty(self) -> bool:
        """Whether nothing waits."""
        return self._queue.empty()

    def send(self, event: Input) -> None:
        """Add an input."""
        self._queue.put_nowait((event, None))

    async def ask(self, event: Input) -> OrderReply:
        """Add an input and wait for its answer."""
        answer: Answer = asyncio.get_running_loop().create_future()
        self._queue.put_nowait((event, answer))
        return await answer

    async def next(self, timeout: float | None) -> tuple[Input, Answer | None]:
        """The oldest input, or a Tick after `timeout` seconds."""
        try:
            async with asyncio.timeout(timeout):
                return await self._queue.get()
        except TimeoutError:
            return Tick(), None


class Actor:
    """One group. What it knows is in `state`; what is not on disk yet is told to nobody."""

    def __init__(
        self,
        plan: GroupPlan,
        state: GroupState,
        inputs: Inputs,
        executor: Executor,
        journal: Journal,
        emitter: Emitter,
        changed: Callable[[], None],
        suspended_until: Callable[[], float],
        booted: asyncio.Event | None = None,
        unwatched: Callable[[str], Awaitable[None]] | None = None,
        users: Callable[[], Sequence[Sweeper]] = tuple,
    ) -> None:
        """`changed` is called after each step; `suspended_until`: see `decide`.

        `unwatched` is awaited before a sound group stops or migrates by order: that is no failure.
        `users` returns the sweepers of the groups that may use this group's data.
        """
        self._unwatched = unwatched
        self.plan, self.state = plan, state
        self._executor, self._journal = executor, journal
        self._emitter, self._changed = emitter, changed
        self._suspended_until, self._booted = suspended_until, booted
        self._inputs = inputs
        self._action: asyncio.Task[None] | None = None
        self._problem = ""
        """Why the newest state is not on disk."""
        self._deferred = False
        """The newest state is only in `/run`, because a paused guest would wait for the disk."""
        self.readiness = Readiness(plan, lambda: self.state, changed, executor.processes)
        self.sweeper = Sweeper(plan, lambda: self.state, executor, inputs.send, users)
        self._recheck = Recheck(plan, emitter.emit)
        self._storage = StorageBelow(plan, emitter.emit)
        self._watched: tuple[object, list[WatchedResource]] = None, []
        self._reported: tuple[object, GroupReport] | None = None
        self.signals: tuple[SignalSummary, ...] = ()
        """What the node's pulses said last."""
        self._changes = asyncio.Event()
        """Set at the end of the next step."""
        self._waits = False
        """For an input."""
        self._newest_order: OrderReceived | None = None

    @property
    def rests(self) -> bool:
        """Whether it has nothing to do, and all that it knows is in the journal: another actor can
        go on from there."""
        acts = self._action is not None and not self._action.done()
        idle = self._waits and self._inputs.empty and not acts
        return idle and self._between_jobs

    @property
    def settles(self) -> bool:
        """Whether it comes to rest this moment."""
        return self._between_jobs and not self.rests

    @property
    def _between_jobs(self) -> bool:
        """An arrival counts as a job: the kinds that received the guest must also resume it."""
        return not (self.state.work or self.state.held_arrival() or self._problem)

    def send(self, event: Input) -> None:
        """An input that must not be lost."""
        self._inputs.send(event)

    def offer(self, event: Input) -> None:
        """An input that is repeated anyway; dropped when many wait."""
        if not self._inputs.full:
            self._inputs.send(event)

    def is_repetition(self, signal: SignalSummary) -> bool:
        """Return whether the core has answered this failed signal, and would do nothing more."""
        name = failed_resource(self.plan, self.state, signal)
        received = SignalReceived(signal, signals=self.signals)
        now = clock.monotonic()
        return name is not None and causes.is_repetition(self.plan, self.state, name, received, now)

    async def confirmed(self, signal: SignalSummary) -> SignalReceived | None:
        """The input for a failed signal; None if it restarts nothing, or its check passes again.

        If a file system below the resource has failed, the input is about that file system.
        """
        name = failed_resource(self.plan, self.state, signal)
        if name is None or name not in self.plan.resources:
            return None
        sending = self.state.sending()
        if sending and self._executor.transfer is None:
            return None  # only a migration that has begun to send can be called off
        received = SignalReceived(signal, signals=self.signals)
        if clock.monotonic() < causes.restart_at(self.plan, self.state, name, received):
            return received  # a recheck would only add to the resource's load
        if name in self._storage.asking:
            return None
        if not await self._recheck.confirms(name, self.state.epoch, signal):
            return None
        below = await self._storage.failure(
            name, self.state, self.signals, signal.incident, signal.event
        )
        if below is not None:
            return SignalReceived(below[1], signals=self.signals)
        if sending and self._executor.transfer is None:
            return None  # the recheck may have met the guest's pause
        ended = self._executor.ended(name, signal.instance)
        return SignalReceived(self._recheck.updated(name, signal), ended, self.signals)

    async def notice_repairs(self) -> None:
        """Tell the core of each unrestored or not restarted resource whose checks pass again.

        That the pulses name no failure is not enough: a monitor that has just started names none.
        """
        failing = {one.entity for one in self.signals if one.state is Health.FAILED}
        for name in self.state.unwell():
            passed = ChecksPassed(name, self.state.resource(name).instance)
            silent = resource_entity(self.plan.group, name) not in failing
            if silent and await self._recheck.passes(name, self.state.epoch):
                self.offer(passed)

    async def order(self, event: OrderReceived) -> OrderReply | None:
        """The answer to an order; None (no answer, ask again) when too many inputs wait."""
        self._newest_order = event
        return None if self._inputs.full else await self._inputs.ask(event)

    async def outcome(self, event: OrderReceived, accepted: OrderReply) -> OrderReply:
        """The final reply to an order that ends before its repetition comes; else `accepted`.

        The decider would otherwise learn of the end only when it repeats the order.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HOLD_REPLY):
                while orders.is_under_way(self.state, event.order):
                    if self._newest_order is not event:
                        return accepted  # the bus serves only so many requests at once
                    await self._changes.wait()
                if orders.is_repeated(self.state, event.order, clock.monotonic() + ANSWERED_WITHIN):
                    return await self.order(event) or accepted
        return accepted

    def report(self) -> GroupReport:
        """What the pulse says. What is not stored is not said: a crash would take it back."""
        state, executor = self.state, self._executor
        basis = state, self._problem, executor.slow, executor.transfer, self.readiness.basis()
        timed = state.kill or state.failing()
        if timed or self._reported is None or self._reported[0] != basis:
            report = reports.of_group(self.plan, state, executor, self.readiness, self._problem)
            self._reported = basis, report
        return self._reported[1]

    async def preflight(self, asked: PreflightRequest) -> PreflightReply:
        """Whether this node could run the group, or stop what it runs of it; seen just now."""
        if self.state.phase == "unknown" and self.state.action == 0:
            self.send(ProbeNow())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ability.WITHIN):
                    await self._changed_phase()
        reply = await self.readiness.answer(asked)
        return replace(reply, report=self.report())

    async def _poll_readiness(self) -> None:
        """Now and then, so that what was repaired or removed meanwhile is known."""
        if self._booted is not None:
            await self._booted.wait()  # until then a program may only seem to be missing
        while True:
            await self.readiness.refresh()
            await self.readiness.until_due(self._changed_phase())
            if self._deferred:
                await asyncio.sleep(RESUMED_WITHIN)

    async def _changed_phase(self) -> None:
        phase = self.state.phase
        while self.state.phase == phase:
            await self._changes.wait()

    def watched(self) -> list[WatchedResource]:
        """The resources the monitor must observe: what ends as it was asked to has not failed."""
        if self._watched[0] is not self.state:  # asked of every group at each change of any
            self._watched = self.state, reports.running(self.plan, self.state)
        return self._watched[1]

    def throttle(self) -> int:
        """The percentage of its processor time that a migration takes from the guest."""
        return self._executor.throttle

    def processes(self) -> list[WatchedProcesses]:
        """Where the monitor finds the processes of the watched resources that have any."""
        found = {one.resource: self._executor.processes(one.resource) for one in self.watched()}
        return [
            WatchedProcesses(
                group=self.plan.group, resource=name, cgroups=cgroups[:8], pids=pids[:16]
            )
            for name, (cgroups, pids) in found.items()
            if cgroups or pids
        ]

    async def run(self) -> None:
        """Work until cancelled. Being cancelled gives up the action in flight, no workload."""
        polling = asyncio.create_task(self._poll_readiness(), name=f"readiness {self.plan.group}")
        seen = self._journal.seen(self.plan.group)
        observing = asyncio.create_task(self.readiness.written.run(seen, self._changed_phase))
        following = asyncio.create_task(self.readiness.instance.run())
        try:
            while True:
                event, answer = await self._next()
                try:
                    await self._step(event, answer)
                finally:
                    if answer is not None and not answer.done():
                        answer.cancel()
        finally:
            await end(polling, observing, following)
            await self.readiness.owners.close()
            await self._give_up_action()

    async def _next(self) -> tuple[Input, Answer | None]:
        wake_at = self.state.wake_at()
        wait = None if wake_at is None else max(0.0, wake_at - clock.monotonic())
        if self._problem or self._deferred:
            wait = STORE_AGAIN_AFTER if wait is None else min(wait, STORE_AGAIN_AFTER)
        self._waits = True
        try:
            return await self._inputs.next(wait)
        finally:
            self._waits = False

    async def _step(self, event: Input, answer: Answer | None) -> None:
        defer = isinstance(event, ActionDone) and self.state.pauses_guest()
        self.state, effects = decide(
            self.plan,
            self.state,
            event,
            clock.monotonic(),
            ids.uuid7,
            self._suspended_until(),
        )
        if self._problem or (self._deferred and isinstance(event, Tick)):
            await self._store(self.state)
        for effect in effects:
            await self._carry_out(effect, answer, defer=defer)
        if self.state.work is None:
            self._executor.overtime = 0.0
        self._changes.set()
        self._changes = asyncio.Event()
        self._changed()

    async def _carry_out(self, effect: Effect, answer: Answer | None, *, defer: bool) -> None:
        match effect:
            case Emit():
                self._emitter.emit(effect.draft)
            case StoreState():
                await self._store(effect.state, defer=defer)
            case RunAction():
                await self._begin(effect)
            case Refuse():
                self._emitter.refused(effect)
                _answer(answer, effect.reply)
            case Reply():
                reply = replace(effect.reply, takes=effect.reply.takes + self._executor.overtime)
                _answer(answer, self._unless_unstored(reply))

    async def _store(self, state: GroupState, *, defer: bool = False) -> None:
        try:
            await asyncio.to_thread(self._journal.store, state, defer=defer)
            self._problem, self._deferred = "", defer
        except JournalError as error:
            if not self._problem:
                _log.critical("group %s: %s", self.plan.group, error)
            self._problem = f"the journal cannot be written: {error.problem}"

    def _unless_unstored(self, reply: OrderReply) -> OrderReply:
        """A promise that is not on disk is not given."""
        if not self._problem:
            return reply
        return msgspec.structs.replace(
            reply, accepted=False, done=False, event=None, error=self._problem
        )

    async def _begin(self, action: RunAction) -> None:
        await self._give_up_action()
        unstored = self._problem or self._journal.problem(action.group)
        problem = unstored or self._emitter.problem
        # After an earlier attempt the guest may have left, and only its kind can tell.
        job = self.state.work
        departs = action.verb == "migrate" and job is not None and not job.attempt
        if problem and (departs or action.verb in ("start", "receive")):
            failed = ActionDone(number=action.number, ok=False, took=0.0, reason=problem)
            self.send(replace(failed, runs_on=departs))
            return
        self._action = asyncio.create_task(self._act(action), name=f"{action.verb} {action.group}")

    async def _act(self, action: RunAction) -> None:
        job = self.state.work
        if job is not None and job.kind == "stop" and job.ran and self._unwatched is not None:
            await self._unwatched(action.group)
        others = [
            replace(action, resource=name, known=self.state.resource(name))
            for name in jobs.alongside(self.plan, self.state)
        ]
        try:
            done, *_ = await asyncio.gather(*map(self.sweeper.run, [action, *others]))
        except Exception as error:
            _log.exception("group %s: %s of %s", action.group, action.verb, action.resource)
            done = ActionDone(number=action.number, ok=False, took=0.0, reason=f"defect: {error!r}")
        if not done.ok and job is not None and job.kind == "recover" and action.verb != "stop":
            below = await self._storage.failure(
                job.resource, self.state, self.signals, job.incident, job.root
            )
            if below is not None:
                done = replace(done, storage=(below[0], SignalReceived(below[1], "", self.signals)))
        self.send(replace(done, number=action.number))

    async def _give_up_action(self) -> None:
        task, self._action = self._action, None
        if task is None or task.done():
            return
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait({task}, timeout=GIVE_UP_WITHIN)


def _answer(answer: Answer | None, reply: OrderReply) -> None:
    if answer is not None and not answer.done():
        answer.set_result(reply)
