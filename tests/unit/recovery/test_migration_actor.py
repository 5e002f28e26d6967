"""A live migration through the real actor, wrappers, journal and dead man's switch.

A sleeping process stands for QEMU. The kinds never end it, so only recovery can.
"""

import asyncio
import math
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from holdfast import clock, ids
from holdfast.events import Health, Layer
from holdfast.kinds import registry
from holdfast.kinds.base import Running, Stopped
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.volume.section import VolumeResource
from holdfast.local.stopping import end
from holdfast.recovery.core.messages import OrderReceived
from holdfast.recovery.shell import journal, lifecycle
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.readiness.poller import Readiness
from holdfast.wire import Migration, Order, SignalSummary, Transfer
from holdfast.workloads import processes
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.footprint import Footprint
from tests.support.recovery_world import BOOT, GROUP, NODE, plan_of
from tests.support.waiting import until

GUEST = VmResource(domain="guest", live_migration=True)
PLAN = replace(
    plan_of(disk=VolumeResource(volume="a"), data=VolumeResource(volume="b"), vm=GUEST), moving=()
)
LIVE = Migration(move="m", peer="beta")


class Kind:
    def __init__(self, node, is_guest):
        self.node, self.is_guest = node, is_guest

    async def start(self, action):
        self.node.started.append(action.resource)
        await self.node.may_start.wait()
        return Running("one", resumed_at=clock.monotonic() if self.is_guest else None)

    async def stop(self, action):
        return Stopped(found=False)

    async def receive(self, action): ...

    async def discard(self, action): ...

    async def migrate(self, action, progress):
        self.node.attempts += 1
        if self.node.attempts == 1:
            progress(9, 4, 6, 20)
        return await asyncio.shield(self.node.migration)

    async def footprint(self, known):
        runs = self.is_guest and self.alive(known)
        return Footprint(
            processes=frozenset([processes.identify(self.node.qemu.pid)] if runs else [])
        )

    def alive(self, known):
        return self.node.qemu is not None and self.node.qemu.poll() is None

    def hold(self, known): ...

    def sever(self):
        if self.is_guest:
            self.node.qemu.kill()


class Node:
    def __init__(self, folder):
        self.folder, self.qemu, self.task, self.dead_man = folder, None, None, None
        self.started, self.may_start = [], asyncio.Event()
        self.may_start.set()
        self.attempts = 0
        self.migration = asyncio.get_running_loop().create_future()

    async def restart(self):
        await self.close()
        self.dead_man = DeadMan()
        self.dead_man.arm(clock.monotonic() + 1000)
        self.dead_man.start()
        builder = Builder(
            bus=None,
            journal=journal.Journal(self.folder),
            dead_man=self.dead_man,
            emitter=Emitter(lambda draft: None, print),
            changed=lambda: None,
            maintenance=SimpleNamespace(until=lambda group: 0.0),
            sockets=dict,
        )
        self.actor = builder.actor(PLAN, lease_lasts=True)
        self.trackers = builder._trackers[GROUP]
        self.task = asyncio.create_task(self.actor.run())
        await until(lambda: self.actor.state.boot and not self.actor.state.work, what="resumed")

    async def close(self):
        if self.task:
            await end(self.task)
            self.dead_man.close()
            for tracker in self.trackers:
                tracker.pause()

    def run_qemu(self):
        self.qemu = subprocess.Popen(["sleep", "100"])

    async def order(self, action, epoch, live=LIVE):
        order = Order(
            action=action,
            group=GROUP,
            node=NODE,
            boot=BOOT,
            epoch=epoch,
            intent=action,
            incident=ids.uuid7(),
            cause=ids.uuid7(),
            not_after=clock.monotonic() + 100,
            leader_term=1,
            live=live,
        )
        received = OrderReceived(order, math.inf)
        return await self.actor.outcome(received, await self.actor.order(received))

    async def done(self, *order):
        while not (reply := await self.order(*order)).done:
            assert reply.accepted
        return reply

    def on_disk(self):
        return msgspec.json.decode((self.folder / f"groups/{GROUP}.json").read_bytes())


@pytest.fixture
async def node(tmp_path, monkeypatch):
    node = Node(tmp_path / "state")
    monkeypatch.setattr(journal, "VOLATILE_ROOT", tmp_path / "run")
    monkeypatch.setattr(registry, "make", lambda config, site: Kind(node, config.is_guest))
    monkeypatch.setattr(Readiness, "refresh", lambda self: asyncio.sleep(0))
    await node.restart()
    yield node
    await node.close()
    if node.qemu:
        node.qemu.kill()
        node.qemu.wait()


@pytest.fixture
async def source(node):
    await node.done("start", 5, msgspec.UNSET)
    node.run_qemu()
    return node


async def test_a_report_is_reused_until_something_in_it_changes(source):
    actor = source.actor
    assert actor.report() is actor.report()
    actor.readiness._of_guests = {"vm": "/var/lib/disk"}
    assert actor.report().local_data == {"vm": "/var/lib/disk"}
    actor._executor.slow = "not up"
    assert actor.report().reason == "not up"
    await source.done("stop", 5, msgspec.UNSET)
    assert actor.report().state == "stopped"


@pytest.mark.parametrize("restarted", [False, True])
async def test_the_end_of_the_lease_kills_an_arrived_guest(node, restarted):
    await node.done("receive", 5)
    node.run_qemu()
    if restarted:
        await node.restart()
    report = node.actor.report()
    assert (report.state, report.arrival, node.qemu.poll()) == ("stopped", "m", None)
    assert not node.actor.rests, "a new cluster file waits"
    node.dead_man.arm(0.0)
    await until(lambda: node.qemu.poll() is not None, what="it is killed")


async def test_a_discard_is_done_only_when_the_process_is_gone(node):
    await node.done("receive", 5)
    node.run_qemu()
    await node.done("discard", 5)
    assert node.qemu.poll() is not None
    assert node.actor.report().arrival is msgspec.UNSET


async def test_the_volumes_of_an_arrival_start_side_by_side_and_before_the_guest(node):
    await node.done("receive", 5)
    node.may_start.clear()
    start = asyncio.create_task(node.done("start", 6))
    await until(lambda: len(node.started) == 2, what="two starts")
    assert (sorted(node.started), node.on_disk()["epoch"]) == (["data", "disk"], 6)
    node.may_start.set()
    assert (await start).migrated >= 0


async def test_the_source_shows_progress_and_stores_on_disk_only_after_the_pause(source):
    stop = asyncio.create_task(source.done("stop", 5))
    await until(lambda: source.actor.report().transfer, what="progress")
    assert source.actor.report().transfer == Transfer(total=9, remaining=4, sent=6)
    assert (len(source.actor.watched()), source.actor.throttle()) == (3, 20)
    source.migration.set_result(clock.monotonic() - 3)
    assert (await stop).migrated >= 3
    assert source.actor.watched() == []
    assert source.on_disk()["phase"] == "stopping"
    assert journal.Journal(source.folder).load(GROUP).phase == "stopped"
    await until(lambda: source.on_disk()["phase"] == "stopped", what="it is on disk")


async def test_even_a_defect_leaves_a_living_guest_running_and_watched(source):
    source.migration.set_exception(KeyError("a defect"))
    assert (await source.done("stop", 5)).runs_on
    assert (source.actor.report().state, source.qemu.poll()) == ("active", None)
    assert "vm" in [one.resource for one in source.actor.watched()]


@pytest.mark.parametrize("has_left", [False, True])
async def test_only_the_kind_says_where_the_guest_is_after_a_call_off(source, has_left):
    actor = source.actor
    failure = SignalSummary(
        entity=f"resource/{GROUP}/vm",
        node=NODE,
        layer=Layer.APPLICATION,
        probe="vm",
        state=Health.FAILED,
        reason="it hangs",
        event=ids.uuid7(),
        incident=ids.uuid7(),
        since=clock.monotonic(),
        instance="one",
    )
    stop = asyncio.create_task(source.done("stop", 5))
    await until(lambda: actor.report().transfer, what="progress")
    actor._emitter = SimpleNamespace(emit=lambda draft: None, problem="the outbox is full")
    actor.offer(await actor.confirmed(failure))
    await until(lambda: source.attempts == 2, what="the kind is asked")
    assert await actor.confirmed(failure) is None
    if has_left:
        source.migration.set_result(clock.monotonic())
    else:
        source.migration.set_exception(OSError("it was given up"))
    reply = await stop
    assert (reply.runs_on, reply.migrated is not msgspec.UNSET) == (not has_left, has_left)
    assert (source.qemu.poll() is not None) == has_left


async def test_a_machine_that_goes_down_waits_for_the_migration(source, monkeypatch):
    monkeypatch.setenv("HOLDFAST_SHUTDOWN", "always")
    monkeypatch.setattr(lifecycle, "STOP_BEGINS_WITHIN", 0.3)
    rt = SimpleNamespace(
        place=NODE,
        spawn=lambda work, name: asyncio.create_task(work),
        timing=SimpleNamespace(pulse_every=0.0),
        bus=SimpleNamespace(connected=True),
    )
    leaving = lifecycle.Leaving(rt, {GROUP: source.actor}, lambda draft: None, lambda: None)
    exits = asyncio.create_task(leaving.before_exit())
    await until(lambda: source.actor.state.shutdown, what="it knows of the shutdown")
    assert not (await source.order("stop", 5)).done
    assert (exits.done(), source.qemu.poll()) == (False, None)
    source.migration.set_result(clock.monotonic())
    await exits
    assert (await source.done("stop", 5)).migrated >= 0
