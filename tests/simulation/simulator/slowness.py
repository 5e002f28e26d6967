"""Processes whose checks time out for a cause that withholds their restart, and I13.

Only in a range of seeds of its own, so the histories of the others stay as they are.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING

from holdfast.client.findings import findings
from holdfast.config.model import ClusterFile
from holdfast.events import Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.events.incidents import IncidentOpened
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.summary import GroupSummary, summaries
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.notifier.core.notifications import notable
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire import SignalSummary, WatchedResource
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.decider import DeciderService
    from tests.simulation.simulator.machine import Process
    from tests.simulation.simulator.recovery import Actor, RecoveryService
    from tests.simulation.simulator.world import World

SEEDS = range(900_000, 1_000_000)
FINDINGS = {
    "own-load": Layer.APPLICATION,
    "own-limit": Layer.APPLICATION,
    "neighbour-cpu": Layer.HOST_OS,
}
RESTART_AFTER, NEIGHBOUR_MOVE_AFTER = 40.0, 10.0
REPORTED_WITHIN = 30.0
CALM_FROM = 75.0
"""True seconds. From then on the only faults are the kills of this module."""
KILL_EVERY = 13.0
ENDS_AT = 145.0
WALL = "2027-01-01T00:00:00Z"


def with_limits(file: ClusterFile, seed: int) -> ClusterFile:
    """Limits that a history is long enough to reach."""
    limits = replace(
        file.monitor, slow_restart_after=RESTART_AFTER, neighbour_move_after=NEIGHBOUR_MOVE_AFTER
    )
    return replace(file, monitor=limits) if seed in SEEDS else file


@dataclass
class Spell:
    """The time for which one process does not answer. `began` and `ends` are true seconds."""

    process: Process
    began: float
    ends: float
    finding: str
    heard: float | None = None
    """When its recovery first handled the failure, on that host's clock."""
    reported: bool = False


class Slowness:
    """The faults, what probes see of them, and the checks of I13."""

    def __init__(self, world: World) -> None:
        self._world, self._chance = world, Random(f"what is slow in {world.seed}")
        self._spells: dict[str, Spell] = {}
        """By instance."""

    def plan(self) -> None:
        """Some spells begin among the other faults, and one after them."""
        world, chance = self._world, self._chance
        if world.seed not in SEEDS:
            return
        for at in (chance.uniform(5.0, 60.0), chance.uniform(5.0, 60.0), CALM_FROM):
            world.engine.at(at, self._begin)
        world.engine.at(CALM_FROM, self._check_report)
        world.rests_from = max(world.rests_from, ENDS_AT)

    # --- faults ---------------------------------------------------------------------------

    def _begin(self) -> None:
        world, chance, now = self._world, self._chance, self._world.engine.now
        running = [one for machine in world.machines.values() for one in machine.processes]
        if not (sound := [one for one in running if one.instance not in self._spells]):
            return
        process, lasts = chance.choice(sound), chance.choice([chance.uniform(3.0, 30.0), 1e9, 1e9])
        spell = Spell(process, now, now + lasts, chance.choice(list(FINDINGS)))
        self._spells[process.instance] = spell
        world.note(process.host, f"process {process.pid} stops answering", fault=True)
        if chance.random() < 0.7:
            self._flicker(spell)
        world.engine.at(max(now, CALM_FROM) + KILL_EVERY * chance.random(), self._kill, spell)

    def _lasts(self, spell: Spell) -> bool:
        return spell.process.alive and self._world.engine.now < spell.ends

    def _flicker(self, spell: Spell) -> None:
        if self._lasts(spell):
            spell.finding = self._chance.choice(list(FINDINGS))
            self._world.engine.after(self._chance.uniform(2.0, 9.0), self._flicker, spell)

    def _kill(self, spell: Spell) -> None:
        """Kill a service that might hold the time in its memory."""
        world, slot = self._world, self._chance.choice(["monitor", "recovery", "decider"])
        if not self._lasts(spell) or world.engine.now > ENDS_AT - KILL_EVERY:
            return
        leader = self._leader()
        place = leader.place if slot == "decider" and leader else world.places[spell.process.host]
        if (service := place.service(slot)) is not None:
            world.crash(service)
            world.engine.after(0.1, world.begin, place, slot, place.number)
            world.seen[f"{slot} is killed while checks fail"] += 1
        world.engine.after(KILL_EVERY, self._kill, spell)

    # --- what probes see ------------------------------------------------------------------

    def fails(self, instance: str) -> bool:
        """Whether a check of the instance would time out now."""
        return instance in self._spells and self._lasts(self._spells[instance])

    def observed(self, node: str, watched: WatchedResource) -> Iterator[Observation]:
        """The finding comes before the time-out that it explains."""
        if (spell := self._spells.get(watched.instance)) is None or not spell.process.alive:
            return
        entity, fails = resource_entity(watched.group, watched.resource), self._lasts(spell)
        check = Subject(
            entity=entity,
            node=node,
            layer=Layer.APPLICATION,
            probe="http-1",
            instance=watched.instance,
        )
        for probe, layer in FINDINGS.items():
            state = Health.DEGRADED if fails and probe == spell.finding else Health.OK
            yield replace(check, probe=probe, layer=layer).seen(state, f"{probe} is {state}")
        yield replace(check.seen(Health.FAILED if fails else Health.OK, "its answer"), slow=fails)

    # --- the invariant --------------------------------------------------------------------

    def overdue(self, instance: str) -> bool:
        """Whether the instance has failed for so long that I10 allows its restart."""
        lasted = (
            self._world.engine.now - self._spells[instance].began if self.fails(instance) else 0
        )
        return lasted >= 0.95 * RESTART_AFTER

    def on_handled(self, recovery: RecoveryService, actor: Actor, one: SignalSummary) -> None:
        """Recovery has handled a failed signal. It may do nothing for a bounded time only."""
        if not self.fails(one.instance) or not recovery.alive:
            return
        spell, now = self._spells[one.instance], recovery.clock()
        if actor.state.phase != "active":
            overdue = spell.heard is not None and self.overdue(one.instance)
            self._world.seen["slow resource is acted on"] += overdue
        elif spell.heard is None:
            spell.heard = now
        elif now - spell.heard > RESTART_AFTER:
            text = f"{one.entity} has failed on {one.node} for {now - spell.heard:.0f} s"
            raise Violation("I13", f"{text}, and nothing is done")

    def _leader(self) -> DeciderService | None:
        deciders = filter(None, map(self._world.decider, self._world.voters))
        return next((one for one in deciders if one.state.leading), None)

    def _check_report(self) -> None:
        self._world.engine.after(1.0, self._check_report)
        leader = self._leader()
        marks = self._world.store.standing[0].marks
        if leader is None or any(mark.kind == "maintenance" for mark in marks):
            return
        for summary in summaries(leader.state, leader.clock()):
            if isinstance(summary, GroupSummary):
                self._check_group(leader, summary)

    def _check_group(self, leader: DeciderService, summary: GroupSummary) -> None:
        """The report comes in time, stays while the checks fail, and ends when they pass."""
        world, now, group = self._world, self._world.engine.now, summary.group
        recovery = world.recovery(summary.node) if summary.node else None
        recorded = leader.state.groups[group].record.phase == Phase.ACTIVE
        if not recorded or recovery is None or recovery.actors[group].state.phase != "active":
            return
        running = world.machines[recovery.place.name].of(group)
        spells = [self._spells[one.instance] for one in running if one.instance in self._spells]
        reported = bool(spells) and _wakes_a_person(leader, summary)
        for spell in filter(self._lasts, spells):
            late = now - max(spell.began, CALM_FROM) >= REPORTED_WITHIN
            if summary.state == "active" and spell.reported:
                raise Violation("I13", f"{group} is called active again, and its checks fail")
            if late and not (reported or spell.reported):
                raise Violation("I13", f"the checks of {group} fail, and nobody is told")
            # The report of a younger spell may be that of another resource, and end with that.
            old = spell.heard is not None and recovery.clock() - spell.heard >= REPORTED_WITHIN - 12
            if reported and old and not spell.reported:
                spell.reported = True
                world.seen["slow resource is reported"] += 1
        if reported and all(now > max(one.ends, CALM_FROM) + 10.0 for one in spells):
            raise Violation("I13", f"{group} is reported as failed, and its checks pass")


def _wakes_a_person(leader: DeciderService, summary: GroupSummary) -> bool:
    """Whether the leader publishes a critical incident that is notified, and `status` fails."""
    published = (one.data for one in publications(summary, None, None, WALL, ""))
    opened = next((one for one in published if isinstance(one, IncidentOpened)), None)
    if opened is None or opened.severity != "critical" or not notable(opened, None):
        return False
    found = findings(status(leader.state, leader.clock()))
    return any(one.wrong and f"group {summary.group} " in one.text for one in found)
