"""A host is not switched off while it boots, nor when no other host can run its groups."""

import itertools

import pytest

from holdfast.events.ownership import DecisionRefused, FenceStarted
from holdfast.failover_decider.core.nodes.silence import BOOT_WITHIN
from holdfast.ownership import Phase
from holdfast.recovery.shell.lifecycle import awaited_units
from holdfast.structs import replace
from holdfast.wire import Begun
from tests.support.decider_world import World, cluster

NAS = "it waits for remote-fs.target"


def running(**more: object) -> World:
    """The groups run on alpha, and both hosts have been up for a long time."""
    world = World(cluster(**more))  # type: ignore[arg-type]
    for host in world.hosts.values():
        host.booted = -10 * BOOT_WITHIN
    world.run(10.0)
    assert where(world) == (Phase.ACTIVE, "alpha")
    return world


def where(world: World) -> tuple[Phase, str | None]:
    return world.record().phase, world.record().owner


def switched_off(world: World) -> list[str]:
    return [one.node for one in world.emitted(FenceStarted) if one.action == "off"]


def refused(world: World, rule: str) -> str:
    return [one.reason for one in world.emitted(DecisionRefused) if one.rule == rule][-1]


def power_fails(world: World, *places: str) -> None:
    """The power is back at once, so the fence devices say `on` while the hosts are silent."""
    for place in places:
        world.deciders[place] = None
        if place in world.hosts:
            world.kill(place)
            world.fence_says[place] = lambda action: ("off" if action == "off" else "on", "")


def comes_up(world: World, place: str, *, hands: bool = True, finds: str = "stopped") -> None:
    world.start_decider(place)
    if place in world.hosts:
        del world.fence_says[place]
        world.boot(place, hands=hands, finds=finds)
        world.hosts[place].booted = world.now
        world.hosts[place].booting = NAS


def cannot_run(world: World, node: str, why: str) -> None:
    groups = world.hosts[node].groups
    groups["g0"] = replace(groups["g0"], unable=why)


@pytest.mark.parametrize(
    "order", [*itertools.permutations(["alpha", "beta", "gamma"]), ("beta", "alpha")], ids="-".join
)
def test_the_room_comes_back_slowly_and_nothing_is_switched_off(order: tuple[str, ...]) -> None:
    world = running()
    power_fails(world, *order)
    for place in order:
        world.run(40.0)
        comes_up(world, place, hands=False)
        if place in world.hosts:
            host = world.hosts[place]
            world.after(30.0, lambda host=host: setattr(host, "frozen", False))
            world.after(35.0, lambda host=host: setattr(host, "booting", ""))
    world.run(50.0)
    assert switched_off(world) == []
    assert world.record().phase == Phase.ACTIVE
    assert world.active_overlaps == []
    assert [one for one in world.emitted(DecisionRefused) if one.command] == [], "nobody is called"


@pytest.mark.parametrize("allowed", [False, True])
def test_an_owner_that_stays_silent_after_a_power_failure_is_fenced_later(allowed: bool) -> None:
    world = running()
    power_fails(world, "alpha", "beta")
    world.run(5.0)
    comes_up(world, "beta")
    world.hosts["beta"].booting = ""
    world.run(30.0 if allowed else BOOT_WITHIN - 5.0)
    assert switched_off(world) == []
    assert "`holdfast fence allow alpha`" in refused(world, "owner_booting")
    if allowed:
        assert isinstance(world.vouch("allow", "alpha"), Begun)
    world.run(15.0)
    assert where(world) == (Phase.ACTIVE, "beta")


def test_an_owner_that_hangs_after_its_standby_has_booted_is_fenced_at_once() -> None:
    world = running()
    power_fails(world, "beta")
    comes_up(world, "beta")
    world.hosts["beta"].booting = ""
    world.run(15.0)
    power_fails(world, "alpha")
    world.run(20.0)
    assert where(world) == (Phase.ACTIVE, "beta")


def test_a_booting_owner_that_cannot_probe_its_group_yet_is_waited_for_but_not_for_ever() -> None:
    world = running()
    power_fails(world, "alpha")
    comes_up(world, "alpha", finds="unknown")
    world.hosts["alpha"].stop_fails = True
    world.run(BOOT_WITHIN - 5.0)
    assert switched_off(world) == []
    assert refused(world, "owner_booting") == f"alpha is booting: {NAS}"
    world.run(10.0)
    assert switched_off(world) == ["alpha"]


def test_a_group_starts_on_a_booting_host_only_when_its_boot_is_complete() -> None:
    world = running(policies={"g0": {"nodes": ["alpha"]}})
    power_fails(world, "alpha")
    comes_up(world, "alpha")
    world.run(30.0)
    assert not [order for _, order in world.sent if order.boot == "boot-alpha-2"]
    assert f"alpha: it is booting: {NAS}" in refused(world, "owner_rebooted")
    world.hosts["alpha"].booting = ""
    world.run(3.0)
    assert (world.record().phase, world.record().boot) == (Phase.ACTIVE, "boot-alpha-2")


@pytest.mark.parametrize("silent", ["cut_off", "frozen"])
@pytest.mark.parametrize("then", ["heard again", "standby repaired", "allowed"])
def test_a_host_is_not_fenced_while_no_other_can_run_its_groups(silent: str, then: str) -> None:
    world = running()
    cannot_run(world, "beta", "nginx is not installed")
    setattr(world.hosts["alpha"], silent, True)
    world.run(40.0)
    assert switched_off(world) == []
    assert "nginx is not installed" in refused(world, "nothing_to_gain")
    assert world.emitted(DecisionRefused)[-1].command == "holdfast try g0"
    if then == "heard again":
        setattr(world.hosts["alpha"], silent, False)
    elif then == "standby repaired":
        cannot_run(world, "beta", "")
    else:
        assert isinstance(world.vouch("allow", "alpha"), Begun)
    world.run(20.0)
    assert switched_off(world) == ([] if then == "heard again" else ["alpha"])
    ends = {"heard again": (Phase.ACTIVE, "alpha"), "standby repaired": (Phase.ACTIVE, "beta")}
    assert where(world) == ends.get(then, (Phase.HELD, None))


def test_one_group_that_can_run_elsewhere_is_reason_enough() -> None:
    world = running(policies={"g0": {"nodes": ["alpha"]}, "g1": {}})
    world.hosts["alpha"].cut_off = True
    world.run(30.0)
    assert switched_off(world) == ["alpha"]
    assert (world.record("g1").phase, world.record("g1").owner) == (Phase.ACTIVE, "beta")


def test_a_failed_stop_is_held_again_when_the_standby_is_lost_before_the_fence() -> None:
    world = running()
    world.fence_says["alpha"] = lambda _: ("failed", "no route")
    world.hosts["alpha"].stop_fails = True
    world.ask("switchover", "beta")
    world.run(3.0)
    assert where(world) == (Phase.FENCING, "alpha")
    cannot_run(world, "beta", "nginx is not installed")
    world.run(5.0)
    assert where(world) == (Phase.HELD, "alpha")
    world.report("alpha", "stopped")
    world.run(5.0)
    assert where(world) == (Phase.ACTIVE, "alpha")


def test_recovery_waits_only_for_starts_of_units_that_it_is_ordered_after() -> None:
    jobs = (
        "81 remote-fs.target start waiting\n82 mnt-nas.mount start running\n"
        "83 docker.service restart running\n84 libvirtd.service stop running\nNo jobs running."
    )
    after = "libvirtd.service remote-fs.target docker.service dbus.service"
    assert awaited_units(after, jobs) == ["docker.service", "remote-fs.target"]
