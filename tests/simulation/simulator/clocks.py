"""Wall clocks that are set forward and back, and what people are told in spite of that.

The steps are drawn apart from the other faults and need no timer, so they change a history only
if the product counts a wait in wall time.
"""

from bisect import bisect
from random import Random
from typing import TYPE_CHECKING

from holdfast.events import Draft, EventData
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.summary import ChangeTracker, GroupSummary
from holdfast.timing import Clocks
from tests.simulation.simulator.violation import Violation
from tests.support.listener import MIDNIGHT, Listener, wall

if TYPE_CHECKING:
    from tests.simulation.simulator.places import Service
    from tests.simulation.simulator.world import World

DAY = 86_400.0
ERRORS = (0.0, 0.0, 90.0, -90.0, 7200.0, -7200.0, 3 * DAY, -3 * DAY, 4000 * DAY, -4000 * DAY)
STEPS_UNTIL = 240.0
REMINDED_WITHIN = 4000.0
EXACT = 64
"""Fractions of a second that survive a float and a time stamp unchanged."""


class WallClocks:
    """The wall clock of each place, and the record with the true time of each event."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._steps: dict[str, tuple[list[float], list[float]]] = {}
        self._record: list[tuple[float, str, Draft]] = []
        self._published: dict[str, EventData] = {}
        self._tracked: tuple[Service | None, ChangeTracker] = (None, ChangeTracker())

    def error(self, place: str, now: float) -> float:
        """Return by how many seconds the clock of the place is ahead at that true time."""
        if place not in self._steps:
            chance = Random(f"clock of {place} in {self._world.seed}")
            times = sorted(chance.uniform(0.0, STEPS_UNTIL) for _ in range(chance.randint(0, 40)))
            self._steps[place] = times, chance.choices(ERRORS, k=len(times) + 1)
        times, errors = self._steps[place]
        return errors[bisect(times, now)]

    def read(self, service: Service) -> Clocks:
        """Stand in for `clock.read`."""
        now, place = self._world.engine.now, service.place
        wall_time = MIDNIGHT + now + self.error(place.name, now)
        return Clocks(boot=place.boot, monotonic=service.clock(), wall=wall_time)

    def recorded(self, source: str, draft: Draft) -> None:
        """Note an event that reaches the record now."""
        source = source.replace("/decider", "/failover_decider")
        self._record.append((round(self._world.engine.now * EXACT) / EXACT, source, draft))

    def publish(self, decider: Service, state: State) -> None:
        """Record the states and incidents that a leader's publisher would."""
        if not (state.leading and state.records_loaded):
            return
        if self._tracked[0] is not decider:
            self._tracked = (decider, ChangeTracker())
        now = wall(MIDNIGHT + self._world.engine.now)
        for summary in self._tracked[1].changes(state, decider.clock()):
            incident = f"incident/{summary.group}" if isinstance(summary, GroupSummary) else ""
            last = self._published.get(summary.entity), self._published.get(incident)
            for told in publications(summary, *last, now, self._id()):
                self._published[told.keep] = told.data
                began = told.after.incident if told.after else None
                draft = Draft(id=self._id(), data=told.data, entity=summary.entity, incident=began)
                self.recorded(f"/sim/{decider.place.name}/decider", draft)

    def check(self) -> int:
        """Require that people hear the same, at the same true times, as with right clocks.

        Returns the number of messages. Raises Violation.
        """
        right, stepped = self._told(stepped=False), self._told(stepped=True)
        if right != stepped:
            missing = [message for message in right if message not in stepped]
            added = [message for message in stepped if message not in right]
            raise Violation("clocks", f"with stepped clocks {added} is told, and not {missing}")
        return len(right)

    def _id(self) -> str:
        return f"00000000-0000-4000-9000-{len(self._record):012d}"

    def _told(self, *, stepped: bool) -> list[tuple[float, str]]:
        people, own = Listener(self._world.file), self._world.voters[-1]
        people.place, told = own, list[tuple[float, str]]()
        looks = (*range(int(STEPS_UNTIL)), *range(int(STEPS_UNTIL), int(REMINDED_WITHIN), 20))
        moments = [*self._record, *((float(at), "", None) for at in looks)]
        for at, source, draft in sorted(moments, key=lambda moment: moment[0]):
            people.now = MIDNIGHT + at
            if stepped:
                people.ahead = {name: self.error(name, at) for name in self._world.places}
            people.look()
            if draft is not None:
                people.take(draft, source)
            elif at % 40 == 0:
                people.restart()
            told += [(at, title) for title in people.titles()[len(told) :]]
        return told
