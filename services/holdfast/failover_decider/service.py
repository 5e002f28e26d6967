"""The decider service: gives every input to the core, and starts the effects that follow."""

import asyncio
import contextlib
import logging
from datetime import UTC, datetime
from typing import Any

from msgspec import UNSET

from holdfast import clock
from holdfast.applied.cluster_file import Watched
from holdfast.bus import relay, subjects
from holdfast.bus.credentials import bus_of
from holdfast.bus.debts import Debts
from holdfast.bus.store import OwnershipStore
from holdfast.events import Health, Layer
from holdfast.events.fields import service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.decide import is_deferred, is_routine
from holdfast.failover_decider.core.messages import (
    Configured,
    FenceDone,
    Input,
    OverridesSeen,
    PulseHeard,
    Recording,
    RecordSeen,
    RecordsLoaded,
    RecordSpoiled,
    Tick,
    WallTime,
    Windows,
    event_ids,
)
from holdfast.failover_decider.core.nodes.leadership import votes
from holdfast.failover_decider.core.rules.planned import open_windows, stopped_by_operator
from holdfast.failover_decider.core.state import State, initial
from holdfast.failover_decider.inputs.codec import without_options
from holdfast.failover_decider.inputs.recorder import Recorder, inputs_signal
from holdfast.failover_decider.shell import pace, publisher, rescues
from holdfast.failover_decider.shell.admin import Admin
from holdfast.failover_decider.shell.buckets import (
    BucketMemory,
    Buckets,
    joined_voters,
    keep_to_voters,
)
from holdfast.failover_decider.shell.configurations import Configurations
from holdfast.failover_decider.shell.device_times import DeviceTimes
from holdfast.failover_decider.shell.distrust import Distrust
from holdfast.failover_decider.shell.duplicate_voter import DuplicateDetector
from holdfast.failover_decider.shell.effects import Effects
from holdfast.failover_decider.shell.fence_runs import FenceRuns
from holdfast.failover_decider.shell.inspections import Inspections
from holdfast.failover_decider.shell.overdue import Overdue
from holdfast.failover_decider.shell.publisher import StatusPublisher
from holdfast.failover_decider.shell.self_checks import SelfChecks
from holdfast.failover_decider.shell.stop_memory import StopMemory
from holdfast.failover_decider.shell.voter import Voter
from holdfast.lease import electorate
from holdfast.local import ticks
from holdfast.outbox import owed_events
from holdfast.outbox.spool import SpoolError
from holdfast.overrides import Overrides
from holdfast.probes import ProbeName
from holdfast.rescue import notices
from holdfast.rescue.mark import never_joined, rebuilt
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.wire import Pulse
from holdfast.wire.inspections import Inspection

RECORD_AGAIN = 2.0
POLL_FILE_EVERY = 1.0
MEGABYTE = 1024 * 1024
_log = logging.getLogger("holdfast.decider")


class Decider:
    """One decider on one place."""

    def __init__(self, runtime: Runtime) -> None:
        self._rt = runtime
        self._rebuilt = rebuilt(runtime.secrets)
        self._state = self._initial_state()
        self._records: dict[str, RecordSeen] = {}
        """The newest of each group, also of those that the cluster file does not have."""
        self._stop_memory = StopMemory(runtime.home.state)
        self._record_again_at = 0.0
        self._routine = pace.Routine()
        self._spacing = pace.Spacing()
        self._deferred_tick: asyncio.Task[None] | None = None
        self._fences = FenceRuns(runtime.cluster, lambda: self._state, self.feed)
        self._debts = Debts()
        runtime.outbox.note_owed = self._debts.note
        self._store = OwnershipStore(runtime.bus, self._debts)
        self._publisher = StatusPublisher(runtime, lambda: self._state)
        if runtime.telemetry is not None:
            publisher.register_gauges(runtime.telemetry, lambda: self._state)
        self._configurations = Configurations(
            runtime, self._store, lambda: self._state, self._stopped
        )
        self._device_times = DeviceTimes(lambda: runtime.cluster, lambda: self._state, self.feed)
        runtime.reconfigured = self._reconfigured
        self._recorder = Recorder(
            runtime.state / "inputs",
            max_bytes=runtime.cluster.audit.inputs_megabytes * MEGABYTE,
            report=self._signal_inputs,
        )
        memory = BucketMemory(runtime.state)
        self._voter = self._new_voter(memory)
        self._distrust = Distrust(runtime.state, lambda: runtime.cluster, self.feed)
        self._voter.distrusted = self._distrust.held
        self._voter.never_joined = lambda: never_joined(runtime.secrets)
        voters = len(runtime.cluster.cluster.voters)
        self._buckets = Buckets(
            runtime.bus,
            memory,
            self._voter.ask_others,
            voters,
            lambda: joined_voters(runtime),
        )
        self._effects = Effects(
            runtime,
            self._store,
            self._fences,
            self._distrust,
            self._buckets,
            lambda: self._state,
            self.feed,
        )
        self._admin = Admin(
            runtime,
            self._voter,
            lambda: self._state,
            self.feed,
            self._effects.answers,
            self._effects.preflight,
            self._configurations,
        )

    def _initial_state(self) -> State:
        rt = self._rt
        return replace(
            initial(rt.cluster, rt.timing, rt.place, rt.boot, clock.monotonic(), rt.configuration),
            may_lead_until=0.0,
            rebuilt_at=self._rebuilt.epoch or UNSET,
            rebuilt_on=self._rebuilt.owners or UNSET,
        )

    def _new_voter(self, memory: BucketMemory) -> Voter:
        rt = self._rt
        return Voter(
            rt.bus,
            rt.place,
            rt.state,
            rt.timing,
            electorate(*rt.cluster.cluster.voter_lists()),
            self.feed,
            rt.rejects.reject,
            lambda: memory.known,
            DuplicateDetector(
                rt.bus, rt.place, rt.boot, rt.timing.ttl, self._signal_duplicate_voter
            ),
        )

    async def run(self) -> None:
        """Vote, listen and decide until the service is stopped."""
        recording = self._rt.spawn(self._recorder.run(), "inputs")
        try:
            await self._serve()
        finally:
            recording.cancel()
            await self._recorder.close()

    async def _serve(self) -> None:
        bus = self._rt.bus
        self._distrust.load()
        await self._voter.serve()
        self._signal_other_voters()
        if votes(self._state):
            self._rt.spawn(self._distrust.run(self._voter.ask_others), "distrusted devices")
        else:
            _log.info("this place has no vote: it never leads, and only receives configurations")
        self._rt.paths.start(self._rt.spawn)
        await self._rt.paths.subscribe_pulses(self._on_pulse)
        await self._admin.serve()
        inspections = Inspections(self._rt, self._admin)
        await bus.serve(subjects.admin("inspect"), Inspection, inspections.asked)
        self._rt.spawn(inspections.forget(), "inspections")
        self._rt.spawn(self._keep_devices(), "check fence devices")
        self._rt.spawn(Overdue(self._rt, lambda: self._state, self._fences).run(), "overdue")
        self._rt.spawn(self._voter.vote(), "vote")
        self._rt.spawn(self._voter.change(list(self._rt.cluster.nodes)), "change of voters")
        self._rt.spawn(self._buckets.remember(), "buckets")
        self._rt.spawn(self._stop_memory.run(), "stops")
        self._rt.spawn(self._publisher.run(), "standings")
        rt = self._rt
        asking = rescues.watch(rt, lambda: self._state, self._voter.ask_others, self.feed)
        rt.spawn(asking, "rescues")
        addresses = rt.cluster.places()[rt.place].all_addresses() if self._rebuilt.notices else []
        port = rt.cluster.own_rescue_port(rt.place)
        rt.spawn(notices.serve(addresses, self._rebuilt.notices, port=port), "notices")
        owed = owed_events.run(bus, rt.outbox, self._debts, lambda: self._state.leading)
        rt.spawn(owed, "owed events")
        rt.spawn(relay.keep(lambda: bus_of(rt.cluster, rt.place, rt.service, rt.secrets)), "relay")
        checks = SelfChecks(rt, self._voter, lambda: self._state)
        checks.start()
        self._rt.spawn(self._watch_cluster_file(checks), "cluster file")
        self._rt.spawn(self._configurations.keep(), "configurations")
        keeping = keep_to_voters(self._rt, self._buckets, lambda: self._state.leading)
        self._rt.spawn(keeping, "keepers of the streams")
        self._rt.spawn(
            self._store.watch(
                self._on_record,
                self._on_loaded,
                self._on_spoiled,
                self._on_overrides,
                self._configurations.seen,
            ),
            "watch",
        )
        while not self._rt.stopping.is_set():
            self._feed_wall_time()
            self.feed(Tick())
            self._fences.end_overtaken()
            self._try_to_record()
            await asyncio.sleep(pace.pause(self._state, clock.monotonic()))

    async def _watch_cluster_file(self, checks: SelfChecks) -> None:
        """On a witness nobody else says what is wrong with it; on hosts their monitor does."""
        rt = self._rt
        file = Watched(rt.config_file, rt.place, home=rt.home)
        while True:
            problem = "" if rt.place in rt.cluster.nodes else await asyncio.to_thread(file.problem)
            problem = self._configurations.problem or rt.following.problem or problem
            problem = problem or self._configurations.rejected
            self._voter.notice = checks.notice() or problem
            self._voter.probes, self._voter.code = checks.failing(), checks.code()
            await self._voter.allow(PROFILES[rt.cluster.cluster.profile].ttl)
            await asyncio.sleep(ticks.until(POLL_FILE_EVERY))

    def _feed_wall_time(self) -> None:
        """The only use of wall time: failback windows, and scheduled switchovers."""
        wall = datetime.now(UTC)
        if any(one.at <= wall.timestamp() for one in self._state.overrides.stored.switchovers):
            self.feed(WallTime(wall.timestamp()))
        open_now = open_windows(self._rt.cluster, wall)
        if open_now != self._state.windows:
            self.feed(Windows(open_now))

    def feed(self, happened: Input) -> None:
        """One step of the core, and the start of whatever follows from it."""
        led, now = self._state.leading, clock.monotonic()
        happened = self._spacing.marked(self._routine.marked(happened), now)
        self._state, effects = self._recorder.decide(self._state, happened, now)
        for at, effect in enumerate(effects):
            try:
                self._effects.start(effect)
            except SpoolError as error:
                self._cannot_record(error, event_ids(effects[at:]))
                break
        if is_deferred(happened):
            if self._deferred_tick is None:
                self._deferred_tick = self._rt.spawn(self._tick_for_deferred(), "tick")
        elif effects or not is_routine(happened):
            if self._deferred_tick is not None and isinstance(happened, Tick):
                self._deferred_tick.cancel()  # this tick has served the deferred inputs
                self._deferred_tick = None
            self._publisher.collect(clock.monotonic())
            self._spacing.ran(self._state, clock.monotonic())
        if isinstance(happened, FenceDone) or (self._state.leading and not led):
            self._rt.spawn(self._tick_now(), "tick")

    async def _tick_now(self) -> None:
        """Standing for leader after a proof, and revoking as the new leader, take a tick each."""
        self.feed(Tick())

    async def _tick_for_deferred(self) -> None:
        await asyncio.sleep(self._spacing.until - clock.monotonic())
        self._deferred_tick = None
        self.feed(Tick())

    def _signal_duplicate_voter(self, problem: str) -> None:
        """Another machine answers under this place's name, or does so no more."""
        signal = HealthSignal(
            layer=Layer.HARDWARE,
            node=self._rt.place,
            observer=self._rt.place,
            probe=ProbeName.BOOTS,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.OK if problem else Health.FAILED,
            reason=problem or "one machine votes under this name",
            instance=self._rt.boot,
        )
        with contextlib.suppress(SpoolError):
            self._rt.emit(signal, entity=service_entity(self._rt.place, self._rt.service))

    def _signal_other_voters(self) -> None:
        """A cluster file with other voters than those among whom this one votes is a signal."""
        if not self._voter.misled:
            return
        _log.error("%s", self._voter.misled)
        signal = HealthSignal(
            layer=Layer.NETWORK,
            node=self._rt.place,
            observer=self._rt.place,
            probe=ProbeName.VOTERS,
            state=Health.FAILED,
            previous=Health.UNKNOWN,
            reason=self._voter.misled,
        )
        with contextlib.suppress(SpoolError):
            self._rt.emit(signal, entity=service_entity(self._rt.place, self._rt.service))

    def _signal_inputs(self, problem: str) -> None:
        """Log that inputs are recorded no more, or again. No reason to fail."""
        entity = service_entity(self._rt.place, self._rt.service)
        with contextlib.suppress(SpoolError):
            self._rt.emit(inputs_signal(self._rt.place, problem), entity=entity)

    def _cannot_record(self, error: SpoolError, unlogged: tuple[str, ...] = ()) -> None:
        """What cannot be recorded is not done: the rest of the step is dropped, we step down."""
        if self._state.recording:
            _log.critical("this decider leaves the lead to others, and only votes: %s", error)
        self._record_again_at = clock.monotonic() + RECORD_AGAIN
        if self._state.recording:
            self.feed(Recording(possible=False, unlogged=unlogged))

    def _try_to_record(self) -> None:
        """Whether events can be recorded again is found out by recording that they can."""
        if self._state.recording or clock.monotonic() < self._record_again_at:
            return
        entity = service_entity(self._rt.place, self._rt.service)
        try:
            self._rt.emit(
                HealthSignal(
                    layer=Layer.STORAGE,
                    node=self._rt.place,
                    observer=self._rt.place,
                    probe=ProbeName.SPOOL,
                    state=Health.OK,
                    previous=Health.FAILED,
                    reason="events can be recorded again; this decider may lead again",
                ),
                entity=entity,
            )
        except SpoolError as error:
            self._cannot_record(error)
        else:
            self.feed(Recording(possible=True))

    def _on_pulse(self, pulse: Pulse) -> None:
        self.feed(PulseHeard(pulse))

    async def _keep_devices(self) -> None:
        await self._fences.check_devices()
        await self._device_times.run()

    def _reconfigured(self) -> None:
        """The cluster has a new configuration. Its groups may have had a record before."""
        cluster = without_options(self._rt.cluster)
        new = [name for name in cluster.groups if name not in self._state.groups]
        records = [self._records[name] for name in new if name in self._records]
        changed = self._fences.use(self._rt.cluster)
        self.feed(Configured(cluster, self._rt.configuration, records, changed))
        self._device_times.due.set()

    def _stopped(self) -> list[str]:
        """The removed groups whose record holds an operator's stop."""
        return [
            name
            for name, seen in self._records.items()
            if name not in self._state.groups and stopped_by_operator(seen.record)
        ]

    def _on_record(self, record: Any, revision: int) -> None:
        seen = self._records[record.group] = RecordSeen(record, revision)
        self._stop_memory.note(record)
        self.feed(seen)

    def _on_spoiled(self, group: str, revision: int) -> None:
        self.feed(RecordSpoiled(group, revision))

    def _on_overrides(self, overrides: Overrides | None, revision: int) -> None:
        self.feed(OverridesSeen(overrides, revision))

    def _on_loaded(self) -> None:
        self.feed(RecordsLoaded())


async def main(runtime: Runtime) -> None:
    """The service's main function."""
    await Decider(runtime).run()
