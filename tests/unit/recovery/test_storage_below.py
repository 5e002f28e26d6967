"""A failed file system is restarted in place of the resource that has failed on it."""

import dataclasses

import pytest

from holdfast.checks.result import CheckResult
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.recovery.core.messages import ActionDone, SignalReceived
from holdfast.recovery.shell.groups.storage import StorageBelow
from tests.support.recovery_world import GROUP, NODE, World, plan_of, resource
from tests.support.signals import signal

DEAD = CheckResult(ok=False, reason="exited with 1: it is dead", measurements={"exit_code": 1})
FULL = CheckResult(ok=False, reason="exited with 3: it is full", measurements={"exit_code": 3})
LATE = CheckResult(ok=False, reason="did not end", slow=True)


def started(*report_only):
    files = FilesystemResource(mountpoint="/srv/db", device="/dev/sdb")
    plan = plan_of(early=resource(), files=files, db=resource())
    world = World(dataclasses.replace(plan, report_only=frozenset(report_only)))
    world.resume(adopt=False)
    world.settle()
    world.order("start", 1, "a")
    world.settle()
    world.events.clear()
    return world


def failure(world, name, probe):
    instance = world.state.resource(name).instance
    entity = f"resource/{GROUP}/{name}"
    return signal(probe, "failed", entity, NODE, instance=instance, since=world.now)


def restarted(world):
    return [event.data.resource for event in world.events if hasattr(event.data, "delay")]


@pytest.mark.parametrize(
    ("name", "result", "blamed"),
    [("db", DEAD, True), ("db", FULL, False), ("db", LATE, False), ("early", DEAD, False)],
)
async def test_only_a_needed_file_system_that_fails_is_blamed(monkeypatch, name, result, blamed):
    async def look(*_):
        return result

    monkeypatch.setattr(watch, "look", look)
    world, emitted = started(), []
    storage = StorageBelow(world.plan, emitted.append)
    for _ in range(2):
        found = await storage.failure(name, world.state, (), "incident", "cause")
        assert (found is not None) == blamed
    assert [(event.incident, event.cause) for event in emitted] == (
        [("incident", "cause")] if blamed else []
    )


def test_a_restart_that_meets_a_dead_mount_goes_on_with_the_file_system():
    world = started()
    world.feed(SignalReceived(failure(world, "db", "process")))
    world.finish()  # the stop
    action, world.pending = world.pending, None
    storage = "files", SignalReceived(failure(world, "files", "filesystem"))
    world.feed(ActionDone(number=action.number, ok=False, took=0.1, storage=storage))
    world.settle()
    assert (restarted(world), world.phase) == (["db", "files"], "active")
    diagnosis = [event.data for event in world.events if hasattr(event.data, "response")][-1]
    assert (diagnosis.cause, diagnosis.layer) == ("filesystem_failed", "storage")


@pytest.mark.parametrize("cause", ["filesystem_failed", "application"])
def test_report_only_withholds_the_restart_under_either_name(cause):
    world = started(cause)
    world.feed(SignalReceived(failure(world, "files", "filesystem")))
    assert [event.data.response for event in world.events] == ["report"]
