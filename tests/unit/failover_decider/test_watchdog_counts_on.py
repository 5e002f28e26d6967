"""A watchdog may count once more after the lease: nothing is started, or complained of, early."""

from holdfast.events.fields import Health
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import LeaseRevoked
from holdfast.wire import WatchdogReport
from tests.support.decider_world import TIMING, World, cluster

ARMED = WatchdogReport(armed=True, timeout=6.0)


def world_on_watchdogs() -> World:
    """g0 runs on alpha; nothing but watchdogs ends a host."""
    world = World(cluster(device=False, watchdog=True))
    for host in world.hosts.values():
        host.watchdog = ARMED
    world.run(5.0)
    assert world.record().owner == "alpha"
    return world


def test_a_monitor_that_beats_until_the_late_reset_denies_nothing() -> None:
    """Its hands die at the end of their lease, and the host is reset a time-out after that."""
    world = world_on_watchdogs()
    world.hosts["alpha"].frozen = True
    world.run(TIMING.ttl + ARMED.timeout - 0.5)
    said = [s for s in world.emitted(HealthSignal) if s.probe == "watchdog"]
    assert (said, world.emitted(LeaseRevoked)) == ([], [])
    world.kill("alpha")
    world.run(TIMING.ttl + ARMED.timeout + 5.0)
    assert world.record().owner == "beta"
    assert [r.proof for r in world.emitted(LeaseRevoked)] == ["watchdog_expired"]


def test_one_that_beats_on_says_that_the_watchdog_failed() -> None:
    world = world_on_watchdogs()
    world.hosts["alpha"].frozen = True
    world.run(TIMING.ttl + ARMED.timeout + 2 * TIMING.suspect_after + 1.0)
    (said,) = [s for s in world.emitted(HealthSignal) if s.probe == "watchdog"]
    assert said.state is Health.FAILED
