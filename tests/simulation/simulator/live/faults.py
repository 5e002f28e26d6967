"""Operators who move live guests, and faults that are aimed at the steps of those migrations."""

from functools import partial
from random import Random
from typing import TYPE_CHECKING

from holdfast.failover_decider.core.messages import GroupAsked, LeadAsked
from holdfast.wire import GroupRequest, LeadRequest
from tests.simulation.simulator.people.reboots import Reboots
from tests.simulation.simulator.places import Place

if TYPE_CHECKING:
    from tests.simulation.simulator.faults import Faults
    from tests.simulation.simulator.world import World

FIRST, LAST = 15.0, 52.0
"""True seconds between which migrations are asked for and disturbed."""
SHARE = 0.15
"""Of the steps that a migration reaches, those at which a fault follows."""


class LiveFaults:
    def __init__(self, world: World, faults: Faults) -> None:
        self._world, self._faults = world, faults
        self._chance = Random(f"migrations of {world.seed}")
        self._calm_until = 0.0
        """A gentle seed takes one voter away at a time, so that no lease is lost."""

    def plan(self) -> None:
        world, chance = self._world, self._chance
        if not world.guests.groups:
            return
        world.guests.on_step = self._at_step
        shutdown = world.guests.unhurt and chance.random() < 0.4
        self._last = LAST - 20.0 if shutdown else LAST
        at = FIRST
        while (at := at + chance.uniform(0.5, 7.0)) < self._last:
            world.engine.at(at, self._switch_over)
        if shutdown:
            world.engine.at(LAST, self._shut_down)
        if world.guests.unhurt:
            world.engine.at(FIRST, self._watch_status)

    def _switch_over(self) -> None:
        world, group = self._world, self._chance.choice(self._world.guests.groups)
        if self._chance.random() < 0.2 and world.engine.now > world.store.lags_until + 1.0:
            world.note("store", "its watches lag", fault=True)
            world.store.lags_until = world.engine.now + self._chance.uniform(5.0, 12.0)
        request = GroupRequest(action="switchover", group=group, operator="sim")
        self._faults.ask_leaders(GroupAsked(0, request))

    def _shut_down(self) -> None:
        """A host that is the target of no migration, since that would be given up."""
        world = self._world
        records = [record for record, _ in world.store.current.values()]
        if not any(record.migration for record in records):
            Reboots(world).shut_down_cleanly(world.places[self._chance.choice([*world.machines])])

    def _watch_status(self) -> None:
        if self._world.guests.unhurt:
            self._world.guests.check_no_outage()
            self._world.engine.after(0.1, self._watch_status)

    def _at_step(self, group: str, step: str) -> None:
        world, chance = self._world, self._chance
        record, _ = world.store.current[group]
        # A leader whose successor has seen nothing of the move, and a stale guest at the target.
        lagging = step in ("paused", "sent") and world.engine.now < world.store.lags_until
        share = 4 * SHARE if lagging or step == "answer lost" else SHARE
        if world.engine.now > self._last or not record.migration or chance.random() > share:
            return
        ends = {"source": record.intent.origin, "target": record.intent.target}
        victims = [*ends, *ends, "leader", *["source"] * 4 * (step == "answer lost")]
        victim = "leader" if world.guests.unhurt else chance.choice(victims)
        world.seen[f"fault at the {victim}: {step}"] += 1
        if victim == "leader":
            world.engine.after(chance.uniform(0.0, 0.01), self._hit_leader)
        else:
            world.engine.after(
                chance.uniform(0.0, 0.01), self._hit, world.places[ends[victim]], group
            )

    def _hit_leader(self) -> None:
        world, chance, now = self._world, self._chance, self._world.engine.now
        deciders = filter(None, map(world.decider, world.voters))
        leader = next((one for one in deciders if one.state.leading), None)
        if leader is None or now < self._calm_until:
            return
        match chance.choice(["killed", "killed", "hands over", "store stalls"]):
            case "killed":
                self._calm_until = now + 2 * world.timing.ttl
                self._faults.kill(leader, chance.uniform(0.1, 2.0))
            case "hands over":
                request = LeadRequest(place=chance.choice(world.voters), operator="sim")
                self._faults.ask_leaders(LeadAsked(request))
            case _:
                world.note("store", "takes no write for 5 s", fault=True)
                world.store.stall(5.0)

    def _hit(self, place: Place, group: str) -> None:
        world, chance, faults = self._world, self._chance, self._faults
        if not place.powered or place.paused:
            return
        match chance.choice(["power", "power", "recovery", "isolated", "guest", "shutdown"]):
            case "power":
                world.power_off(place, "loses power")
                faults.later(chance.uniform(0.5, 15.0), partial(world.power_on, place))
            case "recovery" if recovery := world.recovery(place.name):
                # With the lease alone, a recovery that stays dead is not covered.
                if world.lease_only:
                    world.crash(recovery)
                faults.kill(recovery, 0.1 if world.lease_only else chance.choice([0.2, 2.0, 8.0]))
            case "isolated":
                faults.isolate([place.name])
            case "guest":
                world.guests.remove(place, group)
                for process in world.machines[place.name].of(group)[:1]:
                    world.machines[place.name].end(process, "dies", fault=True)
            case "shutdown" if not place.shuts_down:
                Reboots(world).shut_down_cleanly(place)
