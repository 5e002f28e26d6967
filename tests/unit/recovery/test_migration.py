"""Recovery's core in a live migration, as the source and as the target."""

import random
from dataclasses import dataclass, replace

import msgspec
import pytest

from holdfast.config.model import CommandResource, ProcessResource
from holdfast.events.hands import MigrationStep
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.volume.section import VolumeResource
from holdfast.recovery.core import arrivals, jobs
from holdfast.recovery.core.decide import MIGRATION_ORDERED_WITHIN
from holdfast.recovery.core.messages import ActionDone, LeaseEnded, NotWanted, ShutdownBegan
from holdfast.wire import Migration
from tests.support.recovery_world import World, plan_of

DOWN = ShutdownBegan("down", "down", "the machine shuts down")
LOST = LeaseEnded("lost", "lease-signal", "the lease runs out")
GUEST = VmResource(domain="guest", live_migration=True)
PLAN = replace(
    plan_of(disk=VolumeResource(volume="a"), data=VolumeResource(volume="b"), vm=GUEST), moving=()
)


def live(move):
    return Migration(move=move, peer="beta")


@dataclass
class Host(World):
    """`arrived`: the move of the paused guest. `done`: the actions that had an effect."""

    arrived: str = ""

    def __post_init__(self):
        super().__post_init__()
        self.done = []
        self.resume(adopt=False)
        self.settle()
        self.done.clear()

    def _begin(self, action):
        if action.verb == "start" and self.arrived:
            assert action.move == self.arrived, "stale memory meets a volume that it can write"
        if action.verb == "start" and action.move:
            self.running.pop(action.resource, None)  # such a start may be repeated
        super()._begin(action)

    def _take_effect(self, action):
        super()._take_effect(action)
        self.done.append(f"{action.verb} {action.resource}")
        if action.resource == "vm" and action.verb != "verify":
            self.arrived = action.move if action.verb == "receive" else ""
        if action.verb == "migrate":
            self.running.pop("vm", None)

    def feed(self, event):
        if isinstance(event, ActionDone) and event.ok and self.state.work:
            head = self.state.work.steps[0]
            if head.resource == "vm" and head.verb in ("migrate", "start"):
                event = msgspec.structs.replace(event, migrated_at=self.now)
        return super().feed(event)

    def settle(self):
        """Only until the job is over: an arrival would wait for hours, and expire."""
        while self.state.work:
            if self.pending:
                self.finish()
            else:
                self.now = self.state.wake_at()
                self.tick()

    def fail(self, *, runs_on=False):
        action, self.pending = self.pending, None
        self.feed(ActionDone(number=action.number, ok=False, took=0, reason="no", runs_on=runs_on))

    def receive(self, move="m", not_after=2000.0):
        return self.order("receive", 5, move, not_after, live=live(move))

    def discard(self, move="m"):
        return self.order("discard", 9, move, live=live(move))

    def send(self, move="m", not_after=2e9):
        return self.order("stop", 5, f"stop-{move}", not_after, live=live(move))

    def take_over(self, move="m", epoch=6):
        return self.order("start", epoch, "start", live=live(move))


@pytest.fixture
def target():
    host = Host(PLAN)
    assert not host.receive().done
    host.settle()
    assert host.done == ["receive disk", "receive data", "receive vm"]
    host.done.clear()
    return host


@pytest.fixture
def source():
    host = Host(PLAN)
    host.order("start", 5, "a")
    host.settle()
    host.done.clear()
    return host


DISCARDS = ["discard vm", "discard data", "discard disk"]
STARTS = ["start disk", "start data", "start vm"]
STOPS = ["stop vm", "stop data", "stop disk"]


def test_an_arrival_leaves_the_group_stopped_at_its_epoch_but_counts_as_held(target):
    reply = target.receive()
    assert (reply.done, reply.error, reply.event) == (True, "", target.last(MigrationStep).id)
    assert (target.phase, target.state.epoch, target.pending) == ("stopped", 0, None)
    assert not target.state.all_stopped()


def test_only_a_node_with_a_lease_and_a_stopped_live_group_receives(source):
    assert "is active" in source.receive().error
    assert "lease" in Host(PLAN, act_until=0.0).receive().error
    assert "migrates live" in Host(plan_of(vm=VmResource(domain="guest"))).receive().error
    assert not Host(PLAN).order("receive", 5, "m").accepted


def test_the_start_of_the_same_move_resumes_the_guest_and_says_when(target):
    target.take_over()
    assert jobs.alongside(PLAN, target.state) == ["data"]
    target.finish()
    assert jobs.alongside(PLAN, target.state) == []
    target.settle()
    target.now += 0.5
    assert target.done[:3] == STARTS
    assert target.take_over().migrated == 0.5
    assert target.discard().done
    assert (target.phase, target.pending, target.state.held_arrival()) == ("active", None, None)


@pytest.mark.parametrize(
    "start",
    [
        lambda host: host.order("start", 6, "start"),
        lambda host: host.take_over("other"),
        lambda host: host.take_over(epoch=7),
    ],
)
def test_any_other_start_discards_first_and_boots(target, start):
    start(target)
    target.settle()
    assert target.done[:6] == DISCARDS + STARTS
    assert start(target).migrated is msgspec.UNSET


def test_a_volume_that_lost_the_guest_makes_it_boot(target):
    target.take_over()
    target.fail()
    target.settle()
    assert target.done[:6] == DISCARDS + STARTS
    reply = target.take_over()
    assert (reply.done, reply.error, reply.migrated) == (True, "", msgspec.UNSET)


def expire(host):
    host.now = host.state.wake_at()
    assert host.now == 1000.0 + arrivals.KEPT_FOR
    host.tick()


def rename(host):
    host.plan = replace(PLAN, former={"vm": VmResource(domain="other")})
    host.resume(adopt=True)


@pytest.mark.parametrize(
    "end",
    [
        Host.discard,
        lambda host: host.order("stop", 5, "stop"),
        lambda host: host.feed(LOST),
        lambda host: host.feed(DOWN),
        lambda host: host.feed(NotWanted()),
        lambda host: host.resume(adopt=False),
        rename,
        expire,
    ],
)
def test_an_arrival_ends_guest_first_and_no_late_order_revives_it(target, end):
    end(target)
    target.settle()
    assert target.done[:3] == DISCARDS
    assert (target.phase, target.state.all_stopped()) == ("stopped", True)
    assert target.last(MigrationStep).data.step == "discarded"
    assert target.receive(not_after=1e9).error
    assert target.pending is None


def test_a_newer_move_replaces_the_arrival_and_the_older_cannot_undo_that(target):
    target.receive("n", not_after=2001.0)
    target.settle()
    assert target.done[:3] == DISCARDS
    assert not target.receive("m").accepted
    assert target.discard("m").done
    assert not target.order("stop", 4, "old").accepted
    assert (target.arrived, target.pending) == ("n", None)


def test_a_failed_receive_is_undone_and_a_failed_discard_is_repeated():
    host = Host(PLAN)
    host.receive()
    host.finish()
    host.fail()
    assert host.receive().error == "receive of data failed: no"
    host.fail()
    assert (host.phase, host.discard().done) == ("stopped", False)
    host.settle()
    assert host.done[1:] == DISCARDS
    assert host.discard().done


@pytest.mark.parametrize("steps", range(3))
def test_a_restart_during_the_start_stops_nothing(target, steps):
    target.resume(adopt=True)
    target.take_over()
    for _ in range(steps):
        target.finish()
    target.resume(adopt=True)
    target.settle()
    assert not set(target.done) & {*STOPS, *DISCARDS}
    assert target.take_over().migrated == 0


def test_the_source_migrates_first_and_remembers_that_over_a_restart(source):
    assert source.send().takes == PLAN.takes("stop")
    source.now += 900
    assert source.send().takes == PLAN.takes("stop") + 900
    source.finish()
    assert source.send().migrated is msgspec.UNSET
    assert jobs.alongside(PLAN, source.state) == []
    source.finish()
    assert jobs.alongside(PLAN, source.state) == ["disk"]
    source.settle()
    source.resume(adopt=True)
    assert source.done == ["migrate vm", *STOPS]
    assert (source.send().done, source.send().migrated) == (True, 0)
    source.resume(adopt=False, boot="boot-2")
    source.settle()
    assert source.send().migrated is msgspec.UNSET


def test_a_guest_that_runs_on_is_active_again_and_can_try_once_more(source):
    source.send()
    source.fail(runs_on=True)
    assert (source.send().runs_on, source.phase, source.done) == (True, "active", [])
    source.send("n", not_after=2e9 + 1)
    assert not source.send("m").accepted
    assert (source.pending.verb, source.pending.move) == ("migrate", "n")


def with_resource(after):
    return replace(PLAN, resources={**PLAN.resources, "after": after})


@pytest.mark.parametrize(
    "end",
    [Host.finish, Host.fail, lambda host: host.feed(LOST), lambda host: host.order("stop", 5, "b")],
)
def test_nothing_runs_on_once_the_guest_may_have_left(end):
    host = Host(with_resource(CommandResource(start=["a"], stop=["b"], probe=["c"])))
    host.order("start", 5, "a")
    host.settle()
    host.send()
    end(host)
    assert (host.pending.verb, host.pending.resource) == ("stop", "after")
    host.fail(runs_on=True)
    assert (host.state.order.runs_on, host.phase) == (False, "unknown")


def test_a_restart_undoes_the_start_of_a_process_after_the_resumed_guest():
    host = Host(with_resource(ProcessResource(command=["a"])))
    host.receive()
    host.settle()
    host.take_over()
    for _ in STARTS:
        host.finish()
    host.done.clear()
    host.resume(adopt=True)
    host.settle()
    assert host.done[:3] == ["start after", "stop after", "start after"]


def test_a_failure_during_the_copy_calls_it_off_once_and_is_then_recovered(source):
    source.send()
    first = source.pending
    source.signal("vm", "failure")
    second = source.pending
    assert (second.verb, second.move, second.number) == ("migrate", "m", first.number + 1)
    source.signal("vm", "failure")
    assert source.pending is second
    source.fail(runs_on=True)
    assert source.send().runs_on
    assert "vm has failed during the migration: no answer" in source.send().error
    source.signal("vm", "failure")
    assert (source.phase, source.pending.verb) == ("recovering", "stop")


def test_a_failure_after_the_departure_does_not_spoil_the_move(source):
    source.send()
    source.finish()
    source.signal("vm", "gone")
    source.settle()
    assert (source.done, source.send().migrated) == (["migrate vm", *STOPS], 0)


def test_a_guest_is_not_shut_down_because_its_group_is_recovering(source):
    source.signal("disk", "failure")
    stop = source.pending
    assert source.send().runs_on
    assert source.pending is stop


@pytest.mark.parametrize("end", [Host.fail, lambda host: host.feed(LOST)])
def test_without_guest_or_lease_the_stop_is_an_ordinary_one(source, end):
    source.send()
    end(source)
    assert (source.pending.verb, source.pending.move) == ("stop", "")
    assert not source.send().done
    source.settle()
    reply = source.send()
    assert (reply.done, reply.error, reply.migrated) == (True, "", msgspec.UNSET)


def test_a_shutdown_waits_for_the_migration(source):
    source.feed(DOWN)
    assert (source.phase, source.pending) == ("active", None)
    assert (source.state.event, source.state.incident) == ("down", "down")
    source.send()
    source.now += MIGRATION_ORDERED_WITHIN + 1
    source.tick()
    source.settle()
    assert source.send().migrated == 0


@pytest.mark.parametrize("trouble", ["no order", "fails", "too slow", "maintenance"])
def test_a_shutdown_falls_back_to_a_stop_in_bounded_time(source, trouble):
    began = source.now
    source.suspended_until = began + 5 if trouble == "maintenance" else 0.0
    source.feed(DOWN)
    if trouble in ("fails", "too slow"):
        source.send()
    if trouble == "fails":
        source.fail(runs_on=True)
    elif trouble != "maintenance":
        source.now, source.pending = source.state.wake_at(), None
        source.tick()
    source.settle()
    waited = {"no order": MIGRATION_ORDERED_WITHIN, "too slow": GUEST.stop_timeout}
    assert source.now - began == waited.get(trouble, 0)
    assert (source.done, source.phase, source.state.wake_at()) == (STOPS, "stopped", None)


@pytest.mark.parametrize("seed", range(4))
def test_any_sequence_keeps_stale_memory_from_the_volumes_and_comes_to_rest(seed):
    chance = random.Random(seed)
    for _ in range(40):
        host = Host(PLAN, act_until=1e12)
        for tick in range(40):
            disturb(host, chance, 1e9 + tick - chance.choice([0, 0, 0, 9]))
            assert not (host.arrived and host.state.all_stopped())
            assert not (host.phase == "stopped" and host.running)
        host.order("stop", host.state.epoch + 9, "last")
        host.settle()
        assert (host.phase, host.arrived, host.running) == ("stopped", "", {})


def disturb(host, chance, not_after):
    arrival = host.state.held_arrival()
    epoch = max(host.state.epoch, arrival.epoch if arrival else 0)
    action = chance.choice(["receive", "receive", "discard", "start", "start", "stop"])
    move = chance.choice("mmmn")
    more = {"live": live(move)} if chance.random() < 0.8 else {}
    match chance.randrange(10):
        case 0 | 1 | 2:
            host.order(action, epoch + (action == "start"), move, not_after, **more)
        case 3:
            host.feed(chance.choice([LOST, DOWN, NotWanted()]))
        case 4:
            host.resume(adopt=chance.random() < 0.8)
        case 5 if host.pending:
            host.fail(runs_on=host.pending.verb == "migrate" and "vm" in host.running)
        case 6 | 7 if host.pending:
            host.finish()
        case _:
            for _ in range(9):
                if host.pending:
                    host.finish()
