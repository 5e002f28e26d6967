"""The truth about live guests: their disks, their paused copies, and what must hold of both.

A guest writes whenever it begins to run or runs on. Its disk is the count of those writes, and
the memory of a paused copy is the count that the guest knew when it was paused.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.events import Draft
from holdfast.events.ownership import DecisionMade, MoveCompleted
from holdfast.failover_decider.status.summary import GroupSummary, summaries
from holdfast.ownership import OwnershipRecord, Phase
from tests.simulation.simulator.live.drawn import GUEST, is_gentle
from tests.simulation.simulator.machine import Process
from tests.simulation.simulator.places import Place
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World


@dataclass
class Arrival:
    """A host listens for a guest, or holds its paused copy."""

    move: str
    attempted: bool = False
    memory: int | None = None


class Guests:
    """Raises Violation."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.groups = [
            name for name, group in world.file.groups.items() if group.resources[GUEST].is_guest
        ]
        self.unhurt = is_gentle(world.seed)
        """Nothing has happened that may cost a guest its memory."""
        self.on_step: Callable[[str, str], None] = lambda *_: None
        """Told the group and the step that one of its migrations has reached."""
        self._arrivals: dict[tuple[str, str], Arrival] = {}
        self._disks: Counter[str] = Counter()
        self._may_boot = set(self.groups)
        self._resumed: set[tuple[str, int]] = set()
        self._steps: dict[str, str | None] = {}
        self._failed: set[str] = set()
        """Groups whose last migration has failed, by the stored record."""

    def arrival(self, place: Place, group: str) -> Arrival | None:
        return self._arrivals.get((place.boot, group)) if place.powered else None

    def listen(self, place: Place, group: str, move: str) -> None:
        self._arrivals.setdefault((place.boot, group), Arrival(move))

    def remove(self, place: Place, group: str) -> None:
        if (arrival := self._arrivals.pop((place.boot, group), None)) and arrival.memory:
            self._world.note(place, f"the paused guest of {group} is gone")
            self._world.seen["paused guest is removed"] += 1

    def pause(self, group: str, arrival: Arrival) -> None:
        """The source pauses the guest, and its last pages arrive."""
        arrival.memory = self._disks[group]

    def run_on(self, group: str) -> None:
        self._disks[group] += 1

    def resume(self, place: Place, process: Process) -> None:
        group = process.group
        arrival = self._arrivals.pop((place.boot, group))
        if arrival.memory != self._disks[group]:
            text = f"the guest of {group} is resumed on {place.name}, and its disk is newer"
            raise Violation("stale memory", text)
        self._resumed.add((group, process.epoch))
        self._world.seen["guest is resumed"] += 1
        self.run_on(group)

    def boot(self, place: Place, group: str) -> None:
        if self.unhurt and group not in self._may_boot:
            raise Violation("reboot", f"the guest of {group} boots on {place.name} without a fault")
        self._may_boot.discard(group)
        self.run_on(group)

    def shut_down(self, place: Place, group: str) -> None:
        """Only a host that goes down may do that unasked."""
        if place.shuts_down:
            self._may_boot.add(group)

    def on_start(self, place: Place, group: str, move: str) -> None:
        """A paused guest of another move must be gone before a volume or a guest is started."""
        arrival = self.arrival(place, group)
        if arrival is not None and arrival.memory and arrival.move != move:
            raise Violation("stale memory", f"{group} starts on {place.name} beside a paused guest")

    def on_stored(self, record: OwnershipRecord) -> None:
        group, last = record.group, record.last_migration
        if record.migration and record.migration != self._steps.get(group):
            self.on_step(group, record.migration)
        self._steps[group] = record.migration
        if record.phase == Phase.ACTIVE:
            (self._failed.add if last and last.failures else self._failed.discard)(group)
            self._world.seen["migration is called off"] += bool(last and last.called_off)
            self._world.seen["migration ends in a boot"] += bool(last and last.booted)

    def on_emitted(self, draft: Draft) -> None:
        match data := draft.data:
            case MoveCompleted(pause=float()) if (data.group, data.epoch) not in self._resumed:
                raise Violation("pause", f"{data.group} was booted, and the record names a pause")
            case DecisionMade(live=True, rule="failback" | "misplaced") if self.unhurt:
                if data.group in self._failed:
                    raise Violation("loop", f"{data.rule} repeats the migration of {data.group}")

    def check_no_outage(self) -> None:
        """What the leader would publish of guests that only migrate."""
        for decider in filter(None, map(self._world.decider, self._world.voters)):
            for one in summaries(decider.state, decider.clock()) if decider.state.leading else ():
                serves = isinstance(one, GroupSummary) and self._has_only_migrated(one.group)
                if serves and one.unwanted:
                    raise Violation("outage", f"{one.group} is called {one.state}: {one.reason}")

    def _has_only_migrated(self, group: str) -> bool:
        shutdown = any(place.shuts_down for place in self._world.places.values())
        return group in self.groups and group not in self._may_boot and not shutdown

    def left_over(self, group: str) -> str:
        """What remains of a migration on a host whose recovery could remove it."""
        for place in self._world.places.values():
            if self.arrival(place, group) and self._world.recovery(place.name):
                return f"{place.name} still holds an arrival"
        return ""
