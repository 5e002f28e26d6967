"""A code decides whatever its text says, and travels from its sender to its reader."""

import msgspec
import pytest
from msgspec import UNSET

from holdfast.codes import Code, Coded
from holdfast.events.fields import Health, Layer
from holdfast.failover_decider.core.messages import ScheduleAsked
from holdfast.failover_decider.status.reply import status
from holdfast.kinds.vm import states
from holdfast.lease.voter import forgotten
from holdfast.monitor.core import signals
from holdfast.monitor.core.observation import Subject
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.structs import replace
from holdfast.wire import Refused, ScheduleRequest, SignalSummary
from tests.support import recovery_world
from tests.support.decider_world import World, cluster
from tests.support.monitor_core import Run

PHRASE, NEW_WORDS = "it is paused", "all is as you ask"


def sent(message):
    return msgspec.json.decode(msgspec.json.encode(message), type=type(message))


@pytest.fixture
def world() -> World:
    world = World(cluster())
    world.run(20.0)
    return world


@pytest.mark.parametrize(
    ("code", "reason", "paused"),
    [
        (Code.PAUSED, NEW_WORDS, True),
        (Code.NEEDLESS, PHRASE, False),
        (UNSET, PHRASE, True),
        (UNSET, NEW_WORDS, False),
        ("of_a_later_version", PHRASE, True),
        ("of_a_later_version", NEW_WORDS, False),
    ],
)
def test_the_phrase_counts_only_without_a_known_code(code, reason, paused):
    assert Code.PAUSED.applies(code, reason) is paused


def test_a_message_takes_a_coded_reason_as_its_text():
    assert sent(Refused(reason=Coded(NEW_WORDS, Code.NEEDLESS))).reason == NEW_WORDS


def test_the_leader_gives_needless_requests_their_code(world):
    request = ScheduleRequest(group="g0", at=None, target=None, operator="ann")
    world.feed(world.leader(), ScheduleAsked(1, request, 0.0))
    replies = [world.answers.pop(1), world.maintain("node", "beta", on=False)]
    replies += [world.clear("node", "beta")]
    world.kill("alpha")
    world.run(20.0)
    replies += [world.vouch("confirm", "alpha")]
    assert [sent(reply).code for reply in replies] == [Code.NEEDLESS] * 4
    assert sent(world.maintain("node", "nobody")).code is UNSET


def test_the_code_of_a_vote_reaches_the_status_and_leaves_it_again(world):
    def reported():
        world.run(2.0)
        return sent(status(world.deciders[world.leader()], world.now))

    known = world.voters["gamma"]
    world.voters["gamma"] = forgotten(known, world.now)
    reply = reported()
    assert replace(reply, notices={"gamma": NEW_WORDS}).notice_says("gamma", Code.NO_MEMORY)
    world.voters["gamma"] = known
    assert reported().notice_codes == {}


def watched(run: Run, probe: str, health: Health, reason: str) -> SignalSummary:
    """Return the signal of the pulse after a watcher has reported this."""
    subject = Subject(
        entity="resource/g/r", node="alpha", layer=Layer.APPLICATION, probe=probe, instance="1:1"
    )
    run.state, _ = signals.observe(run.state, subject.seen(health, reason), 0.0, lambda: "id")
    return sent(signals.pulse_signals(run.state)[0])


@pytest.mark.parametrize(
    "reason",
    [
        Coded(NEW_WORDS, Code.PAUSED),
        states.health(states.SUSPENDED)[1],
        "it is paused, says a kind of another package",
    ],
)
def test_a_check_of_a_paused_resource_cannot_tell(reason):
    run = Run()
    watched(run, "vm", Health.DEGRADED, reason)
    run.see(Health.FAILED)
    assert ("http", Health.UNKNOWN) in run.pulse


def test_recovery_reads_the_code_of_a_watcher():
    maintenance = Maintenance("alpha", "boot", 0.0)
    maintenance.work_until = 200.0
    for reason, ignored in ((Coded(NEW_WORDS, Code.UNHEALTHY), True), ("it has ended", False)):
        signal = watched(Run(), "container", Health.FAILED, reason)
        assert maintenance.ignores("g", signal, 100.0, 0.0) is ignored


def test_recovery_stores_why_it_stopped_a_group_until_the_next_start():
    world = recovery_world.World(recovery_world.plan_of(db=recovery_world.resource()))
    world.resume(adopt=False)
    assert world.state.code == Code.NEW_BOOT
    world.settle()
    world.order("start", 5, "a")
    world.settle()
    world.resume(adopt=False)
    world.settle()
    assert (world.phase, sent(world.stored).code) == ("stopped", Code.LEASE_PASSED)
    world.order("start", 6, "b")
    assert world.state.code is UNSET
