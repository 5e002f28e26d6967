"""A failure whose restart is withheld costs no work until something about it changes."""

from types import SimpleNamespace

import pytest

from holdfast import clock
from holdfast.recovery.core.messages import SignalReceived
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.journal import Journal
from holdfast.recovery.shell.signals import Failures
from holdfast.workloads.deadman import DeadMan
from tests.support.recovery_world import GROUP
from tests.unit.recovery.test_causes import about
from tests.unit.recovery.test_causes import world as world


@pytest.mark.parametrize(
    ("explanation", "later", "heeded"),
    [
        ("neighbour-cpu", 1.0, False),
        ("own-limit", 1.0, True),
        (None, 1.0, True),
        ("neighbour-cpu", 3600.0, True),
    ],
)
async def test_a_repetition_is_dropped_until_its_cause_changes_or_the_restart_is_due(
    world, tmp_path, monkeypatch, explanation, later, heeded
):
    slow = about(world, "web", "http-1", slow=True)
    starved = about(world, "web", "neighbour-cpu", "degraded")
    world.feed(SignalReceived(slow, signals=(slow, starved)))
    maintenance = SimpleNamespace(until=lambda group: 0.0, ignores=lambda *_: False)
    actor = Builder(
        bus=None,
        journal=Journal(tmp_path),
        dead_man=DeadMan(),
        emitter=Emitter(lambda draft: None, print),
        changed=lambda: None,
        maintenance=maintenance,
        sockets=dict,
    ).actor(world.plan, lease_lasts=True)
    actor.state, spawned = world.state, []

    def spawn(work, name):
        spawned.append(name)
        work.close()

    lease = SimpleNamespace(valid_until=0.0)
    failures = Failures(SimpleNamespace(spawn=spawn), {GROUP: actor}, lease, maintenance, None)
    beside = [about(world, "web", explanation, "degraded")] if explanation else []
    with monkeypatch.context() as patch:
        patch.setattr(clock, "monotonic", lambda: world.now + later)
        failures.heard(SimpleNamespace(service="monitor", now=world.now, signals=[slow, *beside]))
    assert ("heed a failure" in spawned) == heeded
