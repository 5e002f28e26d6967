"""The latest observations: which the monitor keeps, and what it answers `holdfast health`."""

import asyncio

import msgspec

from holdfast.events.fields import Health, Layer
from holdfast.ids import uuid7
from holdfast.monitor.core import signals
from holdfast.monitor.core.overview import overview
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.supervisor import MAX_SUBJECTS, Supervisor
from holdfast.structs import replace
from holdfast.wire import WatchedResource
from holdfast.wire.observations import ObservationsReply

MEMORY = host_subject("alpha", "memory")


def answer(*history):
    state = signals.State(observer="alpha")
    for seen in history:
        state, _ = signals.observe(state, seen, 0.0, uuid7)
    (one,) = overview(state, history[-1:]).observed
    return one.state, one.reason, one.supported


def test_a_result_is_ok_only_if_it_is_good_and_no_signal_stands():
    bad, good = MEMORY.seen(Health.FAILED, "none left"), MEMORY.seen(Health.OK, "plenty")
    assert answer(bad, good) == (Health.OK, "plenty", True)
    assert answer(bad, replace(good, hold=5.0)) == (Health.FAILED, "none left", True)
    unconfirmed = (Health.DEGRADED, "not confirmed yet: none left", True)
    assert answer(good, replace(bad, failures=3)) == unconfirmed
    assert answer(bad, MEMORY.unsupported("no such file"))[1:] == ("no such file", False)


def test_a_long_answer_leaves_out_what_is_ok():
    many = [replace(MEMORY, probe=f"p{n}").seen(Health.OK, "\x01é" * 900) for n in range(2000)]
    bad = replace(MEMORY, layer=Layer.HARDWARE).seen(Health.UNKNOWN, "x" * 5000)
    sent = msgspec.json.encode(overview(signals.State(observer="alpha"), [*many, bad]))
    reply = msgspec.json.decode(sent, type=ObservationsReply)
    assert reply.observed[0].state is Health.UNKNOWN
    assert reply.left_out == {Layer.HOST_OS: 2001 - len(reply.observed)}


class Driven:
    """Hands its `report` to the test."""

    subject = MEMORY

    def __init__(self):
        self.started = asyncio.get_running_loop().create_future()

    async def run(self, report):
        self.started.set_result(report)


async def test_the_latest_observations_are_bounded_and_end_with_their_object_or_resource():
    probe = Driven()
    running = Supervisor(lambda _: None, lambda _: [probe], lambda *_: None, lambda _: None)
    running.watch([WatchedResource(group="g", resource="r", instance="1:1", pid=1)])
    assert [one.state for one in running.latest()] == [Health.UNKNOWN]

    report = await probe.started
    mount = replace(MEMORY, probe="space-/mnt")
    report(MEMORY.seen(Health.OK, "first"))
    report(mount.seen(Health.DEGRADED, "full"))
    report(MEMORY.seen(Health.OK, "second"))
    assert [one.reason for one in running.latest()] == ["second", "full"]
    report(replace(mount.seen(Health.OK, "unmounted"), last=True))
    assert [one.reason for one in running.latest()] == ["second"]

    for number in range(2 * MAX_SUBJECTS):
        report(replace(MEMORY, probe=f"p{number}").seen(Health.OK, "well"))
    assert len(running.latest()) == MAX_SUBJECTS
    running.watch([])
    assert running.latest() == []
