"""Fence devices are asked about nodes that live, and what is wrong is said before it counts."""

from functools import partial
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import DecisionMade, FenceStarted, LeaseRevoked
from holdfast.failover_decider.core.messages import (
    Configured,
    DevicesChecked,
    Effect,
    FenceDone,
    Input,
    Recording,
    StoreDistrust,
)
from holdfast.failover_decider.core.nodes.device_checks import AGAIN, APART, FIRST
from holdfast.failover_decider.core.state import DeviceAnswer
from holdfast.failover_decider.shell.distrust import FILE, Distrust
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire.leases import FalseOff
from tests.support.decider_world import World, cluster

ALL_ASKED = FIRST + 6 * APART + 5.0
"""Seconds: three places, two nodes."""


def world_whose_devices_say(outcome: str, detail: str = "") -> World:
    """Those of alpha, on which g0 runs; all places have asked."""
    world = World(cluster())
    world.checkups = True
    world.fence_says["alpha"] = lambda _: (outcome, detail)
    world.run(ALL_ASKED)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)
    return world


def signals(world: World, since: float = 0.0) -> list[tuple[str, Health]]:
    return [(s.observer, s.state) for s in world.emitted(HealthSignal, since) if s.probe == "fence"]


def test_devices_that_say_on_are_not_spoken_of() -> None:
    assert signals(world_whose_devices_say("on")) == []


def test_one_that_fails_is_an_alarm_of_each_place_and_taken_back() -> None:
    world = world_whose_devices_say("failed", "status exited with 2: no key file")
    places = sorted(place for place, _ in signals(world))
    assert places == ["alpha", "beta", "gamma"]
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    (shown,) = status(leader, world.now).nodes[0].signals
    assert "no key file" in shown.reason
    assert world.emitted(FenceStarted) == []
    since = world.now
    world.fence_says["alpha"] = lambda _: ("on", "")
    world.run(AGAIN + ALL_ASKED)
    assert {state for _, state in signals(world, since)} == {Health.OK}


def test_changed_devices_are_asked_at_once() -> None:
    world = world_whose_devices_say("failed", "wrong password")
    since = world.now
    world.fence_says["alpha"] = lambda _: ("on", "")
    for place in world.deciders:
        world.feed(place, Configured(world.file, 1, [], ["alpha"]))
    world.run(5.0)
    assert [state for _, state in signals(world, since)] == [Health.OK] * 3


def test_an_alarm_that_did_not_reach_the_log_is_raised_again() -> None:
    world = world_whose_devices_say("failed", "wrong password")
    since = world.now
    lost = world.deciders["beta"].device_checks["alpha"].alarm.cause
    for place in "beta", "gamma":
        world.feed(place, Recording(possible=False, unlogged=(lost,)))
        world.feed(place, Recording(possible=True))
    world.run(ALL_ASKED)
    assert signals(world, since) == [("beta", Health.FAILED)]


def test_one_that_says_off_of_a_living_node_is_not_believed_alone() -> None:
    world = world_whose_devices_say("off")
    assert {state for _, state in signals(world)} == {Health.FAILED}
    since = world.now
    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    assert world.emitted(LeaseRevoked) == []
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.FENCING)
    assert [decision.rule for decision in world.emitted(DecisionMade, since)] == [
        "owner_silent_past_ttl"
    ]
    world.hosts["alpha"].cut_off = False
    world.run(5.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)
    assert world.active_overlaps == []


def fails_over(world: World) -> bool:
    """Alpha is cut off, and its device says off."""
    world.fence_says["alpha"] = lambda _: ("off", "")
    world.hosts["alpha"].cut_off = True
    world.run(30.0)
    return world.record().owner == "beta"


def checked_again(world: World, outcome: str) -> None:
    world.fence_says["alpha"] = lambda _: (outcome, "no route")
    for place in world.deciders:
        world.feed(place, Configured(world.file, 1, [], ["alpha"]))
    world.run(5.0)


@pytest.mark.parametrize(("then", "trusted"), [("failed", False), ("on", True)])
def test_only_on_restores_the_trust(then: str, trusted: bool) -> None:
    world = world_whose_devices_say("off")
    checked_again(world, then)
    shown = status(world.deciders[world.leader()], world.now).nodes[0].signals
    assert ["not trusted until it says on" in one.reason for one in shown] == [True] * (not trusted)
    assert fails_over(world) == trusted


class Remembering(World):
    """With each decider's real memory. The voters ask each other when `exchange` is called."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.memories = folder, {}
        super().__init__(cluster())
        self.checkups = True
        self.run(5.0)

    def start_decider(self, name: str, boot: str = "") -> None:
        super().start_decider(name, boot)
        (self.folder / name).mkdir(exist_ok=True)
        self.memories[name] = Distrust(self.folder / name, cluster, partial(self.feed, name))
        self.memories[name].load()

    def _carry_out(self, name: str, effect: Effect) -> None:
        if isinstance(effect, StoreDistrust):
            self.memories[name].note(effect)
        super()._carry_out(name, effect)

    def _check(self, name: str, node: str, boot: str) -> None:
        outcome, _ = self.fence_says.get(node, lambda _: ("on", ""))("status")
        self.feed(name, DevicesChecked(node, boot, (DeviceAnswer(f"fence_test {node}", outcome),)))

    def feed(self, name: str, happened: Input) -> None:
        if isinstance(happened, FenceDone):
            happened = replace(happened, devices=(f"fence_test {happened.node}",))
        super().feed(name, happened)

    async def exchange(self) -> None:
        for memory in self.memories.values():
            memory.adopt([one for other in self.memories.values() for one in other.held()])
            await memory.store()

    def distrusting(self) -> list[str]:
        return [place for place, memory in self.memories.items() if memory.held()]


def seen_by_one_place(folder: Path) -> Remembering:
    """Only the decider on alpha hears the false off: from then on the device does not answer."""
    world = Remembering(folder)
    world.fence_says["alpha"] = lambda _: ("off", "")
    world.run(FIRST)
    world.fence_says["alpha"] = lambda _: ("failed", "")
    assert world.distrusting() == ["alpha"]
    return world


@pytest.mark.parametrize("told", [True, False])
async def test_the_next_leader_knows_what_another_place_found(told: bool, tmp_path: Path) -> None:
    world = seen_by_one_place(tmp_path)
    if told:
        await world.exchange()
    world.run(ALL_ASKED)
    assert fails_over(world) != told


async def test_the_distrust_outlives_a_restart_of_every_decider(tmp_path: Path) -> None:
    world = seen_by_one_place(tmp_path)
    await world.exchange()
    for place in world.deciders:
        world.start_decider(place)
    world.run(ALL_ASKED)
    assert not fails_over(world)


async def test_on_ends_it_everywhere_and_for_good(tmp_path: Path) -> None:
    world = seen_by_one_place(tmp_path)
    world.run(ALL_ASKED)
    world.fence_says["alpha"] = lambda _: ("on", "")
    for _ in range(3):
        await world.exchange()
        world.run(5.0)
    assert world.distrusting() == ["alpha"], "the others have asked at once, and adopt it only once"
    checked_again(world, "on")
    await world.exchange()
    for place in world.deciders:
        world.start_decider(place)
    assert world.distrusting() == []
    world.run(10.0)
    assert fails_over(world)


async def test_a_pulse_after_the_off_of_a_real_fence_distrusts_the_device(tmp_path: Path) -> None:
    world = Remembering(tmp_path)
    world.checkups = False
    world.fence_says["alpha"] = lambda _: ("off", "")
    world.hosts["alpha"].frozen = True  # its monitor is still heard
    world.run(20.0)
    assert world.distrusting()
    await world.exchange()
    assert not fails_over(world)


@pytest.mark.parametrize("content", [b"", b"\xff", b'[{"node": 1}]'])
def test_a_damaged_file_distrusts_every_device(content: bytes, tmp_path: Path) -> None:
    (tmp_path / FILE).write_bytes(content)
    fed = []
    Distrust(tmp_path, cluster, fed.append).load()
    assert {one.devices for one in fed} == {("fence_test alpha",), ("fence_test beta",)}


def test_a_device_that_is_not_configured_is_not_adopted(tmp_path: Path) -> None:
    fed = []
    Distrust(tmp_path, cluster, fed.append).adopt([FalseOff(node="delta", device="x", id="1")])
    assert fed == []
