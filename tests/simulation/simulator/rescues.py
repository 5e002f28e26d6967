"""A host rescues the groups of a lost cluster, whose machines then return.

The deciders run the real coroutine of `failover_decider.shell.rescues` on virtual time.
"""

import contextlib
import types
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from holdfast.failover_decider.core.messages import RescuesChecked
from holdfast.failover_decider.shell import rescues
from holdfast.rescue.notices import ASK_WITHIN, Notice
from tests.simulation.simulator.decider import DeciderService
from tests.simulation.simulator.violation import Violation
from tests.simulation.simulator.world import World

ANSWER_TAKES = (0.001, 0.05, ASK_WITHIN)


@types.coroutine
def _sleep(seconds):
    yield seconds


class Return:
    """One seed. Without `rescued`, the host is only slow to boot, and the groups must start."""

    def __init__(self, seed, *, rescued):
        self.world, self._rescued = World(seed), rescued
        self._survivor = self.world.places[self.world.chance.choice(list(self.world.file.nodes))]
        self._old = [one for one in self.world.places.values() if one is not self._survivor]
        self._notices, self._current = [], None

    def play(self):
        """Whether a group runs on the old machines in the end. Raises Violation."""
        world, chance = self.world, self.world.chance
        with self._asking():
            world.engine.run_until(chance.uniform(5, 40))
            for place in world.places.values():
                world.power_off(place, "loses its power")
            world.engine.run_until(world.engine.now + 60)
            if self._rescued:
                world.off_for_good.add(self._survivor.name)  # none of its services takes part
                groups = list(world.file.groups)
                self._notices = [Notice(cluster="", node=self._survivor.name, groups=groups, at="")]
            else:
                world.engine.after(chance.uniform(0, 30), world.power_on, self._survivor)
            before = len(world.drafts)
            # The switch may boot more slowly than the machines.
            world.network.cut = {(a, b): 1 for a in world.places for b in world.places if a != b}
            world.engine.after(chance.choice([0, chance.uniform(0, 25)]), world.network.cut.clear)
            for place in self._old:
                world.engine.after(chance.uniform(0, 5), world.power_on, place)
            world.engine.run_until(world.engine.now + 90)
        for source, draft in world.drafts[before:] if self._rescued else ():
            kind, action = type(draft.data).__name__, getattr(draft.data, "action", "")
            if kind in ("OrderSent", "LeaseRevoked") or action == "off":
                raise Violation("I16", f"{source} acts after the rescue: {draft.data}")
        return any(one.of(group) for one in world.machines.values() for group in world.file.groups)

    @contextlib.contextmanager
    def _asking(self):
        start = DeciderService.start

        def started(decider):
            decider.feed(RescuesChecked(0.0))
            start(decider)
            rt = SimpleNamespace(
                cluster=self.world.file,
                place=decider.place.name,
                timing=self.world.timing,
                secrets=None,
                home=SimpleNamespace(state=Path()),
            )
            self._resume(
                decider, rescues.watch(rt, lambda: decider.state, self._voters, decider.feed)
            )

        outside = {
            "asyncio": SimpleNamespace(sleep=_sleep, to_thread=lambda *_: _sleep(0.01)),
            "clock": SimpleNamespace(monotonic=lambda: self._current.clock()),
            "ticks": SimpleNamespace(until=float),
            "notices": SimpleNamespace(ask=self._ask, ASK_WITHIN=rescues.notices.ASK_WITHIN),
        }
        with (
            mock.patch.object(DeciderService, "start", started),
            mock.patch.multiple(rescues, **outside),
        ):
            try:
                yield
            finally:
                self.world.volumes.bury()
                if self.world.programs is not None:
                    self.world.programs.bury()

    def _resume(self, decider, watch):
        self._current = decider
        with contextlib.suppress(StopIteration):
            decider.after(watch.send(None), self._resume, decider, watch)

    def _reaches(self, other):
        return self.world.network.linked(self._current.place.name, other)

    async def _voters(self):
        others = [one for one in self.world.voters if one != self._current.place.name]
        found = [one for one in others if self.world.decider(one) and self._reaches(one)]
        await _sleep(0.01)
        return found

    async def _ask(self, *_):
        found = self._notices if self._reaches(self._survivor.name) else []
        await _sleep(self.world.chance.choice(ANSWER_TAKES))
        return found
