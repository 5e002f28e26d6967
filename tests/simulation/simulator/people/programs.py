"""Programs as people leave them: missing on a node, installed later, removed, slow to start, with
stop commands that return early; and what all of them need is away for a while, and comes back.

Then no host is switched off for a group that never ran there, or is about to end; no healthy group
is stopped for a node that could not run it; and in the end nothing that could run is down.
"""

from random import Random
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from holdfast.config.model import ClusterFile, CommandResource, Resource
from holdfast.failover_decider.core.messages import GroupAsked, PreflightDone
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace
from holdfast.wire import GroupRequest, PreflightReply
from tests.simulation.simulator.machine import Machine, Process
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

MISSING = "the probe says exit 127: a program is missing"
KNOWN_FOR = 12.0
"""Seconds after which everybody can know that a program is gone."""
ORDERLY = ("switchover", "failback")


def has_programs(seed: int) -> bool:
    """One seed in nine, and not those with volumes, nor those told to people."""
    return seed % 9 == 8


def with_programs(file: ClusterFile, seed: int) -> ClusterFile:
    """All that runs is started, stopped and probed by commands."""
    if not has_programs(seed):
        return file
    groups = {
        name: replace(group, resources={n: _commanded(r) for n, r in group.resources.items()})
        for name, group in file.groups.items()
    }
    return replace(file, groups=groups)


def _commanded(resource: Resource) -> Resource:
    return CommandResource(
        start=["start"],
        stop=["stop"],
        probe=["probe"],
        after=resource.after,
        start_timeout=resource.start_timeout,
        stop_timeout=resource.stop_timeout,
        recovery=resource.recovery,
    )


class Programs:
    """What is true of them in one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.chance = Random(f"programs of {world.seed}")
        self.loops: Any = SimpleNamespace(loops=[])
        self.ending: set[Process] = set()
        """Those that were told to end, and will."""
        self.begun: set[Process] = set()
        """Those whose start command has not returned yet."""
        self._missing: dict[tuple[str, str], float] = {}
        """Host and group, and since when."""
        self._away: set[str] = set()
        """Groups for which something is away that they need everywhere."""
        self._up_at: dict[Process, float] = {}
        self._ran: set[tuple[str, str]] = set()
        """Groups, with the boot in which something of them was started."""
        self._stopping: set[str] = set()
        self._slow = {
            group: self.chance.choice([0.0, 0.0, self.chance.uniform(4.0, 30.0)])
            for group in world.file.groups
        }
        self._forks = {group for group in world.file.groups if self.chance.random() < 0.3}
        """Those whose start command returns at once, whenever the program works."""

    # --- what people do -------------------------------------------------------------------

    def plan(self) -> None:
        """Draw it."""
        chance, engine = self.chance, self._world.engine
        for group, config in self._world.file.groups.items():
            host = chance.choice(config.nodes)
            if chance.random() < 0.4:
                self._missing[host, group] = 0.0
                if chance.random() < 0.7:
                    engine.at(chance.uniform(8.0, 70.0), self._install, host, group)
            if chance.random() < 0.5:
                engine.at(chance.uniform(15.0, 50.0), self._remove, group)
            if chance.random() < 0.5:
                engine.at(chance.uniform(10.0, 45.0), self._take_away, group)

    def _install(self, host: str, group: str) -> None:
        if self._missing.pop((host, group), None) is not None:
            self._world.seen["a program is installed"] += 1
            self._world.note(host, f"the program of {group} is installed")

    def _remove(self, group: str) -> None:
        """From a node where it does not run; and then somebody wants it to move there."""
        nodes = self._world.file.groups[group].nodes
        free = [name for name in nodes if not self._world.machines[name].of(group)]
        if any(name != "" and (name, group) in self._missing for name in nodes) or not free:
            return
        host = self.chance.choice(free)
        self._missing[host, group] = self._world.engine.now
        self._world.seen["a program is removed"] += 1
        self._world.note(host, f"the program of {group} is removed", fault=True)
        self._world.engine.after(self.chance.uniform(0.5, 20.0), self._ask, group, host)
        self._world.engine.after(self.chance.uniform(10.0, 60.0), self._install, host, group)

    def _ask(self, group: str, host: str) -> None:
        """An operator's switchover: the leader's shell has the hands look first."""
        request = GroupRequest(action="switchover", group=group, target=host, operator="sim")
        for name in self._world.voters:
            decider = self._world.decider(name)
            if decider is None or not decider.state.leading:
                continue
            for node in self._world.file.groups[group].nodes:
                boot = self._world.places[node].boot
                looked = PreflightReply(unable=self.unable(node, group))
                decider.run(decider.feed, (PreflightDone(group, node, boot, looked),))
            decider.run(decider.feed, (GroupAsked(900_000, request),))

    def _take_away(self, group: str) -> None:
        self._world.seen["what all need is away"] += 1
        self._world.note("", f"what {group} needs everywhere is away", fault=True)
        self._away.add(group)
        for machine in self._world.machines.values():
            for process in list(machine.of(group)):
                machine.end(process, "dies for want of it", fault=True)
        self._world.engine.after(self.chance.uniform(5.0, 25.0), self._give_back, group)

    def _give_back(self, group: str) -> None:
        self._away.discard(group)
        self._world.note("", f"what {group} needs is there again")

    # --- what is so -----------------------------------------------------------------------

    def is_missing(self, host: str, group: str) -> bool:
        """Whether its program is not on that host now."""
        return (host, group) in self._missing

    def unable(self, host: str, group: str) -> str:
        """What the hands there find when they look."""
        return MISSING if self.is_missing(host, group) else ""

    def without(self, group: str) -> set[str]:
        """The hosts on which its program is missing."""
        return {host for host, of in self._missing if of == group}

    def slowness(self) -> float:
        """Seconds that the slow ones take to start, one after the other."""
        groups = self._world.file.groups
        return sum(takes * len(groups[group].resources) for group, takes in self._slow.items())

    def started(self, process: Process) -> None:
        """A program runs, and works after a while."""
        self._ran.add((process.group, process.boot))
        self.begun.add(process)
        takes = self._slow[process.group] or self.chance.uniform(0.02, 1.5)
        if process.group in self._forks:
            takes = self.chance.uniform(0.1, 2.4)
        self._up_at[process] = self._world.engine.now + takes

    def is_nearly_up(self, process: Process) -> bool:
        """Whether its start command thinks that this will do: a moment early."""
        if process.group in self._away:
            return False
        early = process.group in self._forks
        return early or self._world.engine.now >= self._up_at[process] - 0.8

    def is_up(self, process: Process) -> bool:
        """Whether it works."""
        return self._world.engine.now >= self._up_at[process]

    def told_to_end(self, machine: Machine, process: Process) -> None:
        """It ends by itself, after its stop command has."""
        if process not in self.ending:
            self.ending.add(process)
            self._world.seen["a stop command returns early"] += 1
            after = self.chance.uniform(0.1, 2.0)
            self._world.engine.after(after, machine.end, process, "ends as it was told to")

    # --- what must hold -------------------------------------------------------------------

    def on_fence(self, node: str) -> None:
        """A host is to be switched off: not for what does not run there, or is about to end."""
        place, recovery = self._world.places[node], self._world.recovery(node)
        if not place.powered or place.paused or recovery is None or recovery.frozen:
            return
        for record, _ in self._world.store.current.values():
            if record.phase != Phase.FENCING or record.owner != node or not record.reason:
                continue
            left = self._world.machines[node].of(record.group)
            if (record.group, place.boot) not in self._ran:
                raise Violation("people", f"{node} is ended for {record.group}, never run there")
            if left and self.ending.issuperset(left):
                raise Violation("people", f"{node} is ended for {record.group}, which just ends")

    def on_stored(self, record: OwnershipRecord) -> None:
        """What runs well is not stopped for a node that could not run it."""
        intent = record.intent
        if record.phase != Phase.STOPPING or intent is None or intent.kind not in ORDERLY:
            return
        if intent.id in self._stopping:
            return  # a new leader stores it again
        self._stopping.add(intent.id)
        since = self._missing.get((intent.target or "", record.group))
        if since is not None and self._world.engine.now - since > KNOWN_FOR and not intent.tried:
            text = f"{record.group} is stopped for {intent.target}, where its program is missing"
            raise Violation("people", text)

    def bury(self) -> None:
        """The world is over."""
        for loop in self.loops.loops:
            loop.bury()
