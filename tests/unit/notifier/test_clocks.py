"""People hear the same, and at the same moment, however the wall clocks are set."""

import json

import msgspec
import pytest

from holdfast import clock
from holdfast.channels.alertmanager import alerts
from holdfast.events import Health, Layer
from holdfast.events.notices import IncidentAcknowledged
from holdfast.events.ownership import LeaderElected
from holdfast.events.policies import MaintenanceBegan, MaintenanceEnded, Scope
from holdfast.notifier.core.troubles import seconds_of
from holdfast.notifier.shell.record import Record
from tests.support.clocks import step_clock
from tests.support.listener import Listener, wall
from tests.unit.notifier.test_notices import (
    CONFIRM,
    FILE,
    HOUR,
    down,
    host,
    shown,
    signal,
    stages,
    up,
)

LEADER, OTHER = "gamma", "alpha"
WORK = {"scope": Scope.CLUSTER, "name": "test", "reason": "update"}
steps = pytest.mark.parametrize("step", [2 * HOUR, -2 * HOUR, 1e8, -1e8])
notifiers = pytest.mark.parametrize("place", [LEADER, OTHER])
clocks = pytest.mark.parametrize("wrong", [LEADER, OTHER])


def listener(place: str) -> Listener:
    people = Listener(FILE)
    people.place = place
    people.wait(1)
    return people


def told_after(people: Listener, seconds: float) -> None:
    """Require one more message after so many seconds, and none before."""
    count = len(people.told)
    people.wait(seconds - 2, step=max(1, seconds // 60))
    assert len(people.told) == count
    people.wait(3)
    assert len(people.told) == count + 1


@steps
@notifiers
@clocks
def test_the_minute_after_a_maintenance_is_a_minute(step: float, place: str, wrong: str) -> None:
    people = listener(place)
    people.ahead[wrong] = step
    people.hear(MaintenanceBegan(operator="ana", lasts=600.0, **WORK))
    people.hear(MaintenanceEnded(**WORK))
    people.wait(3)
    people.restart()
    people.ahead.clear()
    host(people, "beta", "dead")
    told_after(people, 57)


@steps
@notifiers
@clocks
def test_settling_reminders_and_the_end_keep_their_times(
    step: float, place: str, wrong: str
) -> None:
    people = listener(place)
    signal(people, LEADER, "smart-sda", Health.FAILED)
    people.ahead[wrong] = step
    told_after(people, 5)
    down(people, people.mint(), CONFIRM)
    people.wait(101)
    people.ahead[wrong] = -step
    told_after(people, 1700)
    signal(people, LEADER, "smart-sda", Health.OK)
    people.ahead.clear()
    told_after(people, 30)
    assert stages(people) == ["opened", "opened", "waiting", "ended"]


@steps
@notifiers
@clocks
def test_an_acknowledgement_lasts_as_long_as_was_asked(step: float, place: str, wrong: str) -> None:
    people = listener(place)
    down(people, key := people.mint(), CONFIRM)
    people.wait(2)
    people.ahead[wrong], ends = step, people.now + HOUR
    until = wall(ends + people.ahead.get(LEADER, 0.0))
    people.hear(IncidentAcknowledged(key=key, operator="ana", reason="on it", until=until))
    people.wait(600, step=60)
    people.ahead.clear()
    people.wait(1)
    assert seconds_of(shown(people)[0].acknowledged.until, 0.0) == ends
    told_after(people, 2999)


@steps
@clocks
def test_a_forgotten_maintenance_silences_for_its_length(step: float, wrong: str) -> None:
    people = listener(OTHER)
    people.ahead[wrong] = step
    people.hear(MaintenanceBegan(operator="ana", lasts=600.0, **WORK))
    host(people, "beta", "dead")
    people.ahead.clear()
    told_after(people, 660)


@steps
@pytest.mark.parametrize("wrong", [LEADER, OTHER, "beta"])
def test_terms_and_not_clocks_say_which_leader_is_deposed(step: float, wrong: str) -> None:
    people = listener("beta")
    people.ahead[wrong] = step
    people.hear(LeaderElected(leader=LEADER, term=1, votes=[], proof=""))
    people.wait(100)
    successor = f"/test/{OTHER}/failover_decider"
    people.hear(LeaderElected(leader=OTHER, term=3, votes=[], proof=""), source=successor)
    people.wait(300, step=10)
    people.ahead[LEADER] = people.ahead.get(LEADER, 0.0) - 305  # these have waited in its spool
    people.hear(LeaderElected(leader=LEADER, term=2, votes=[], proof=""))
    host(people, "beta", "suspected")
    people.wait(60)
    assert people.titles() == []
    assert people.known.leader.source == successor


def test_a_leader_whose_election_is_not_in_the_record_is_heard() -> None:
    people = listener(LEADER)
    elected = LeaderElected(leader=OTHER, term=1, votes=[], proof="")
    people.hear(elected, source=f"/test/{OTHER}/failover_decider")
    people.wait(60)
    host(people, "beta", "dead")
    told_after(people, 20)


@steps
def test_no_wait_grows_by_a_reboot_with_a_wrong_clock(step: float) -> None:
    people = listener(OTHER)
    people.hear(MaintenanceEnded(**WORK))
    signal(people, "beta", "vote", Health.FAILED, Layer.NETWORK)
    people.restart()
    people.boot, people.ahead[OTHER] = "second", step
    people.wait(61)
    assert stages(people) == ["opened"]


def test_the_file_of_1_0_0_opens_and_its_future_times_silence_nothing(tmp_path) -> None:
    known = {"began": 0.0, "returned": {"cluster": clock.read().wall + 2 * HOUR}}
    (tmp_path / "f").write_text(json.dumps({"known": known, "stream": "one", "position": 7}))
    record = Record(None, tmp_path / "f", dict)
    assert (record.now(), 7) == (record.known.returned["cluster"], record.saved.position)


@steps
async def test_a_step_while_the_notifier_is_down_is_noticed(tmp_path, monkeypatch, step) -> None:
    first = Record(None, tmp_path / "f", dict)
    first.known.returned["cluster"] = first.now() - 30
    await first.save()
    step_clock(monkeypatch, step)
    second = Record(None, tmp_path / "f", dict)
    assert 30 <= second.now() - second.known.returned["cluster"] < 90


def test_every_time_that_is_known_moves_with_the_clock() -> None:
    people = listener(LEADER)
    people.hear(MaintenanceBegan(operator="ana", lasts=HOUR, **WORK))
    people.hear(MaintenanceEnded(scope=Scope.NODE, name="beta", reason="done"))
    down(people, people.mint(), CONFIRM)
    signal(people, "beta", "vote", Health.FAILED, Layer.NETWORK)
    signal(people, "beta", "smart-sda", Health.FAILED)
    signal(people, "beta", "smart-sda", Health.OK)
    people.hear(LeaderElected(leader=LEADER, term=1, votes=[], proof=""))
    people.wait(5)
    people.ahead[LEADER] = 1e8
    people.time()
    numbers: list[float] = []
    known = msgspec.structs.replace(people.known, clocks=None)
    json.loads(msgspec.json.encode(known), parse_float=lambda text: numbers.append(float(text)))
    assert [number for number in numbers if abs(number - people.now) < 1e6] == []


def test_alertmanager_gets_no_time_in_the_future_and_no_end_before_the_start() -> None:
    people = Listener(FILE, now=clock.read().wall + 2 * HOUR)
    down(people, key := people.mint())
    up(people, key)
    ahead = people.record[:]
    ahead.append(msgspec.structs.replace(ahead[1], time=clock.wall_time_ago(HOUR)))
    for envelope in ahead:
        (alert,) = json.loads(alerts(envelope))
        assert alert["startsAt"] <= alert.get("endsAt", alert["startsAt"]) <= clock.wall_time()
