"""Recovery's periodic reports: the pulse, the monitor's watch list, and the lease for volumes.

A change of the watchdog's health or of a group's readiness also becomes a health signal here.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping

from msgspec import UNSET

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.config import machines
from holdfast.config.volume_check import copied
from holdfast.events import Draft, Health, Layer
from holdfast.events.fields import group_entity, node_entity
from holdfast.events.health import HealthSignal
from holdfast.ids import uuid7
from holdfast.local import accounts, lease_socket, machine, ticks
from holdfast.local.pulse_turns import PulseTurns
from holdfast.probes import ProbeName
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.lease.holder import LeaseHolder
from holdfast.recovery.shell.lease.watchdog import Watchdog
from holdfast.recovery.shell.lease.watchdog_device import SocketWatchdog, device
from holdfast.recovery.shell.readiness.poller import Readiness
from holdfast.service import Runtime
from holdfast.wire import (
    Acknowledged,
    RecoveryPulse,
    Watch,
    WatchdogReport,
    WatchedResource,
)
from holdfast.wire.volumes import NodeLease

WATCH_EVERY = 2.0
WATCH_DEADLINE = 1.0
POLL_INTERVAL = 0.5
"""Seconds until it is looked whether the cluster file has volumes by now."""
ACCOUNTS_EVERY = 10.0
_log = logging.getLogger("holdfast.recovery")


class ReadinessSignals:
    """Says each change once. `emit` takes an event."""

    def __init__(self, node: str, emit: Callable[[Draft], object]) -> None:
        self._node, self._emit = node, emit
        self._published: dict[tuple[str, ProbeName], tuple[Health, Draft]] = {}
        """By group and probe, the last signal, unless that was ok."""
        self._bases: dict[str, object] = {}

    def see(self, groups: Mapping[str, Readiness]) -> None:
        """How every group stands now."""
        self._published = {
            key: published for key, published in self._published.items() if key[0] in groups
        }
        before, self._bases = self._bases, {name: one.basis() for name, one in groups.items()}
        for name, readiness in groups.items():
            if self._bases[name] != before.get(name):
                for signal in readiness.signals():
                    self._see(name, readiness, *signal)
                if published := self._published.get((name, ProbeName.INSTANCE)):
                    readiness.instance.signalled(published[1])

    def _see(
        self, group: str, readiness: Readiness, probe: ProbeName, health: Health, reason: str
    ) -> None:
        previous, before = self._published.get((group, probe), (Health.OK, None))
        if health in (previous, Health.UNKNOWN):
            return
        signal = HealthSignal(
            layer=Layer.APPLICATION,
            node=self._node,
            observer=self._node,
            probe=probe,
            state=health,
            previous=previous,
            reason=reason,
        )
        incident, cause = (before.correlation, before.id) if before else (None, None)
        if (probe, health) == (ProbeName.REHEARSAL, Health.FAILED) and readiness.rehearsal:
            incident, cause = readiness.rehearsal.incident, readiness.rehearsal.event
        entity = group_entity(group)
        draft = Draft(id=uuid7(), data=signal, entity=entity, incident=incident, cause=cause)
        self._emit(draft)
        if health is not Health.OK:
            self._published[group, probe] = health, draft
        else:
            del self._published[group, probe]


class WatchdogSignals:
    """Says it once; another reason is no news. `emit` takes an event."""

    def __init__(self, place: str, boot: str, emit: Callable[[Draft], object]) -> None:
        self._place, self._boot, self._emit = place, boot, emit
        self._failed: Draft | None = None

    def see(self, report: WatchdogReport | None) -> None:
        """What the watchdog reports now; None for a node without one."""
        problem = report.problem if report is not None else ""
        before = self._failed
        if bool(problem) == (before is not None):
            return
        signal = HealthSignal(
            layer=Layer.HARDWARE,
            node=self._place,
            observer=self._place,
            probe=ProbeName.WATCHDOG,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.FAILED if before else Health.UNKNOWN,
            reason=problem or "it works again",
            instance=self._boot,
        )
        draft = Draft(
            id=uuid7(),
            data=signal,
            entity=node_entity(self._place),
            incident=before.correlation if before else None,
            cause=before.id if before else None,
        )
        self._failed = draft if problem else None
        self._emit(draft)


def _in_virtual_machine(rt: Runtime) -> bool:
    """Whether a hypervisor shows below this node. A simulated watchdog marks a simulated host."""
    watchdog = rt.cluster.nodes[rt.place].watchdog
    simulated = watchdog is not None and isinstance(device(watchdog.device), SocketWatchdog)
    if simulated or not machine.is_virtual():
        return False
    for risk in machines.risks(rt.cluster, rt.place, detected=True):
        _log.warning("%s", risk)
    return True


class Reporter:
    """Level-triggered: all is said again and again, so a lost message heals with the next."""

    def __init__(
        self,
        rt: Runtime,
        lease: LeaseHolder,
        watchdog: Watchdog,
        emit: Callable[[Draft], object],
    ) -> None:
        self._rt, self._lease, self._watchdog = rt, lease, watchdog
        self._watchdog_signals = WatchdogSignals(rt.place, rt.boot, emit)
        self._readiness_signals = ReadinessSignals(rt.place, emit)
        self._virtual = _in_virtual_machine(rt)
        self._accounts = ""
        self.actors: Mapping[str, Actor] = {}
        self.leaving: Callable[[], str] = str
        """Why nothing is started here any more; empty: all is as ever."""
        self.booting: Callable[[], str] = str
        """What the boot of the machine still waits for."""
        self.changed = asyncio.Event()
        self.turns = PulseTurns(rt.timing, second=False)
        self._watch_changed = asyncio.Event()
        self._watched: list[WatchedResource] = []
        self._migrating: list[str] = []
        self._monitored: set[str] = set()
        """The groups of the last Watch that was answered or given up, and of one on its way.
        Those that migrate are left out: the monitor expects their end."""
        self._watch_ended = asyncio.Event()

    def group_changed(self) -> None:
        """Told at once: a monitor that hears of a stop too late takes it for a failure."""
        self._compare_watched()
        self.changed.set()

    async def unwatched(self, group: str) -> None:
        """Wait until the monitor expects the end of a group, or has not answered in time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(2 * WATCH_DEADLINE):
                while group in self._monitored:
                    self._watch_ended.clear()
                    await self._watch_ended.wait()

    async def run_pulse(self) -> None:
        """Send pulses until cancelled: at each turn, and at once on a change."""
        while True:
            self.changed.clear()
            self._compare_watched()
            self._watchdog_signals.see(self._watchdog.report())
            self._readiness_signals.see({n: one.readiness for n, one in self.actors.items()})
            await self._rt.paths.beat(self._pulse(), within=self._rt.timing.pulse_every)
            busy = sum(one.state.work is not None for one in self.actors.values())
            await self.turns.wait(self.changed, busy)

    async def run_accounts(self) -> None:
        """Keep the pulse's digest of the host's accounts up to date until cancelled."""
        while True:
            with contextlib.suppress(OSError):
                self._accounts = await asyncio.to_thread(accounts.digest)
            await asyncio.sleep(ticks.until(ACCOUNTS_EVERY))

    async def run_watch(self) -> None:
        """Tell the monitor what runs until cancelled: every WATCH_EVERY, at once on a change."""
        while True:
            self._watch_changed.clear()
            watch = self._watch()
            groups = {one.group for one in watch.resources} - set(self._migrating)
            self._monitored |= groups
            subject = subjects.command(self._rt.place, "monitor")
            try:
                reply = await self._rt.bus.request(
                    subject, watch, Acknowledged, timeout=WATCH_DEADLINE
                )
                if not reply.ok:
                    _log.error("the monitor refuses to watch: %s", reply.error)
            except BusError as error:  # the monitor reports it if no list reaches it
                _log.debug("the monitor did not answer: %s", error.problem)
            self._monitored = groups
            self._watch_ended.set()
            await ticks.wait(self._watch_changed, WATCH_EVERY)

    async def run_lease(self) -> None:
        """Tell the storage service the end of the lease until cancelled, with each renewal.

        Volumes of this node answer nobody without it. Nothing to do while there are none.
        """
        subject = subjects.command(self._rt.place, "storage_replication")
        folders = self._rt.home.state / "storage_replication"
        while True:
            here = [
                n for n, one in copied(self._rt.cluster).items() if self._rt.place in one.members
            ]
            if not here:
                await asyncio.sleep(ticks.until(POLL_INTERVAL))
                continue
            lease = NodeLease(
                node=self._rt.place,
                boot=self._rt.boot,
                since=self._lease.tenure.since,
                valid_until=self._lease.published_until,
            )
            for name in here:
                lease_socket.send(folders / name, lease.since, lease.valid_until)
            with contextlib.suppress(BusError):
                await self._rt.bus.publish(subject, lease)
            await asyncio.sleep(self._rt.timing.renew_every)

    def _watch(self) -> Watch:
        throttles = {n: one.throttle() for n, one in self.actors.items() if n in self._migrating}
        return Watch(
            node=self._rt.place,
            boot=self._rt.boot,
            resources=self._watched,
            processes=[one for actor in self.actors.values() for one in actor.processes()],
            migrating=throttles or UNSET,
        )

    def _pulse(self) -> RecoveryPulse:
        return RecoveryPulse(
            node=self._rt.place,
            boot=self._rt.boot,
            now=clock.monotonic(),
            term=self._lease.term,
            lease_valid=self._lease.tenure.held,
            groups=[actor.report() for actor in self.actors.values()],
            watchdog=self._watchdog.report(),
            machine=machine.described(),
            virtual=self._virtual or UNSET,
            accounts=self._accounts or UNSET,
            looks=True,
            follows=True,
            leaving=self.leaving(),
            booting=self.booting(),
            configuration=self._rt.configuration,
            configuration_problem=self._rt.following.problem,
            lease_until=self._lease.valid_until,
            lease_kept_for=self._lease.kept_for,
        )

    def _compare_watched(self) -> None:
        watched = [resource for actor in self.actors.values() for resource in actor.watched()]
        migrating = [name for name, actor in self.actors.items() if actor.state.sending()]
        if (watched, migrating) != (self._watched, self._migrating):
            self._watched, self._migrating = watched, migrating
            self._watch_changed.set()
