"""The model of the decider's unit tests, with what only scenarios need: the wall time, what the
storage services report of shared disks, and guests that migrate live."""

from typing import Any

from holdfast.config.model import ClusterFile
from holdfast.events import Health, Layer
from holdfast.events.fields import volume_entity
from holdfast.failover_decider.core.messages import (
    Effect,
    GroupAsked,
    PreflightDone,
    PulseHeard,
    RunPreflight,
    ScheduleAsked,
    WallTime,
)
from holdfast.structs import replace
from holdfast.wire import (
    Begun,
    GroupRequest,
    MonitorPulse,
    Order,
    OrderReply,
    PreflightReply,
    Refused,
    ScheduleRequest,
    SignalSummary,
)
from holdfast.wire.volumes import VolumePulse
from tests.simulation.scenarios.local_recovery import LocalRecovery
from tests.simulation.scenarios.migrations import Migrations
from tests.support.decider_world import Host, World
from tests.support.recovery_world import GROUP

MIDNIGHT = 1_798_761_600.0
"""The wall time at which every scenario begins: 2027-01-01, 00:00 UTC."""
EVERY = 0.5
"""Seconds between two deliveries of these inputs."""


class ScenarioWorld(World):
    def __init__(self, file: ClusterFile) -> None:
        super().__init__(file)
        self.began = self.now
        self._disks: dict[str, dict[str, SignalSummary]] = {}
        """By node and volume, the last change that the node's probe found."""
        self.local_recovery: LocalRecovery | None = None
        self.migrations = Migrations(self)
        self.not_live: dict[str, str] = {}
        """By node, why no guest could migrate from or to it."""
        self._deliver()

    @property
    def elapsed(self) -> float:
        return self.now - self.began

    def schedule(self, group: str, target: str, at: float) -> Begun | Refused:
        """Ask the leader for a switchover at a time of the scenario."""
        request = ScheduleRequest(group=group, at=MIDNIGHT + at, target=target, operator="ann")
        return self._asked(ScheduleAsked(1, request, MIDNIGHT + self.elapsed))

    def switch_over(self, group: str, target: str | None, **how: Any) -> Begun | Refused:
        """Ask the leader, whose shell runs the preflights first."""
        for node in self.not_live:
            self.feed(self.leader() or "", self._preflight(group, node))
        request = GroupRequest(
            action="switchover", group=group, target=target, operator="ann", **how
        )
        return self._asked(GroupAsked(1, request))

    def _preflight(self, group: str, node: str) -> PreflightDone:
        reply = PreflightReply(not_live=self.not_live[node])
        return PreflightDone(group, node, self.hosts[node].boot, reply)

    def _carry_out(self, name: str, effect: Effect) -> None:
        if isinstance(effect, RunPreflight) and effect.node in self.not_live:
            self.after(0.0, lambda: self.feed(name, self._preflight(effect.group, effect.node)))
        else:
            super()._carry_out(name, effect)

    def shut_down(self, name: str, *, after: float = 1.0, stops: bool = True) -> None:
        """A live guest keeps running, and its host waits for as long as a migration takes."""
        reports = self.hosts[name].groups
        live = {
            group: reports[group]
            for group, config in self.file.groups.items()
            if any(one.migrates_live() for one in config.resources.values())
        }
        super().shut_down(name, after=after + bool(live) * (self.migrations.takes + 2), stops=stops)
        reports.update(live)

    def probe(self, node: str, volume: str, problem: str) -> None:
        """From now on the node's probe of a disk finds this problem, or none."""
        event = self.mint()
        self._disks.setdefault(node, {})[volume] = SignalSummary(
            entity=volume_entity(volume),
            node=node,
            layer=Layer.STORAGE,
            probe="volume",
            state=Health.FAILED if problem else Health.OK,
            reason=problem,
            event=event,
            incident=event,
            since=self.now,
        )

    def _obey(self, host: Host, order: Order) -> OrderReply:
        """A broken service moves with its guest's disk."""
        if order.live:
            return self.migrations.obey(host, order)
        new = order.action == "start" and order.intent not in host.done
        reply = super()._obey(host, order)
        broken = self.local_recovery is not None and self.local_recovery.service_fails
        if new and broken and order.group == GROUP and reply.done and not reply.error:
            self.local_recovery = LocalRecovery(self, order.node)
            self.local_recovery.service_fails = True
            self.local_recovery.start_again(order)
            resources = self.file.groups[GROUP].resources
            failing = [name for name, one in resources.items() if one.in_guest]
            reply = host.done[order.intent] = replace(reply, failing=failing)
        return reply

    def _deliver(self) -> None:
        pulses = [self._storage_pulse(node) for node in self._disks if self.hosts[node].alive]
        for place in self.deciders:
            self.feed(place, WallTime(MIDNIGHT + self.elapsed))
            for pulse in pulses:
                if self.reachable(pulse.node, place):
                    self.feed(place, PulseHeard(pulse))
        self.after(EVERY, self._deliver)

    def _storage_pulse(self, node: str) -> MonitorPulse:
        disks = self._disks[node]
        return MonitorPulse(
            node=node,
            boot=self.hosts[node].boot,
            service="storage_replication",
            now=self.now,
            signals=[signal for signal in disks.values() if signal.reason],
            volumes=[
                VolumePulse(
                    volume=volume,
                    driver="san",
                    standing="in_sync",
                    role="off",
                    epoch=0,
                    size=0,
                    problem=signal.reason,
                    reached_for=0.0 if signal.reason else self.now - signal.since,
                )
                for volume, signal in disks.items()
            ],
        )
