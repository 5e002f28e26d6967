"""Planned work at the main site, whose machines lose their power and boot in any order.

The groups move to a distant host first. They must run there without a break until they move back.
"""

import contextlib
from unittest import mock

from holdfast.config.model import Node
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.messages import GroupAsked, OverrideAsked
from holdfast.structs import replace
from holdfast.wire import GroupRequest, MaintenanceRequest
from tests.simulation.simulator import world as worlds
from tests.simulation.simulator.violation import Violation

FAR = "far"
ANNOUNCED, WITHIN = 3600.0, 90.0


class SiteWork:
    """One seed. The simulator's invariants hold throughout."""

    def __init__(self, seed):
        with _with_distant_host():
            self.world = worlds.World(seed)
        self._main = [place for place in self.world.places.values() if place.name != FAR]

    def play(self):
        """Raises Violation."""
        world, chance = self.world, self.world.chance
        self._until("the groups run", lambda: all(map(self._host, world.file.groups)))
        self._announce(on=True)
        self._move(lambda _: FAR)
        processes, first_event = self._processes(), len(world.drafts)
        for _ in range(chance.choice([1, 1, 2])):
            for place in chance.sample(self._main, len(self._main)):
                world.power_off(place, "is switched off for the work")
                self._wait(chance.uniform(0, 8))
            self._wait(chance.uniform(10, 120))
            link = {pair: 1 for one in self._main for pair in ((one.name, FAR), (FAR, one.name))}
            world.network.cut = link if chance.random() < 0.5 else {}
            for place in chance.sample(self._main, len(self._main)):
                world.power_on(place)
                self._wait(chance.choice([0.5, chance.uniform(0, 40)]))
            self._wait(chance.uniform(0, 40))
            world.network.cut.clear()
        self._until("every host has a lease", self._all_have_leases)
        if self._processes() != processes:
            raise Violation("work", "the groups have not run on the distant host throughout")
        for source, draft in world.drafts[first_event:]:
            kind, action = type(draft.data).__name__, getattr(draft.data, "action", "")
            if kind == "OrderSent" or action == "off":
                raise Violation("work", f"{source} acts during the work: {draft.data}")
        self._move(lambda group: world.file.groups[group].nodes[0])
        self._announce(on=False)

    def _announce(self, *, on):
        request = MaintenanceRequest(
            action="on" if on else "off",
            scope=Scope.CLUSTER,
            name=self.world.file.cluster.name,
            seconds=ANNOUNCED if on else None,
            operator="sim",
            network=on,
            main_site=on,
        )

        def in_force():
            recovery = self.world.recovery(FAR)
            return (recovery.holder.valid_until > recovery.clock() + ANNOUNCED / 2) == on

        self._until(f"the work is {request.action}", in_force, OverrideAsked(0, request))

    def _move(self, target_of):
        for group in self.world.file.groups:
            target = target_of(group)
            request = GroupRequest(action="switchover", group=group, target=target, operator="sim")

            def there(group=group, target=target):
                record, _ = self.world.store.current[group]
                return (record.owner, record.phase, self._host(group)) == (target, "active", target)

            self._until(f"{group} runs on {target}", there, GroupAsked(0, request))

    def _until(self, what, done, request=None):
        """The request is repeated, as the console repeats one that is refused for a moment."""
        world, deadline = self.world, self.world.engine.now + WITHIN
        while not done():
            if world.engine.now > deadline:
                raise Violation("work", f"not within {WITHIN:.0f} s: {what}")
            for decider in filter(None, map(world.decider, world.voters)):
                if request and decider.state.leading:
                    decider.run(decider.feed, (request,))
            self._wait(5.0)

    def _wait(self, seconds):
        self.world.engine.run_until(self.world.engine.now + seconds)

    def _host(self, group):
        return next((name for name, one in self.world.machines.items() if one.of(group)), None)

    def _processes(self):
        return {name: list(machine.processes) for name, machine in self.world.machines.items()}

    def _all_have_leases(self):
        """Whether the leader sees that, as the console demands before it moves the groups back."""
        deciders = filter(None, map(self.world.decider, self.world.voters))
        return any(
            decider.state.leading
            and all(
                not node.suspicion and node.recovery and node.recovery.lease_valid
                for node in decider.state.nodes.values()
            )
            for decider in deciders
        )


@contextlib.contextmanager
def _with_distant_host():
    draw = worlds._draw_cluster

    def drawn(chance):
        file = draw(chance)
        far = Node(address="127.0.0.1", fence=file.nodes["alpha"].fence, distant=True)
        groups = {name: replace(one, nodes=[*one.nodes, FAR]) for name, one in file.groups.items()}
        return replace(file, nodes={**file.nodes, FAR: far}, groups=groups)

    plain = dict.fromkeys(("with_volumes", "with_policies", "with_programs"), lambda file, _: file)
    with mock.patch.multiple(worlds, _draw_cluster=drawn, has_programs=lambda _: False, **plain):
        yield
