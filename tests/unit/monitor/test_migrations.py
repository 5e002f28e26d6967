"""What the monitor holds back while a group migrates live."""

import pytest

from holdfast.events.fields import Health, Layer, resource_entity
from holdfast.monitor.core.migrations import HELD_FOR, Migrations
from holdfast.monitor.core.observation import Subject


def seen(probe, state=Health.FAILED, group="erp"):
    entity = resource_entity(group, "vm")
    return Subject(entity=entity, node="a", layer=Layer.APPLICATION, probe=probe).seen(state, "so")


@pytest.fixture
def copy():
    migrations = Migrations()
    migrations.watch({"erp": 0}, 0)
    return migrations


def test_a_departure_never_counts(copy):
    departure = [seen("vm", Health.DEGRADED), seen("tcp-1"), seen("process"), seen("vm")]
    assert not any(copy.admits(one, 100 + 3 * n) for n, one in enumerate(departure))
    assert copy.due(110) == []
    copy.forget(departure[0].subject.entity)
    assert copy.due(999) == []


def test_a_lasting_failure_counts_even_if_it_was_reported_once(copy):
    assert copy.admits(seen("tcp-1", group="other"), 0)
    assert not copy.admits(seen("tcp-1"), 0)
    assert not copy.admits(seen("process"), 0)
    assert copy.admits(seen("tcp-1"), HELD_FOR)
    assert copy.due(HELD_FOR) == [seen("process")]
    assert copy.due(HELD_FOR + 1) == []


def test_a_pass_voids_a_failure_and_a_call_off_ends_the_delay(copy):
    copy.admits(seen("tcp-1"), 0)
    assert copy.admits(seen("tcp-1", Health.OK), 1)
    assert copy.due(99) == []
    assert not copy.admits(seen("tcp-1"), 99)
    copy.watch({}, 100)
    assert copy.admits(seen("tcp-1"), 100)


def test_under_the_throttle_and_just_after_it_only_the_end_of_a_process_counts(copy):
    copy.admits(seen("process"), 0)
    for now in range(0, 101, 2):
        copy.watch({"erp": 99}, now)
        assert not copy.admits(seen("tcp-1"), now)
    assert copy.due(100) == [seen("process")]
    copy.watch({}, 101)
    assert not copy.admits(seen("guest-hang"), 105)
    assert copy.admits(seen("tcp-1"), 100 + HELD_FOR)
