"""Which messages follow from events: reminders, acknowledgements, faults, and what is noise."""

import itertools
from typing import Any

import msgspec
import pytest
from docs.generate.example.record import record

from holdfast.config.model import Telemetry
from holdfast.config.notifications import Notifications, WebhookChannel
from holdfast.config.volumes import DirectoryVolume
from holdfast.events import Envelope, Health, Layer
from holdfast.events.health import HealthSignal
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.notices import MAX_COVERED, IncidentAcknowledged, NoticeIssued
from holdfast.events.ownership import LeaderElected
from holdfast.events.policies import MaintenanceBegan, MaintenanceEnded, Scope
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.events.storage import VolumeLossAccepted, VolumeReleased, VolumeResyncStarted
from holdfast.events.system import ChannelState, NotificationSent, ServiceStopped
from holdfast.kinds.section import TcpCheck
from holdfast.notifier.core import schedule
from holdfast.notifier.core.learning import learn
from holdfast.telemetry.spans import trace_id
from holdfast.telemetry.steps import RECOVERY
from tests.support.decider_world import cluster
from tests.support.listener import Listener, wall

HOUR = 3600.0
CONFIRM = "holdfast fence confirm alpha"
FILE = msgspec.structs.replace(
    cluster(),
    groups=dict.fromkeys(("web", "db"), cluster().groups["g0"]),
    volumes={"data": DirectoryVolume(path="/srv/data")},
    notifications=Notifications(channels={"hook": WebhookChannel(url="http://127.0.0.1/")}),
)


@pytest.fixture
def people() -> Listener:
    return Listener(FILE)


def down(people: Listener, key: str, command: str = "", group: str = "web", **more: Any) -> None:
    given = {"state": "recovering", "node": "alpha", "reason": "it exited", **more}
    kind = IncidentUpdated if people.known.fault(f"outage/{group}") else IncidentOpened
    severity = "critical" if command else "warning"
    data = kind(
        group=group, key=key, since=wall(people.now), severity=severity, command=command, **given
    )
    people.hear(data, f"group/{group}", incident=key)


def up(people: Listener, key: str, group: str = "web") -> None:
    data = IncidentResolved(
        group=group, key=key, since=wall(people.now), state="active", node="alpha", lasted=1.7
    )
    people.hear(data, f"group/{group}", incident=key)


def acknowledge(people: Listener, key: str, seconds: float) -> None:
    until = wall(people.now + seconds)
    people.hear(IncidentAcknowledged(key=key, operator="ana", reason="on it", until=until))


def signal(
    people: Listener, node: str, probe: str, state: Health, layer: Layer = Layer.HARDWARE
) -> Envelope:
    previous = Health.FAILED if state is Health.OK else Health.OK
    data = HealthSignal(
        layer=layer,
        node=node,
        observer=node,
        probe=probe,
        state=state,
        previous=previous,
        reason="r",
    )
    if probe == "vote":
        return people.hear(data, f"service/{node}/failover_decider")
    return people.hear(data, f"node/{node}", source=f"/test/{node}/monitor")


def host(people: Listener, node: str, state: Any, reason: str = "") -> None:
    people.hear(NodeState(node=node, state=state, since=wall(people.now), reason=reason))


def copies(people: Listener, *behind: str) -> None:
    in_sync = [node for node in ("alpha", "beta") if node not in behind]
    state = VolumeState(
        volume="data",
        state="degraded" if behind else "redundant",
        primary="alpha",
        epoch=1,
        in_sync=in_sync,
        behind=list(behind),
        since=wall(people.now),
    )
    people.hear(state, "volume/data")


def stages(people: Listener) -> list[str]:
    return [one.stage for one in people.told]


def shown(people: Listener) -> list[Any]:
    return schedule.open_troubles(people.known, people.cluster, people.time())


@pytest.mark.parametrize("takeovers", [False, True])
def test_a_person_is_reminded_but_not_while_it_is_acknowledged(
    people: Listener, takeovers: bool
) -> None:
    def wait(seconds: float) -> None:
        if takeovers:
            people.replace_notifier()
        people.wait(seconds, step=min(seconds, 10))

    key = people.mint()
    down(people, key, CONFIRM)
    wait(2)
    (opened,) = people.told
    assert (opened.key, opened.severity, opened.advice) == (key, "critical", CONFIRM)
    assert f"More: holdfast why {key}" in opened.lines
    assert any(f"holdfast ack {key} --for" in line for line in opened.lines)
    wait(HOUR + 30)
    assert stages(people) == ["opened", "waiting", "waiting"]
    acknowledge(people, key, 2 * HOUR)
    wait(2 * HOUR - 30)
    assert len(people.told) == 3
    assert shown(people)[0].acknowledged.operator == "ana"
    wait(60)
    assert stages(people)[3:] == ["waiting"]
    assert shown(people)[0].acknowledged is None
    up(people, key)
    wait(2 * HOUR)
    assert stages(people)[4:] == ["ended"]
    assert {one.key for one in people.told} == {key}
    assert len({one.notice for one in people.told}) == 5
    assert not people.known.troubles


def test_another_command_and_the_end_are_told_although_it_is_acknowledged(people: Listener) -> None:
    key = people.mint()
    down(people, key, CONFIRM)
    people.wait(5)
    acknowledge(people, key, HOUR)
    down(people, key, "holdfast start web")
    people.wait(5)
    down(people, key, CONFIRM)
    people.wait(5)
    up(people, key)
    people.wait(1)
    assert [one.advice for one in people.told[:2]] == [CONFIRM, "holdfast start web"]
    assert stages(people) == ["opened", "waiting", "ended"]


def test_a_trouble_is_found_by_its_group_or_the_beginning_of_its_id(people: Listener) -> None:
    first = people.mint()
    down(people, first, CONFIRM)
    people.wait(5)
    second = people.mint()
    down(people, second, "holdfast start db", "db", node="beta")
    people.wait(5)

    def meant(wanted: str) -> list[str]:
        return [one.key for one in schedule.meant(people.known, shown(people), wanted)]

    assert meant("web") == meant(first) == meant(first[:13].upper()) == [first]
    assert meant("db") == [second]
    assert meant(first[:8]) == [first, second]
    assert meant("") == meant("0") == meant("shop") == []


def test_what_began_and_ended_while_no_notifier_ran_is_told_afterwards(people: Listener) -> None:
    people.running, key = False, people.mint()
    for _ in range(2):  # the leader may give a later incident the same key
        down(people, key)
        people.wait(10)
        up(people, key)
        people.wait(10)
    signal(people, "beta", "smart-sda", Health.FAILED)
    people.wait(60)
    signal(people, "beta", "smart-sda", Health.OK)
    people.wait(HOUR)
    people.replace_notifier()
    people.running = True
    people.wait(3)
    assert stages(people) == 3 * ["opened"] + 3 * ["ended"]
    assert len({one.key for one in people.told}) == 3


def test_a_first_notifier_tells_what_is_open_and_no_history(people: Listener) -> None:
    people.running, key = False, people.mint()
    down(people, key)
    up(people, key)
    signal(people, "beta", "smart-sda", Health.FAILED)
    people.wait(HOUR)
    people.known.began, people.running = people.now, True
    people.replace_notifier()
    people.wait(3)
    assert people.titles() == ["opened: beta (smart-sda): r"]


def test_a_message_that_is_recorded_twice_or_too_late_is_sent_once(people: Listener) -> None:
    key = people.mint()
    down(people, key, CONFIRM)
    people.wait(2)
    first, opened = people.record[-1], people.told[0]
    again = people.hear(opened)
    people.hear(NotificationSent(channel="mail", about=first.id, attempts=1))
    up(people, key)
    people.wait(1)
    late = people.hear(msgspec.structs.replace(opened, notice=people.mint(), stage="waiting"))
    issued = people.known.issued
    assert [issued[one.id].void for one in (first, again, late)] == [False, True, True]
    assert issued[first.id].done == ["mail"]


def test_a_fault_that_ends_while_its_message_is_on_the_way_is_ended_too(people: Listener) -> None:
    signal(people, "beta", "smart-sda", Health.FAILED)
    (opened,) = schedule.due(people.known, FILE, people.now + 5)
    people.now += 4.9
    signal(people, "beta", "smart-sda", Health.OK)
    people.hear(opened)
    people.wait(60)
    assert people.titles() == ["ended: beta (smart-sda) is ok again"]


def test_a_restart_links_its_trace(people: Listener) -> None:
    traces = Telemetry(trace_url="https://traces.example/trace/{trace_id}")
    people.cluster, key = msgspec.structs.replace(FILE, telemetry=traces), people.mint()
    down(people, key)
    people.wait(2)
    assert people.told[0].link.endswith(f"/trace/{trace_id(key, 'web', RECOVERY):032x}")


def test_a_dying_disk_opens_gets_worse_and_ends_however_it_flaps(people: Listener) -> None:
    for state in 5 * [Health.DEGRADED, Health.OK] + [Health.DEGRADED]:
        signal(people, "beta", "smart-sda", state)
        people.wait(10)
    people.wait(24 * HOUR, step=600)
    assert stages(people) == ["opened"]
    signal(people, "beta", "smart-sda", Health.FAILED)
    people.wait(24 * HOUR, step=600)
    signal(people, "beta", "smart-sda", Health.OK)
    people.wait(60)
    assert stages(people) == ["opened", "waiting", "ended"]


def test_one_fault_of_every_host_is_one_trouble_and_two_disks_are_two(people: Listener) -> None:
    for node in ("alpha", "beta"):
        signal(people, node, "certificates", Health.DEGRADED, Layer.APPLICATION)
        signal(people, node, "smart-sda", Health.FAILED)
        people.wait(1800, step=10)
    for node in ("alpha", "beta"):
        signal(people, node, "space-/srv", Health.DEGRADED, Layer.STORAGE)
        people.wait(3)
    for node in ("alpha", "beta"):
        people.wait(60)
        signal(people, node, "certificates", Health.OK, Layer.APPLICATION)
    people.wait(60)
    assert people.titles() == [
        "opened: alpha (smart-sda): r",
        "opened: alpha (certificates): r",
        "opened: beta (smart-sda): r",
        "opened: alpha (space-/srv): r (and 1 more)",
        "ended: alpha (certificates) is ok again (and 1 more)",
    ]


def test_a_silent_voter_ends_when_a_new_leader_no_longer_reports_it(people: Listener) -> None:
    elected = LeaderElected(leader="beta", term=2, votes=[], proof="")
    signal(people, "gamma", "vote", Health.FAILED, Layer.NETWORK)
    people.wait(20)
    people.hear(elected)
    people.wait(10)
    signal(people, "gamma", "vote", Health.FAILED, Layer.NETWORK)
    people.wait(HOUR, step=10)
    assert people.titles() == ["opened: gamma (vote): r"]
    people.hear(elected)
    people.wait(200)
    assert people.titles()[1:] == ["ended: no longer reported: gamma (vote): r"]


def test_what_a_deposed_leader_saw_while_it_was_cut_off_is_not_told(people: Listener) -> None:
    people.hear(LeaderElected(leader="gamma", term=1, votes=[], proof=""))
    people.wait(100)
    people.wait(5)
    elected = LeaderElected(leader="alpha", term=2, votes=[], proof="")
    people.hear(elected, source="/test/alpha/failover_decider")
    people.wait(HOUR, step=60)
    people.place, people.ahead["gamma"] = "alpha", -HOUR - 5  # its events waited in its spool
    host(people, "beta", "suspected")
    signal(people, "beta", "vote", Health.FAILED, Layer.NETWORK)
    down(people, people.mint(), CONFIRM)
    people.wait(60)
    assert people.titles() == []


def test_an_incident_whose_end_is_missing_does_not_hide_the_next(people: Listener) -> None:
    first = people.mint()
    down(people, first)
    people.wait(HOUR, step=10)
    down(people, people.mint())
    people.wait(5)
    up(people, first)
    people.wait(30)
    assert stages(people) == ["opened", "opened", "ended"]
    assert people.told[2].key == first


def test_the_storage_fault_behind_an_incident_is_no_trouble_of_its_own(people: Listener) -> None:
    seen = {"node": "alpha", "observer": "alpha", "previous": Health.OK, "reason": "I/O error"}
    failed = HealthSignal(layer=Layer.STORAGE, probe="volume", state=Health.FAILED, **seen)
    key = people.hear(failed, "volume/data").id
    down(people, key)
    people.wait(10)
    people.hear(VolumeReleased(volume="data", node="alpha", epoch=1))
    up(people, key)
    people.wait(HOUR, step=10)
    assert stages(people) == ["opened", "ended"]
    assert not people.known.troubles


def test_a_lost_standby_is_one_trouble_with_its_copy_and_its_vote(people: Listener) -> None:
    copies(people)
    host(people, "beta", "suspected")
    copies(people, "beta")
    signal(people, "beta", "vote", Health.FAILED, Layer.NETWORK)
    people.wait(HOUR, step=10)
    host(people, "beta", "alive")
    signal(people, "beta", "vote", Health.OK, Layer.NETWORK)
    people.wait(30)
    resync = {"volume": "data", "node": "alpha", "epoch": 1, "bytes": 1, "in_place": True}
    people.hear(VolumeResyncStarted(member="beta", **resync))
    people.wait(HOUR, step=10)
    copies(people)
    people.wait(60)
    assert people.titles() == ["opened: beta is lost", "ended: beta is back"]
    assert "One more loss would not be survived" in people.told[0].lines


def test_a_new_copy_is_not_missed_and_a_lost_one_is(people: Listener) -> None:
    copies(people, "beta")
    signal(people, "alpha", "redundancy", Health.DEGRADED, Layer.HOST_OS)
    people.wait(HOUR, step=10)
    for behind in ((), ("beta",), ()):
        copies(people, *behind)
        people.wait(60)
    assert people.titles() == [
        "opened: the copy of data on beta is lost",
        "ended: the copy of data on beta is in sync again",
    ]


def test_planned_work_is_told_only_if_something_does_not_come_back(people: Listener) -> None:
    copies(people)
    work = {"scope": Scope.NODE, "name": "beta", "reason": "a new fan"}
    people.hear(MaintenanceBegan(operator="ana", lasts=HOUR, **work))
    signal(people, "beta", "bmc-fan", Health.FAILED)
    host(people, "beta", "dead")
    people.wait(HOUR, step=10)
    people.hear(MaintenanceEnded(**work))
    people.wait(30)
    host(people, "beta", "alive")
    signal(people, "beta", "bmc-fan", Health.OK)
    stopped = ServiceStopped(service="failover_decider", place="gamma", reason="asked to")
    people.hear(stopped, "service/gamma/failover_decider")
    signal(people, "gamma", "vote", Health.FAILED, Layer.NETWORK)
    people.wait(300, step=10)
    signal(people, "gamma", "vote", Health.OK, Layer.NETWORK)
    host(people, "beta", "off", "the machine shuts down")
    copies(people, "beta")
    people.wait(590, step=10)
    assert people.titles() == []
    people.wait(20)
    assert people.titles() == ["opened: beta was shut down, and has not come back"]


def test_a_dead_channel_is_told_to_the_others_until_it_is_removed(people: Listener) -> None:
    people.hear(ChannelState(channel="hook", works=False, reason="status 401"))
    people.wait(HOUR, step=10)
    people.cluster = cluster()
    people.wait(2)
    assert people.titles() == [
        "opened: the channel hook is failing: status 401",
        "ended: hook is no longer in the configuration",
    ]
    assert [one.not_to for one in people.told] == [["hook"], ["hook"]]


@pytest.mark.parametrize("removed", ["resource", "check"])
def test_the_trouble_of_a_removed_resource_or_check_ends(people: Listener, removed: str) -> None:
    def with_resources(resources):
        group = msgspec.structs.replace(FILE.groups["web"], resources=resources)
        return msgspec.structs.replace(FILE, groups={"web": group})

    name, plain = next(iter(FILE.groups["web"].resources.items()))
    checked = msgspec.structs.replace(plain, checks=[TcpCheck(host="127.0.0.1", port=80)])
    people.cluster = with_resources({name: checked})
    unsure = HealthSignal(
        layer=Layer.APPLICATION,
        node="alpha",
        observer="alpha",
        probe="tcp-1",
        state=Health.UNKNOWN,
        previous=Health.OK,
        reason="r",
    )
    people.hear(unsure, f"resource/web/{name}")
    people.wait(HOUR, step=10)
    assert schedule.open_troubles(people.known, people.cluster, people.now)
    people.cluster = with_resources({name if removed == "check" else "other": plain})
    people.wait(60)
    assert not schedule.open_troubles(people.known, people.cluster, people.now)
    assert people.titles()[-1].endswith(f"web/{name} is no longer in the configuration")


def test_news_of_one_kind_is_one_message_without_an_end(people: Listener) -> None:
    for _ in range(64):
        people.hear(VolumeLossAccepted(volume="data", node="beta", epoch=2, loss="x" * 1200))
    people.wait(HOUR, step=10)
    assert stages(people) == ["single"]
    assert not people.known.troubles


def test_every_type_of_event_can_be_read_and_gives_valid_messages() -> None:
    people = Listener(FILE, now=0.0)
    people.now = 2e9
    for envelope in record():
        learn(people.known, FILE, envelope, people.now)
        at = min((one.since for one in people.known.faults()), default=0.0) + HOUR
        for notice in schedule.due(people.known, FILE, at):
            assert msgspec.json.decode(msgspec.json.encode(notice), type=NoticeIssued) == notice
            people.told.append(notice)
    assert people.told


def of_group(people: Listener, probe: str, state: Health) -> None:
    data = HealthSignal(
        layer=Layer.APPLICATION,
        node="beta",
        observer="beta",
        probe=probe,
        state=state,
        previous=Health.DEGRADED if state is Health.OK else Health.OK,
        reason="/etc/db.conf",
    )
    people.hear(data, "group/db", source="/test/beta/recovery")


def test_a_standby_that_differs_during_an_upgrade_is_no_news(people: Listener) -> None:
    of_group(people, "setup", Health.DEGRADED)
    people.wait(HOUR - 60, step=60)
    of_group(people, "setup", Health.OK)
    people.wait(HOUR, step=60)
    assert people.told == []


@pytest.mark.parametrize("probe", ["setup", "local-data"])
def test_a_lasting_difference_or_local_data_is_told_once(people: Listener, probe: str) -> None:
    of_group(people, probe, Health.DEGRADED)
    people.wait(48 * HOUR, step=600)
    (told,) = people.told
    assert "/etc/db.conf" in told.title


def test_local_data_is_not_resolved_when_its_group_leaves_the_node(people: Listener) -> None:
    of_group(people, "local-data", Health.DEGRADED)
    people.wait(2 * HOUR, step=600)
    people.hear(
        GroupState(group="db", state="active", node="alpha", epoch=2, since="2027-01-01T00:00:00Z"),
        "group/db",
    )
    people.wait(HOUR, step=600)
    assert len(people.told) == 1
    of_group(people, "local-data", Health.OK)
    people.wait(HOUR, step=600)
    assert len(people.told) == 2


@pytest.mark.parametrize("stops", [False, True])
def test_a_pause_that_ends_in_a_stop_is_left_to_the_incident(people, stops):
    states = [Health.OK, Health.DEGRADED, Health.FAILED][: 2 + stops]
    for previous, state in itertools.pairwise(states):
        about = {"node": "alpha", "observer": "alpha", "probe": "systemd", "reason": "it is paused"}
        data = HealthSignal(layer=Layer.APPLICATION, state=state, previous=previous, **about)
        people.hear(data, "resource/g0/unit", source="/test/alpha/monitor")
    people.wait(60)
    assert bool(people.told) != stops


@pytest.mark.parametrize("probe", ["messages", "watching"])
def test_people_hear_of_lost_messages(people: Listener, probe: str) -> None:
    signal(people, "alpha", probe, Health.DEGRADED, Layer.APPLICATION)
    people.wait(30)
    assert stages(people) == ["opened"]


def test_more_faults_than_one_event_can_name_are_told_and_not_repeated(people: Listener) -> None:
    for number in range(MAX_COVERED + 20):
        signal(people, "alpha", f"smart-sd{number}", Health.FAILED)
    people.wait(HOUR, step=300)
    told = len(people.told)
    assert len({news for one in people.told for news in one.covers}) == MAX_COVERED + 20
    people.wait(HOUR, step=300)
    assert len(people.told) == told
