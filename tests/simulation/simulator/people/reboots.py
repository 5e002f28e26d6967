"""Orderly shutdowns: a host that reboots, and days on which all places do, one after another.

Drawn apart, and in a share of the seeds only: the histories of the others stay as they are. In some
the shutdown itself ends workloads before the hands hear of it; some hang halfway.
"""

from functools import partial
from random import Random
from typing import TYPE_CHECKING

from holdfast.failover_decider.core.state import State
from holdfast.ownership import OwnershipRecord, Phase
from tests.simulation.simulator.places import Place

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

SHARE = 0.2
FIRST, LAST = 12.0, 40.0
"""True seconds between which the first one begins."""
SAID_FOR = 6
"""Pulses after the last group has stopped, as recovery's `Leaving` has it."""
POLL_INTERVAL = 0.2
GIVEN_UP_AFTER = 30.0
"""Seconds after which systemd ends what has not ended by itself."""
OFF_FOR = 4.0
"""At least: no machine boots faster than its silence is noticed."""


def has_reboots(seed: int) -> bool:
    """Whether somebody reboots machines in this seed."""
    return Random(f"reboots of {seed}").random() < SHARE


class Reboots:
    """Plans a seed's orderly reboots."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._chance = Random(f"whose reboots of {world.seed}")

    def plan(self) -> None:
        """One host, or every place in turn."""
        if not has_reboots(self._world.seed):
            return
        chance, places = self._chance, list(self._world.places.values())
        at = chance.uniform(FIRST, LAST)
        hosts = [place for place in places if place.is_host]
        for place in places if chance.random() < 0.4 else [chance.choice(hosts)]:
            self._world.engine.at(at, self._shut_down, place)
            at += chance.uniform(8.0, 20.0)
        self._world.rests_from = max(self._world.rests_from, at + GIVEN_UP_AFTER)

    def _shut_down(self, place: Place) -> None:
        world, chance = self._world, self._chance
        if not place.powered or place.paused:
            return
        world.note(place, "is told to reboot")
        place.shuts_down = True
        recovery = world.recovery(place.name) if place.is_host else None
        if recovery is None:
            self._off(place, place.number)
            return
        world.seen["orderly reboot"] += 1
        if chance.random() < 0.3:
            machine = world.machines[place.name]
            for process in list(machine.processes):
                machine.end(process, "is ended by the shutdown")
            world.seen["workload ended by the shutdown"] += 1
        world.engine.after(chance.uniform(0.0, 0.1), recovery.run, recovery.leave, ())
        if chance.random() < 0.3 and world.fences.devices(place.name):
            world.engine.after(chance.uniform(0.05, 1.0), self._hang, place, place.number)
        self._wait(place, place.number, world.engine.now + GIVEN_UP_AFTER)

    def shut_down_cleanly(self, place: Place) -> None:
        """Nothing hangs, and recovery hears of the shutdown before any workload ends."""
        world = self._world
        if (recovery := world.recovery(place.name)) is not None:
            world.note(place, "is told to reboot")
            place.shuts_down = True
            recovery.run(recovery.leave, ())
            self._wait(place, place.number, world.engine.now + GIVEN_UP_AFTER)
            world.rests_from = max(world.rests_from, world.engine.now + 2 * GIVEN_UP_AFTER)

    def _hang(self, place: Place, boot: int) -> None:
        """Something runs on, the hands are gone, and the machine is not: a fence must end it."""
        recovery, machine = self._world.recovery(place.name), self._world.machines[place.name]
        if recovery is not None and place.number == boot and machine.processes:
            self._world.crash(recovery)
            place.hangs = True
            self._world.seen["shutdown that hangs"] += 1

    def _wait(self, place: Place, boot: int, until: float) -> None:
        world = self._world
        if place.number != boot or not place.powered or place.hangs:
            return  # something else ends this boot, or has
        recovery = world.recovery(place.name)
        if recovery is not None and recovery.leaving and recovery.empty:
            said = SAID_FOR * world.timing.pulse_every
            world.engine.after(said, self._off, place, boot)
        elif world.engine.now < until:
            world.engine.after(POLL_INTERVAL, self._wait, place, boot, until)
        else:
            self._off(place, boot)

    def _off(self, place: Place, boot: int) -> None:
        if place.number != boot or not place.powered:
            return
        self._world.power_off(place, "is off, and boots")
        back = OFF_FOR + self._chance.uniform(0.0, 15.0)
        self._world.engine.after(back, partial(self._world.power_on, place))


def said_goodbye(state: State, node: str, records: list[OwnershipRecord]) -> bool:
    """Whether a decider has heard that the node shut down and had stopped all that is its own."""
    view = state.nodes[node]
    if view.recovery is None or not view.recovery.leaving:
        return False
    stopped = {(r.group, r.epoch) for r in view.recovery.groups if r.state == "stopped"}
    mine = [r for r in records if (r.owner, r.boot) == (node, view.boot)]
    failed = any(r.phase == Phase.FENCING and r.reason for r in mine)
    return not failed and all((r.group, r.epoch) in stopped for r in mine)
