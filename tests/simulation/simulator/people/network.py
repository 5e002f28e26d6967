"""Work on the network that was announced, and the network gone for most of it.

Drawn apart, in a share of the seeds. Whoever was promised its lease until the end has it still when
the network is back. That nobody else gets it meanwhile is what the invariants see to.
"""

from random import Random
from typing import TYPE_CHECKING

from holdfast.events.policies import Scope
from holdfast.failover_decider.core.messages import OverrideAsked
from holdfast.wire import MaintenanceRequest
from tests.simulation.simulator.people.clones import has_clones
from tests.simulation.simulator.people.programs import has_programs
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

SHARE = 0.16
FIRST, LAST = 12.0, 30.0
IN_FORCE = 3.0
"""Seconds until everybody was told, and has his promises."""


def has_work(seed: int) -> bool:
    """Whether somebody works on the network in this seed.

    Nobody copies hosts there: a copy that is heard first is the host, until an operator says no.
    Nor are programs as slow as people leave them: what starts late would not be up in time.
    """
    apart = has_clones(seed) or has_programs(seed)
    return not apart and Random(f"network of {seed}").random() < SHARE


class NetworkWork:
    """One announcement, the outage, and in some seeds its end before its time."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._chance = Random(f"work on the network of {world.seed}")
        self._promised: dict[str, tuple[str, float, float]] = {}
        """By host, when the network went away: its boot, the time there, the end of its lease."""

    def plan(self) -> None:
        """Draw it."""
        if not has_work(self._world.seed):
            return
        world, chance = self._world, self._chance
        at, lasts = chance.uniform(FIRST, LAST), chance.uniform(15.0, 40.0)
        world.engine.at(at, self._ask, "on", lasts)
        away = at + IN_FORCE + chance.uniform(0.0, 2.0)
        left = at + lasts - away
        if chance.random() < 0.4:
            # Somebody ends it too early: not everybody can hear that.
            world.engine.at(away + chance.uniform(0.3, 1.5), self._ask, "off", None)
            world.engine.at(away, self._cut, 0.95 * left, True)
        else:
            world.engine.at(away, self._cut, chance.uniform(0.4, 0.9) * left, False)
        world.rests_from = max(world.rests_from, at + lasts)

    def _ask(self, action: str, seconds: float | None) -> None:
        world = self._world
        request = MaintenanceRequest(
            action=action,  # type: ignore[arg-type]
            scope=Scope.CLUSTER,
            name=world.file.cluster.name,
            seconds=seconds,
            reason="a new switch" if seconds else "",
            operator="sim",
            network=seconds is not None,
        )
        for name in world.voters:
            decider = world.decider(name)
            if decider is not None and decider.state.leading:
                decider.run(decider.feed, (OverrideAsked(0, request),))

    def _cut(self, seconds: float, early: bool) -> None:
        """Nobody hears anybody, or, with another switch, nobody hears one of the hosts.

        `early`: the others are told that the work is over, and it is not.
        """
        world = self._world
        hosts = [place.name for place in world.places.values() if place.is_host]
        led = [name for name in hosts if (d := world.decider(name)) and d.state.leading]
        one = {self._chance.choice([name for name in hosts if name not in led] or hosts)}
        behind = one if early else self._chance.choice([set(world.places), one])
        links = [(a, b) for a in world.places for b in world.places if a != b and behind & {a, b}]
        for name in hosts:
            recovery = world.recovery(name)
            if (
                recovery is not None
                and recovery.holder.valid_until > recovery.clock() + world.timing.ttl
            ):
                until = recovery.holder.valid_until - world.timing.stop_before
                self._promised[name] = (recovery.place.boot, recovery.clock(), until)
        world.seen["network away, announced"] += len(self._promised) == len(hosts)
        world.note("network", "is switched off, as announced", fault=True)
        for link in links:
            world.network.cut[link] = world.network.cut.get(link, 0) + 1
        if early or self._chance.random() < 0.5:
            world.engine.after(self._chance.uniform(1.8, 3.5), self._restart_deciders)
        world.engine.after(seconds, self._heal, links)

    def _restart_deciders(self) -> None:
        """Whoever is at it anyway updates Holdfast: no voter remembers what it promised."""
        world = self._world
        for name in world.voters:
            decider = world.decider(name)
            if decider is not None:
                place = decider.place
                world.crash(decider)
                world.engine.after(0.2, world.begin, place, decider.slot, place.number)
                world.seen["voter restarted while the network is away"] += 1

    def _heal(self, links: list[tuple[str, str]]) -> None:
        cut = self._world.network.cut
        self._world.note("network", "is back")
        announced = any(mark.network for mark in self._world.store.standing[0].marks)
        # Who hears that the work is over before its time counts on its promises no more.
        for name, (boot, began, until) in self._promised.items() if announced else ():
            recovery = self._world.recovery(name)
            if recovery is None or recovery.place.boot != boot or recovery.clock() >= until:
                continue
            if not recovery.tenure.held or recovery.tenure.since > began:
                raise Violation("work", f"{name} lost the lease that it was promised until the end")
            self._world.seen["lease kept without the network"] += 1
        for link in links:
            if cut.get(link, 0) > 1:
                cut[link] -= 1
            else:
                cut.pop(link, None)
