"""All replicated volumes of which this node has a copy."""

from collections.abc import Callable, Coroutine
from typing import Any

from holdfast import clock
from holdfast.bus import subjects
from holdfast.config.volume_check import replicated
from holdfast.service import Runtime
from holdfast.storage_replication.memory import Memory
from holdfast.storage_replication.replicated.agent import Agent
from holdfast.storage_replication.replicated.founding import Founding
from holdfast.storage_replication.replicated.measures import measure
from holdfast.storage_replication.replicated.place import place_of
from holdfast.storage_replication.replicated.pulse import pulse
from holdfast.storage_replication.replicated.register import Register
from holdfast.storage_replication.replicated.reports import Reports
from holdfast.storage_replication.replicated.requests import carry_out
from holdfast.volumes import VolumeRecord, VolumeStore
from holdfast.wire import HandsPulse, MonitorPulse, Pulse
from holdfast.wire.volumes import NodeLease, VolumeAnswer, VolumePulse, VolumeRequest

Spawn = Callable[[Coroutine[Any, Any, None], str], object]


class Fleet:
    """`changed` is called when the pulse has news."""

    def __init__(self, rt: Runtime, memory: Memory, changed: Callable[[], None]) -> None:
        self._rt, self._memory, self._changed = rt, memory, changed
        self.reports = Reports(rt.place, rt.outbox.emit, changed)
        self.register = Register(VolumeStore(rt.bus), self._recorded)
        self.agents: dict[str, Agent] = {}
        self._founding: dict[str, Founding] = {}
        self._heard: set[str] = set()
        """Nodes whose pulses are heard."""
        self.look()
        if rt.telemetry is not None:
            measure(rt.telemetry, self.agents.values())

    def look(self) -> list[str]:
        """The volumes of this node that are new in the cluster file. One that is taken out of it is
        kept until the next start of this service: it may be in use."""
        rt = self._rt
        mine = {n: one for n, one in replicated(rt.cluster).items() if rt.place in one.members}
        new = [name for name in mine if name not in self.agents]
        for name in new:
            place = place_of(rt.cluster, name, mine[name], rt.place, rt.state, rt.secrets)
            agent = Agent(place, rt.boot, self.register, self._memory, self.reports)
            agent.changed = self._changed
            self.agents[name] = agent
            self._founding[name] = Founding(
                place,
                self.register,
                self._memory,
                self.reports,
                heard_for=rt.timing.suspect_after,
                changed=self._changed,
            )
        return new

    def start(self, names: list[str], spawn: Spawn) -> None:
        """Keep the data paths of those volumes running."""
        for name in names:
            agent = self.agents[name]
            spawn(agent.run(), f"volume {name}")
            if (record := self.register.record(name)) is not None:
                agent.recorded(record)
        if names:
            spawn(self._found(names, spawn), f"new volumes {' '.join(names)}")

    def lease(self, lease: NodeLease) -> None:
        """Recovery renewed the node's lease."""
        if (lease.node, lease.boot) != (self._rt.place, self._rt.boot):
            subject = subjects.command(self._rt.place, "storage_replication")
            self._rt.rejects.reject(subject, "stale", f"a lease of {lease.node}, {lease.boot}")
            return
        for agent in self.agents.values():
            agent.lease(lease)

    async def _found(self, names: list[str], spawn: Spawn) -> None:
        """Once the records are seen: make what is new. Others are heard for that only."""
        await self.register.loaded.wait()
        new = [name for name in names if self.register.record(name) is None]
        others = {node for name in new for node in self.agents[name].place.config.members}
        for node in sorted(others - {self._rt.place} - self._heard):
            self._heard.add(node)
            await self._rt.bus.subscribe(subjects.pulse(node), Pulse, self._hear)
        for name in new:
            spawn(self._founding[name].run(), f"new volume {name}")

    def _hear(self, pulse: MonitorPulse | HandsPulse) -> None:
        if isinstance(pulse, MonitorPulse):
            for one in pulse.volumes:
                if one.volume in self._founding:
                    self._founding[one.volume].hear(pulse.node, one)

    def pulses(self) -> list[VolumePulse]:
        """How the volumes stand."""
        now = clock.wall_time()
        return [
            pulse(
                agent.place,
                agent.record,
                agent.paths.state,
                agent.paths.problem if agent.record else self._founding[name].problem,
                now,
                self._founding[name].blank,
            )
            for name, agent in self.agents.items()
        ]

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
        return await carry_out(agent, request)
