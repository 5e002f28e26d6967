"""People kill recovery on a host that is cut off, just before its watchdog acts.

The kernel pets the watchdog once more for that, and what ran there runs on until it acts. Only
where a watchdog is all that ends a host, and in a share of these seeds.
"""

from random import Random
from typing import TYPE_CHECKING

from holdfast.ownership import Phase

if TYPE_CHECKING:
    from tests.simulation.simulator.faults import Faults
    from tests.simulation.simulator.world import World

BACK_AFTER = 15.0
TRIES = 20


class LateKills:
    """Plans one."""

    def __init__(self, world: World, faults: Faults) -> None:
        self._world, self._faults = world, faults
        self._chance = Random(f"late kills of {world.seed}")

    def plan(self) -> None:
        """In a third of the seeds whose hosts have a watchdog and no fence device."""
        nodes = self._world.file.nodes.values()
        alone = all(node.watchdog is not None and not node.fence for node in nodes)
        if alone and self._chance.random() < 0.33:
            self._world.engine.at(self._chance.uniform(10.0, 30.0), self._cut_off, TRIES)

    def _cut_off(self, tries: int) -> None:
        world = self._world
        owners = [r.owner for r, _ in world.store.current.values() if r.phase == Phase.ACTIVE]
        fit = [o for o in owners if o is not None and world.recovery(o) is not None]
        if world.network.cut or not fit:
            if tries:
                world.engine.after(1.0, self._cut_off, tries - 1)
            return
        host, timing = self._chance.choice(fit), world.timing
        self._faults.isolate([host], timing.ttl + BACK_AFTER)
        lasts = timing.ttl - timing.margin - timing.stop_before - timing.renew_every
        world.engine.after(lasts * self._chance.uniform(0.9, 1.0), self._kill, host)

    def _kill(self, host: str) -> None:
        world, recovery = self._world, self._world.recovery(host)
        if recovery is None:
            return
        world.seen["recovery killed late in its lease"] += 1
        world.without_recovery.add(host)
        world.crash(recovery)
        world.engine.after(BACK_AFTER, self._start, host, world.places[host].number)

    def _start(self, host: str, boot: int) -> None:
        self._world.without_recovery.discard(host)
        self._world.begin(self._world.places[host], "recovery", boot)
