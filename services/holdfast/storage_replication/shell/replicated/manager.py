"""All replicated volumes of which this node has a copy, and their gauges."""

import asyncio
import os
from collections.abc import Callable, Collection, Coroutine, Iterable
from functools import partial
from typing import Any, NamedTuple

from msgspec import UNSET

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.debts import Debts
from holdfast.config.volume_check import replicated
from holdfast.config.volumes import ReplicatedVolume
from holdfast.outbox import owed_events
from holdfast.service import Runtime
from holdfast.storage_replication import control
from holdfast.storage_replication.control import MemberState, State
from holdfast.storage_replication.core import differences
from holdfast.storage_replication.core.pulse import pulse
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.filesystems import FilesystemGrowth
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated import copy_checks, last_known, removal
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.creation import AutoCreation
from holdfast.storage_replication.shell.replicated.local_copy import (
    INSTANCE,
    LocalCopy,
    local_copy_of,
)
from holdfast.storage_replication.shell.replicated.requests import carry_out
from holdfast.storage_replication.shell.replicated.verification import Verification
from holdfast.storage_replication.shell.reports import Reports
from holdfast.structs import replace
from holdfast.telemetry.metrics import MEMBER, VOLUME
from holdfast.timing import Clocks
from holdfast.volumes import VolumeRecord, VolumeStore
from holdfast.wire import Acknowledged, MonitorPulse, Pulse, RecoveryPulse, VolumeOrder
from holdfast.wire.volumes import NodeLease, VolumeAnswer, VolumePulse, VolumeRequest
lazy from holdfast.telemetry.otlp import Telemetry

WRITER_TELLS_WITHIN = 3.0
"""Seconds that the writer of a record has to publish its events, before other nodes do."""
Spawn = Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]]


Values = Iterable[tuple[float, dict[str, str]]]


class Gauge(NamedTuple):
    """`read` gets what the primary's data path said last, and the record as it is seen there."""

    name: str
    unit: str
    read: Callable[[State, VolumeRecord], Values]


def _per_member(value: Callable[[MemberState], float]) -> Callable[[State, VolumeRecord], Values]:
    def read(state: State, _: VolumeRecord) -> Values:
        return [(value(one), {MEMBER: name}) for name, one in state.members.items()]

    return read


GAUGES = (
    Gauge("holdfast.volume.lag", "By", _per_member(lambda member: member.lag_bytes)),
    Gauge("holdfast.volume.lag.age", "s", _per_member(lambda member: member.lag_seconds)),
    Gauge("holdfast.volume.resync", "By", _per_member(lambda member: member.behind)),
    Gauge("holdfast.volume.in_sync", "{copy}", lambda _, record: [(len(record.in_sync), {})]),
    Gauge("holdfast.volume.frozen", "1", lambda state, _: [(int(bool(state.frozen)), {})]),
)
"""docs/metrics.md says what they mean."""


def register_gauges(telemetry: Telemetry, agents: Collection[Agent]) -> None:
    """Report them from now on."""
    for gauge in GAUGES:
        telemetry.gauges(gauge.name, gauge.unit, partial(_read_gauge, gauge, agents))
    telemetry.gauges("holdfast.volume.rescue.loss", "s", partial(_rescue_losses, agents))


def _rescue_losses(agents: Collection[Agent]) -> Values:
    for agent in list(agents):
        state = agent.supervisor.state
        for member, seconds in agent.distant.losses().items() if state and state.leads else ():
            yield seconds, {VOLUME: agent.volume, MEMBER: member}


def _read_gauge(gauge: Gauge, agents: Collection[Agent]) -> Values:
    """From another thread: each attribute is looked at once, and a volume may be added."""
    for agent in list(agents):
        state, record = agent.supervisor.state, agent.record
        if state is None or record is None or state.role != "primary":
            continue
        for value, attributes in gauge.read(state, record):
            yield value, {VOLUME: agent.volume, **attributes}


class ReplicatedVolumes:
    """`changed` is called when the pulse has news."""

    def __init__(self, rt: Runtime, epoch_store: EpochStore, changed: Callable[[], None]) -> None:
        self._rt, self._epoch_store, self._changed = rt, epoch_store, changed
        self.reports = Reports(rt.place, rt.outbox.emit, changed)
        self._debts = Debts()
        rt.outbox.note_owed = self._debts.note
        store = VolumeStore(rt.bus, self._debts)
        self.record_store = RecordStore(store, self._recorded, self.reports.tell)
        self.agents: dict[str, Agent] = {}
        self._creations: dict[str, AutoCreation] = {}
        self._filesystems: dict[str, FilesystemGrowth] = {}
        self._verifications: dict[str, Verification] = {}
        self._tasks: dict[str, list[asyncio.Task[None]]] = {}
        self._subscribed: set[str] = set()
        """Nodes whose pulses are heard."""
        self.configure()
        for name, known in epoch_store.volumes.items():
            active = known.active and known.mark.boot == rt.boot
            if active and name not in self.agents and (copy := removal.load_copy(rt.state / name)):
                self._add(copy)
        if rt.telemetry is not None:
            register_gauges(rt.telemetry, self.agents.values())

    async def tell_owed(self) -> None:
        """Publish, until cancelled, what any node has stored in a record and has not told (I14)."""
        await owed_events.run(
            self._rt.bus, self._rt.outbox, self._debts, patience=WRITER_TELLS_WITHIN
        )

    def configure(self) -> list[str]:
        """Take over the configuration: sizes, clients, and the volumes of this node that are new,
        whose names are returned."""
        rt, new = self._rt, []
        for name, config in self._configured().items():
            if (agent := self.agents.get(name)) is None:
                self._add(local_copy_of(rt.cluster, name, config, rt.place, rt.state, rt.secrets))
                new.append(name)
            else:
                agent.copy.config = replace(
                    agent.copy.config,
                    size=config.size,
                    nbd_clients=config.nbd_clients,
                    verify_every=config.verify_every,
                    distant_lag=config.distant_lag,
                )
                agent.growth.wake()
        return new

    def _configured(self) -> dict[str, ReplicatedVolume]:
        rt = self._rt
        return {n: one for n, one in replicated(rt.cluster).items() if rt.place in one.members}

    def _add(self, copy: LocalCopy) -> None:
        rt, name = self._rt, copy.volume
        agent = self.agents[name] = Agent(
            copy, rt.boot, self.record_store, self._epoch_store, self.reports
        )
        agent.changed = self._changed
        agent.thresholds = lambda: rt.cluster.monitor
        self._creations[name] = AutoCreation(
            copy,
            self.record_store,
            self._epoch_store,
            self.reports,
            pulse_valid_for=rt.timing.suspect_after,
            changed=self._changed,
        )

        def served_size() -> int:
            state = agent.supervisor.state
            return state.size if state is not None and state.role == "primary" else 0

        self._filesystems[name] = FilesystemGrowth(
            name, rt.place, str(copy.socket), lambda: rt.cluster, served_size
        )
        self._verifications[name] = Verification(
            agent, lambda: rt.cluster, lambda: any(one.busy for one in self._verifications.values())
        )
        self.reports.listeners[name] = self._verifications[name].on_event
        if agent.in_use:
            removal.save_copy(copy)

    def start(self, names: list[str], spawn: Spawn) -> None:
        """Keep the data paths of those volumes running, and end those of removed volumes."""
        for name in names:
            agent = self.agents[name]
            for earlier in self._tasks.get(name, ()):
                earlier.cancel()
            self._tasks[name] = [
                spawn(agent.run(), f"volume {name}"),
                spawn(self._filesystems[name].run(), f"file system of {name}"),
                spawn(self._verifications[name].run(), f"verifies of {name}"),
                spawn(copy_checks.run(agent), f"files of {name}"),
                spawn(last_known.run(agent), f"state of {name}"),
            ]
            if (record := self.record_store.record(name)) is not None:
                agent.recorded(record)
        if names:
            spawn(self._found(names, spawn), f"new volumes {' '.join(names)}")
        self.drop_removed(spawn)

    def drop_removed(self, spawn: Spawn) -> None:
        """Let go of the volumes that the configuration no longer has, unless they are in use."""
        configured = self._configured()
        for name, agent in list(self.agents.items()):
            if name in self._tasks and name not in configured and not agent.in_use:
                for task in self._tasks.pop(name):
                    task.cancel()
                del self.agents[name], self._creations[name], self._filesystems[name]
                del self._verifications[name], self.reports.listeners[name]
                self.reports.forget_members(name)
                self.reports.forget(name)
                self._changed()
                ending = removal.end_data_path(agent.copy.folder, starting=True)
                self._tasks[name] = [spawn(ending, f"end of {name}")]
        for socket in self._rt.state.glob(f"*/{control.SOCKET}"):
            name = socket.parent.name
            if name not in self.agents and name not in self._tasks:
                self._tasks[name] = [spawn(removal.end_data_path(socket.parent), f"end of {name}")]

    async def order(self, order: VolumeOrder, spawn: Spawn) -> Acknowledged:
        """Carry out an order for one of `agents`."""
        agent = self.agents[order.volume]
        if order.action == "activate" and not agent.in_use:
            removal.save_copy(agent.copy)
        try:
            return await agent.order(order)
        finally:
            self.drop_removed(spawn)

    def lease(self, lease: NodeLease) -> None:
        """Recovery renewed the node's lease."""
        if (lease.node, lease.boot) != (self._rt.place, self._rt.boot):
            subject = subjects.command(self._rt.place, "storage_replication")
            self._rt.rejects.reject(subject, "stale", f"a lease of {lease.node}, {lease.boot}")
            return
        for agent in self.agents.values():
            agent.lease(lease)

    async def _found(self, names: list[str], spawn: Spawn) -> None:
        """Once the records are seen: make what is new. Others are heard for that, and for distant
        copies."""
        await self.record_store.loaded.wait()
        new = [name for name in names if name in self.agents and not self.record_store.record(name)]
        distant = [name for name, agent in self.agents.items() if agent.copy.distant]
        others = {node for name in new + distant for node in self.agents[name].copy.config.members}
        for node in sorted(others - {self._rt.place} - self._subscribed):
            self._subscribed.add(node)
            await self._rt.bus.subscribe(subjects.pulse(node), Pulse, self._on_pulse)
        for name in new:
            if name in self._creations:
                self._tasks[name].append(spawn(self._creations[name].run(), f"new volume {name}"))

    def _on_pulse(self, pulse: MonitorPulse | RecoveryPulse) -> None:
        if isinstance(pulse, MonitorPulse):
            for one in pulse.volumes:
                if one.volume in self._creations:
                    self._creations[one.volume].on_pulse(pulse.node, one)
                    self.agents[one.volume].distant.hear(one)

    def pulses(self) -> list[VolumePulse]:
        """How the volumes stand."""
        now = clock.read()
        return [self._pulse(agent, now) for agent in self.agents.values()]

    def _pulse(self, agent: Agent, now: Clocks) -> VolumePulse:
        copy, record = agent.copy, agent.record
        creation, filesystem = self._creations[copy.volume], self._filesystems[copy.volume]
        problem = agent.supervisor.problem if record else creation.problem
        outside = record is not None and copy.node not in record.members
        differs, differs_from = differences.known(record, copy.node) if record else (0, "")
        state = agent.supervisor.state
        return replace(
            agent.distant.shown(pulse(copy, record, state, problem, now, creation.blank)),
            differs=differs,
            differs_from=differs_from,
            undoes_repairs=state is not None,
            filled=filesystem.filled,
            attached_by=filesystem.attached_by,
            not_grown=(agent.growth.problem or filesystem.problem)[:500],
            export_lost=agent.arrivals.lost or UNSET,
            never_member=outside and not os.path.exists(copy.folder / INSTANCE),
        )

    def _recorded(self, record: VolumeRecord) -> None:
        if record.volume in self.agents:
            self.agents[record.volume].recorded(record)

    async def asked(self, request: VolumeRequest) -> VolumeAnswer:
        """Carry out an operator's request."""
        agent = self.agents.get(request.volume)
        if agent is None:
            return VolumeAnswer(
                ok=False, text=f"{self._rt.place} has no copy of a volume {request.volume}"
            )
        return await carry_out(agent, request, self._verifications[request.volume].begin)
