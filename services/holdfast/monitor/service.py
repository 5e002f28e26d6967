"""The monitor service: runs the probes, emits their signals, sends the pulse, serves `Watch`."""

import asyncio
import logging
from collections import deque

from holdfast import clock
from holdfast.bus import subjects
from holdfast.checks import names
from holdfast.config import ClusterFile, moving, ordering
from holdfast.config.comparison import same
from holdfast.config.model import Resource
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.events.fields import resource_entity
from holdfast.ids import uuid7
from holdfast.kinds.ocf import times
from holdfast.kinds.systemd import packages
from holdfast.limits import MAX_CHECKS
from holdfast.local import boot, machine, ticks
from holdfast.local.descriptors import allow_descriptors
from holdfast.local.pulse_turns import PulseTurns
from holdfast.monitor.core import signals
from holdfast.monitor.core.migrations import Migrations
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.core.overview import overview
from holdfast.monitor.core.pauses import Pauses, Reach
from holdfast.monitor.shell.probes import Probe, host_probes, providers, resource_probes
from holdfast.monitor.shell.probes.certificates import CertificatesProbe, named_in
from holdfast.monitor.shell.probes.cluster_file import ClusterFileProbe
from holdfast.monitor.shell.probes.guests import Guests, is_hypervisor
from holdfast.monitor.shell.probes.hardware import OtherBoards
from holdfast.monitor.shell.probes.own_services import OwnServicesProbe
from holdfast.monitor.shell.probes.peers import PathsProbe, PeersProbe
from holdfast.monitor.shell.probes.places import Current
from holdfast.monitor.shell.probes.rescues import RescueProbe
from holdfast.monitor.shell.probes.strain import Strains
from holdfast.monitor.shell.probes.watching import WatchingProbe
from holdfast.monitor.shell.started import StartedSections
from holdfast.monitor.shell.supervisor import Supervisor
from holdfast.service import Runtime
from holdfast.wire import Acknowledged, MonitorPulse, Pulse, RecoveryPulse, Watch, WatchedResource
from holdfast.wire.observations import ObservationsReply, ObservationsRequest

MAX_UNSPOOLED = 1024
"""Events kept in memory while the disk takes none; beyond, the oldest is given up, and logged."""
NEW_CHECKS_EVERY = 10.0
"""Seconds between the trials of a new check that the running resource has not passed yet."""
_log = logging.getLogger("holdfast.monitor")


class NotANode(HoldfastError):
    """The monitor was started at a place that is no host."""


async def main(rt: Runtime) -> None:
    """Observe this node until told to stop."""
    if rt.place not in rt.cluster.nodes:
        raise NotANode(
            f"{rt.place} is not one of the nodes ({', '.join(rt.cluster.nodes)})",
            place="--place",
            cure="run the monitor on nodes only; a witness has nothing to observe",
        )
    await Monitor(rt).run()


class Monitor:
    """One node's monitor."""

    def __init__(self, rt: Runtime) -> None:
        self._rt = rt
        self._commands = subjects.command(rt.place, "monitor")
        self._state = signals.State(observer=rt.place)
        self._changed = asyncio.Event()
        self._turns = PulseTurns(rt.timing, second=True)
        now, uptime = clock.monotonic(), boot.uptime()
        self._booted = None if uptime is None else now - uptime
        self._unspooled: deque[Draft] = deque()
        peers = [node for node in rt.cluster.nodes if node != rt.place]
        self._peers = PeersProbe(rt.place, peers, rt.timing, lambda: rt.bus.connected)
        self._started = StartedSections(rt.state, rt.boot, rt.place)
        self._ask_agents, self._try_checks = asyncio.Event(), asyncio.Event()
        self._probed: dict[str, Resource | None] = {}
        """By entity, the section from which the probes of a resource were made."""
        self._strains = Strains(rt.place)
        self._guests = Guests()
        self._migrations = Migrations()
        self._pauses = Pauses(self._reach, packages.being_changed)
        self._other_boards = OtherBoards()
        self._watching = WatchingProbe(rt.place)
        self._supervisor = Supervisor(self._report, self._probes_of, self._ended, rt.bus.on_fault)

    async def run(self) -> None:
        """Start the probes, listen, and send pulses until stopping."""
        rt = self._rt
        rt.paths.start(rt.spawn)
        rt.spawn(names.keep_known(lambda: rt.cluster, rt.place), "names")
        asking = times.keep_learning(lambda: rt.cluster, rt.place, self._ask_agents, self._retime)
        rt.spawn(asking, "times of agents")
        rt.spawn(self._adopt_checks(), "new checks")
        self._cluster, rt.reconfigured = rt.cluster, self._reconfigured
        self._of_host: list[asyncio.Task[None]] = []
        self._start_host_probes()
        self._supervisor.start([self._peers, self._watching])
        self._supervisor.start([ClusterFileProbe(rt.place, rt.config_file, rt.home)])
        own = OwnServicesProbe(rt.place, lambda: rt.cluster, rt.home.state, rt.secrets)
        self._supervisor.start([own, RescueProbe(rt.place, lambda: rt.cluster, rt.home.state)])
        # The own nats-server, and those of places that have no monitor.
        asked = {rt.place: rt.cluster.nodes[rt.place], **rt.cluster.witnesses}
        servers = {name: (one.address, one.bus.client_port) for name, one in asked.items()}
        expiry = CertificatesProbe(
            rt.place, rt.secrets, servers, lambda: named_in(rt.cluster, rt.secrets)
        )
        self._supervisor.start([expiry])
        if rt.cluster.networks:
            self._supervisor.start([PathsProbe(rt.place, rt.paths.up, rt.timing)])
        try:
            await rt.paths.subscribe_pulses(self._on_pulse)
            await rt.bus.serve(self._commands, Watch | ObservationsRequest, self._asked)
            while not rt.stopping.is_set():
                for seen in self._migrations.due(clock.monotonic()):
                    self._observe(seen)
                for seen in self._pauses.due(clock.monotonic()):
                    self._observe(seen)
                self._look_anew(self._pauses.take_stale())
                self._spool()
                await self._pulse()
                await self._turns.wait(self._changed)
        finally:
            await self._supervisor.stop()

    def _probes_of(self, watched: WatchedResource) -> list[Probe]:
        section = self._probed[_entity(watched)] = self._section(self._rt.cluster, watched)
        probes = resource_probes(section, self._rt.place, watched, self._strains.sampled)
        probes = self._guests.extend(probes, self._rt.cluster, watched)
        storage = moving.storage(self._rt.cluster, watched.group, self._rt.place)
        return self._strains.around(probes, section, watched, storage)

    def _section(self, cluster: ClusterFile, watched: WatchedResource) -> Resource | None:
        return times.timed(self._started.section(cluster, watched))

    def _retime(self) -> None:
        """Make new probes for the resources that have other checks or agents' times now."""
        running = {_entity(one): one for one in self._supervisor.watched()}
        self._look_anew(
            {
                entity
                for entity, watched in running.items()
                if not same(self._probed.get(entity), self._section(self._rt.cluster, watched))
            }
        )

    async def _adopt_checks(self) -> None:
        """Let the checks that were added to running resources count, once they pass."""
        while True:
            await self._try_checks.wait()
            self._try_checks.clear()
            cluster, running = self._rt.cluster, self._supervisor.watched()
            settled = [await self._started.adopt_checks(cluster, watched) for watched in running]
            self._retime()
            if not all(settled):
                await ticks.wait(self._try_checks, NEW_CHECKS_EVERY)
                self._try_checks.set()

    def _reconfigured(self) -> None:
        """The cluster file is another one now."""
        old, new, section = self._cluster, self._rt.cluster, self._section
        self._cluster = new
        self._ask_agents.set()
        self._try_checks.set()
        running = self._supervisor.watched()
        changed = {
            _entity(one) for one in running if not same(section(old, one), section(new, one))
        }
        self._look_anew(changed)
        for entity in changed:
            self._pauses.forget_checks(entity)
        if not same(self._read_by_host_probes(old), self._read_by_host_probes(new)):
            self._start_host_probes()

    def _read_by_host_probes(self, cluster: ClusterFile) -> dict[str, object]:
        return {
            "fence": cluster.nodes[self._rt.place].fence,
            "routed": providers.addresses(cluster, self._rt.place),
            "guests": is_hypervisor(cluster, self._rt.place),
            "monitor": cluster.monitor,
            "volumes": cluster.volumes,
        }

    def _start_host_probes(self) -> None:
        probes = host_probes(self._current, self._rt.place, self._rt.state)
        self._supervisor.retire(self._of_host, probes)
        self._of_host = self._supervisor.start(probes)
        self._other_boards.wake(probes)

    def _current(self) -> Current:
        return Current(self._rt.cluster, self._supervisor.watched())

    # --- observations --------------------------------------------------------------------------

    def _report(self, seen: Observation) -> None:
        if self._migrations.admits(seen, clock.monotonic()):
            for counting in self._pauses.take(seen, clock.monotonic()):
                self._observe(counting)

    def _look_anew(self, entities: set[str]) -> None:
        self._supervisor.replace_probes(lambda watched: _entity(watched) in entities)

    def _reach(self, entity: str) -> Reach:
        _, group, name = entity.split("/")
        running = (watched for watched in self._supervisor.watched() if watched.group == group)
        found = {one.resource: self._section(self._rt.cluster, one) for one in running}
        sections = {name: section for name, section in found.items() if section is not None}
        filed = self._rt.cluster.groups[group].resources if group in self._rt.cluster.groups else {}
        dependents = ordering.with_dependents(filed, name) if name in filed else [name]
        if getattr(sections.get(name), "unit", "").endswith(".timer"):  # nothing needs a timer
            return Reach(max(one.start_timeout for one in sections.values()), [entity], [entity])
        return Reach(
            start_timeout=max((one.start_timeout for one in sections.values()), default=0.0),
            dependents=[resource_entity(group, other) for other in dependents],
            group=[resource_entity(group, other) for other in found],
        )

    def _observe(self, seen: Observation) -> None:
        self._state, drafts = signals.observe(self._state, seen, clock.monotonic(), uuid7)
        for draft in drafts:
            _log.info("%s: %s", draft.entity, seen.reason)
            self._unspooled.append(draft)
        if drafts:
            self._changed.set()
            self._spool()

    def _ended(self, old: WatchedResource, new: WatchedResource | None) -> None:
        entity = _entity(old)
        self._migrations.forget(entity)
        if new is None:
            self._probed.pop(entity, None)
        for seen in self._pauses.forget(entity, clock.monotonic()):
            self._observe(seen)
        if new is None:
            self._state = signals.forget(self._state, entity)
        else:
            self._state = signals.reset(self._state, entity, new.instance)
        self._changed.set()

    def _spool(self) -> None:
        """Spool what was signalled, in order. A full disk delays the event log, never the pulse."""
        while self._unspooled:
            try:
                self._rt.outbox.emit(self._unspooled[0])
            except HoldfastError as error:
                if len(self._unspooled) > MAX_UNSPOOLED:
                    lost = self._unspooled.popleft()
                    _log.critical("event %s is lost, it cannot be recorded: %s", lost.id, error)
                return
            self._unspooled.popleft()

    # --- the pulse -----------------------------------------------------------------------------

    async def _pulse(self) -> None:
        self._changed.clear()
        now = clock.monotonic()
        pulse = MonitorPulse(
            node=self._rt.place,
            boot=self._rt.boot,
            now=now,
            signals=signals.pulse_signals(self._state),
            machine=machine.described(),
            uptime=None if self._booted is None else now - self._booted,
        )
        await self._rt.paths.beat(pulse, within=self._rt.timing.pulse_every)

    # --- messages in ---------------------------------------------------------------------------

    def _on_pulse(self, pulse: Pulse) -> None:
        if self._peers.heard(pulse.node):
            if isinstance(pulse, MonitorPulse) and pulse.service == "monitor":
                self._other_boards.heard(pulse.node, pulse.signals)
        elif pulse.node != self._rt.place:
            reason = f"a pulse of {pulse.node}, which is not in this cluster file"
            self._rt.rejects.reject(subjects.PULSES, "forged", reason)
        elif isinstance(pulse, RecoveryPulse) and pulse.boot == self._rt.boot:
            self._turns.heard_other(clock.monotonic())
            self._watching.heard(pulse)

    async def _asked(
        self, request: Watch | ObservationsRequest
    ) -> Acknowledged | ObservationsReply:
        if isinstance(request, ObservationsRequest):
            return overview(self._state, self._supervisor.latest())
        return await self._watch(request)

    async def _watch(self, watch: Watch) -> Acknowledged:
        kind, problem = _refusal(watch, self._rt.place, self._rt.boot)
        if problem:
            self._rt.rejects.reject(self._commands, kind, problem)
            return Acknowledged(ok=False, error=problem)
        if not self._supervisor.observes(watch.resources):
            await self._rt.catch_up()  # they run as recovery's cluster file has them
        self._migrations.watch(watch.migrating or {}, clock.monotonic())
        allow_descriptors(len(watch.resources) * (1 + MAX_CHECKS))  # its process, and its checks
        self._strains.watch(watch)
        self._started.note(self._rt.cluster, watch.resources)
        if not self._supervisor.observes(watch.resources):
            self._try_checks.set()  # the file may have changed while the monitor was down
        self._supervisor.watch(watch.resources)
        self._started.only(watch.resources)
        self._watching.accepted()
        return Acknowledged(ok=True)


def _entity(watched: WatchedResource) -> str:
    return resource_entity(watched.group, watched.resource)


def _refusal(watch: Watch, node: str, boot: str) -> tuple[str, str]:
    """Why a Watch is not obeyed, as the kind of rejection and its reason; ("", "") if it is."""
    if watch.node != node:
        return "stale", f"meant for node {watch.node}, this is {node}"
    if watch.boot != boot:
        return "stale", f"meant for boot {watch.boot} of {node}, this is boot {boot}"
    keys = [(resource.group, resource.resource) for resource in watch.resources]
    if len(set(keys)) != len(keys):
        return "malformed", "it names a resource twice"
    for resource in watch.resources:
        if resource.pid and not resource.instance.startswith(f"{resource.pid}:"):
            return "malformed", f"instance {resource.instance} is not one of pid {resource.pid}"
    return "", ""
