"""The notifier against a real server with real permissions, and a real webhook receiver."""

import asyncio
import json
from base64 import b64encode
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import nats.errors
import pytest
from docs.generate.example.record import examples, record
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.bus.streams import ensure_streams
from holdfast.channels import posting, webhook
from holdfast.channels.base import SendFailed
from holdfast.config.notifications import LogChannel, WebhookChannel
from holdfast.console.provision.permissions import inbox
from holdfast.events import Envelope, Health, Layer, decode_data, encode_envelope, event_types
from holdfast.events.health import HealthSignal
from holdfast.events.sentences import describe
from holdfast.events.system import ChannelState, NotificationFailed, NotificationSent
from holdfast.history.channels import NO_NOTIFIER, check
from holdfast.local.stopping import end
from holdfast.notifier.core import notifications
from holdfast.notifier.core.ordering import TakeoverGate
from holdfast.notifier.shell.delivered import Delivered, MemoryLost
from holdfast.notifier.shell.delivery import MAX_WAITING, Delivery, Outcome, Ticket
from holdfast.notifier.shell.intake import ACK_WAIT, MAX_ACK_PENDING, Intake
from tests.support.nats import MakeServers, NatsServer, free_ports
from tests.support.users import authorization
from tests.support.waiting import advance_loop, until
from tests.support.webhooks import receiver

RECORD = record()
NOTABLE = [e for e in RECORD if notifications.notable(decode_data(e), None)]
Reports = list[tuple[NotificationSent | NotificationFailed, Envelope]]


def at_once(attempt: int) -> float:
    """No waiting between attempts."""
    return 0.0


ACKS_TO_COME = "feature_flags { js_ack_fc_v2: true }"
"""Acknowledgements with domain and account in their subject; off in nats-server 2.15."""


@pytest.fixture
def server(make_nats: MakeServers, tmp_path: Path, request: pytest.FixtureRequest) -> NatsServer:
    users = ["notifier@alpha", "notifier@beta", "failover_decider@alpha", "monitor@alpha"]
    users.append("operator")
    extra = f"{authorization(users, tmp_path)}\n{getattr(request, 'param', '')}"
    return make_nats(["alpha"], extra)[0]


@pytest.fixture
async def bus_as(server: NatsServer, tmp_path: Path) -> AsyncIterator[Callable[[str], Any]]:
    made: list[Bus] = []

    async def connect(user: str) -> Bus:
        bus = Bus([server.url], name=user, inbox=inbox(user), seed=tmp_path / f"{user}.nk")
        made.append(bus)
        await bus.connect()
        return bus

    yield connect
    for bus in made:
        await bus.close()


async def publish(bus: Bus, envelopes: list[Envelope]) -> None:
    js = bus.jetstream()
    for envelope in envelopes:
        subject = subjects.event(envelope.type.split(".")[1])
        await js.publish(subject, encode_envelope(envelope))


def delivery(folder: Path, name: str, settings: Any, reports: Reports) -> Delivery:
    memory = Delivered(folder / f"{name}.delivered")

    def report(data: Outcome, about: Envelope) -> None:
        if not isinstance(data, ChannelState):
            reports.append((data, about))

    return Delivery(name, settings.open(Path()), memory, report, wait=at_once)


@asynccontextmanager
async def running(
    bus: Bus, deliveries: list[Delivery], *, back: bool = False
) -> AsyncIterator[list[str]]:
    """`back`: it ends in order, and gives back what is not done."""
    rejected: list[str] = []
    intake = Intake(
        bus,
        deliveries,
        partial(notifications.notable, names=None),
        lambda subject, kind, reason: rejected.append(kind),
    )
    work = [intake.run(), intake.acknowledge(), intake.keep(), *(d.run() for d in deliveries)]
    tasks = [asyncio.create_task(each) for each in work]
    try:
        yield rejected
    finally:
        await end(*tasks)
        assert all(task.cancelled() for task in tasks), tasks
        if back:
            await intake.give_back()
            await bus.flush()


async def pending(bus: Bus) -> tuple[int, int]:
    info = await bus.jetstream().consumer_info(subjects.EVENT_STREAM, "notifier")
    return info.num_pending or 0, info.num_ack_pending or 0


async def acknowledged(bus: Bus, *, but: int = 0) -> None:
    """Wait until all events but so many are acknowledged: an acknowledgement is on its way."""
    async with asyncio.timeout(60):
        # The server tells this only when asked.
        while await pending(bus) != (0, but):  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def requests_waiting(bus: Bus, count: int) -> None:
    """Wait until the consumer is there, and the server holds so many requests for its events."""
    async with asyncio.timeout(60):
        while True:
            with suppress(nats.errors.Error):
                info = await bus.jetstream().consumer_info(subjects.EVENT_STREAM, "notifier")
                if (info.num_waiting or 0) == count:
                    return
            await asyncio.sleep(0.02)


@pytest.mark.parametrize("server", ["", ACKS_TO_COME], ids=["acks", "acks to come"], indirect=True)
async def test_waits_for_the_stream_then_tells_every_channel_of_what_is_notable_once(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    monitor = await bus_as("monitor@alpha")
    log, reports = tmp_path / "notes.jsonl", Reports()
    async with receiver() as hook:
        channels = [
            delivery(tmp_path, "hook", WebhookChannel(url=hook.url), reports),
            delivery(tmp_path, "log", LogChannel(path=str(log)), reports),
        ]
        async with running(bus, channels):
            await ensure_streams(decider, len(decider.servers))
            await publish(monitor, list(RECORD))
            await until(lambda: len(reports) == 2 * len(NOTABLE))
            await acknowledged(bus)
        assert [json.loads(r.body)["id"] for r in hook.requests] == [e.id for e in NOTABLE]
        first = hook.requests[0]
        assert first.target == "POST /hook?token=s3cret HTTP/1.1"
        assert first.headers["content-type"] == "application/cloudevents+json"
        assert first.headers["idempotency-key"] == NOTABLE[0].id
        told = json.loads(first.body)
        assert told["text"] == describe(NOTABLE[0])
        assert told == json.loads(encode_envelope(NOTABLE[0]))
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    assert [line["id"] for line in lines] == [e.id for e in NOTABLE]
    assert "beta is suspected: silent for 1.50 s" in [line["text"] for line in lines]
    assert all(isinstance(data, NotificationSent) and data.about == e.id for data, e in reports)


async def test_status_fails_while_no_notifier_takes_events(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, operator = await bus_as("notifier@alpha"), await bus_as("operator")
    await ensure_streams(await bus_as("failover_decider@alpha"), 1)

    async def wrong(*names: str) -> list[str]:
        _, found = await check(operator, names)
        return [one.text for one in found if one.wrong]

    assert await wrong() == [], "no channel is a hint"
    log = delivery(tmp_path, "log", LogChannel(path=str(tmp_path / "notes")), Reports())
    async with running(bus, [log]):
        await requests_waiting(operator, 1)
        assert await wrong("log") == []
        await bus.close()
        await requests_waiting(operator, 0)
        assert await wrong("log") == [NO_NOTIFIER]


@pytest.mark.slow
async def test_replayed_and_redelivered_events_are_not_told_again(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    await publish(decider, list(RECORD))
    log, reports = tmp_path / "notes.jsonl", Reports()
    settings = LogChannel(path=str(log))
    for round_ in range(2):
        async with running(bus, [delivery(tmp_path, "log", settings, reports)], back=True):
            if round_ == 1:
                await publish(decider, list(RECORD))
                await publish(decider, list(RECORD))
            await until(lambda: len(reports) == len(NOTABLE))
            await acknowledged(bus)
    assert len(log.read_text().splitlines()) == len(NOTABLE)


@pytest.mark.slow
async def test_a_dead_channel_holds_up_no_other_and_is_reported(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    log, reports = tmp_path / "notes.jsonl", Reports()
    async with receiver() as hook:
        hook.answer = lambda number: ""
        silent = WebhookChannel(url=hook.url, deadline=60.0, attempts=1)
        closed = WebhookChannel(url=f"http://127.0.0.1:{free_ports(1)[0]}/", attempts=2)
        channels = [
            delivery(tmp_path, "silent", silent, reports),
            delivery(tmp_path, "closed", closed, reports),
            delivery(tmp_path, "log", LogChannel(path=str(log)), reports),
        ]
        async with running(bus, channels):
            await publish(decider, list(RECORD))
            await until(lambda: len(reports) == 2 * len(NOTABLE))
            await acknowledged(bus, but=len(NOTABLE))  # what the silent channel still owes
    failed = [data for data, _ in reports if isinstance(data, NotificationFailed)]
    assert {data.channel for data in failed} == {"closed"}
    assert {data.attempts for data in failed} == {2}
    assert len(log.read_text().splitlines()) == len(NOTABLE)


async def test_what_was_not_acknowledged_is_told_by_the_next_notifier(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    await publish(decider, [NOTABLE[0]])
    reports = Reports()
    async with receiver() as hook:
        hook.answer = lambda number: "" if number == 1 else "204 No Content"
        settings = WebhookChannel(url=hook.url, deadline=60.0)
        first = delivery(tmp_path, "hook", settings, reports)
        async with running(bus, [first], back=True):
            await until(lambda: len(hook.requests) == 1)
            message = await bus.jetstream().consumer_info(subjects.EVENT_STREAM, "notifier")
            assert message.num_ack_pending == 1
        async with running(bus, [delivery(tmp_path, "hook", settings, reports)]):
            await until(lambda: len(reports) == 1)
    assert hook.requests[0].body == hook.requests[1].body


async def test_what_is_no_event_is_rejected_and_acknowledged(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    js = decider.jetstream()
    for raw in (b"junk", b'{"a":' * 20_000, b'{"id":"\\ud800"}'):
        await js.publish(subjects.event("health_signal"), raw)
    broken = msgspec.structs.replace(NOTABLE[0], data=msgspec.Raw(b'{"node":[]}'))
    await publish(decider, [broken, NOTABLE[1]])
    reports = Reports()
    log = LogChannel(path=str(tmp_path / "log"))
    async with running(bus, [delivery(tmp_path, "log", log, reports)]) as rejected:
        await until(lambda: len(reports) == 1)
        await acknowledged(bus)
    assert rejected == ["malformed"] * 4
    assert reports[0][1].id == NOTABLE[1].id


@pytest.mark.parametrize(
    ("statuses", "sent", "requests"),
    [
        (["500 Oops", "503 Busy", "200 OK"], True, 3),
        (["429 Slow down", "201 Created"], True, 2),
        (["500 Oops"] * 4, False, 4),
        (["410 Gone"], False, 1),
        (["422 Unprocessable Content"], False, 1),
        (["401 Unauthorized", "404 Not Found", "200 OK"], True, 3),
        (["307 Temporary Redirect\r\nLocation: http://127.0.0.1:1/"] * 4, False, 4),
        (["100 Continue\r\n\r\nHTTP/1.1 204 No Content"], True, 1),
        (["garbage", "200 OK"], True, 2),
    ],
)
async def test_a_webhook_is_tried_again_only_where_that_may_help(
    statuses: list[str], sent: bool, requests: int, tmp_path: Path
) -> None:
    reports = Reports()
    async with receiver() as hook:
        hook.answer = lambda number: statuses[number - 1]
        one = delivery(tmp_path, "hook", WebhookChannel(url=hook.url, attempts=4), reports)
        await _delivered(one, NOTABLE[0])
        assert len(hook.requests) == requests
    ((data, _),) = reports
    assert isinstance(data, NotificationSent) == sent
    assert data.attempts == requests
    assert "s3cret" not in msgspec.json.encode(data).decode()


async def test_user_and_password_of_the_address_sign_in_and_are_never_told(tmp_path: Path) -> None:
    reports = Reports()
    async with receiver() as hook:
        hook.answer = lambda number: "401 Unauthorized" if number == 1 else "200 OK"
        url = hook.url.replace("http://", "http://mon:geh%40im@")
        await _delivered(
            delivery(tmp_path, "hook", WebhookChannel(url=url, attempts=1), reports), *NOTABLE[:2]
        )
    signed = b64encode(b"mon:geh@im").decode()
    assert [one.headers["authorization"] for one in hook.requests] == [f"Basic {signed}"] * 2
    assert hook.requests[0].headers["host"] == f"127.0.0.1:{hook.port}"
    assert "geh" not in str(reports)


async def test_a_receiver_that_reads_plain_json_only_gets_that(tmp_path: Path) -> None:
    """As chat tools and web frameworks do; from then on it is asked once."""
    reports, plain = Reports(), "application/json"
    async with receiver() as hook:
        hook.answer = lambda number: (
            "200 OK"
            if hook.requests[number - 1].headers["content-type"] == plain
            else "400 invalid_payload"
        )
        one = delivery(tmp_path, "hook", WebhookChannel(url=hook.url), reports)
        await _delivered(one, *NOTABLE[:3])
    assert [r.headers["content-type"] == plain for r in hook.requests] == [False, True, True, True]
    assert all(isinstance(data, NotificationSent) for data, _ in reports)


def test_text_holds_no_command_of_a_chat_tool() -> None:
    suspected = next(e for e in NOTABLE if "decision_refused" in e.type)
    data = msgspec.json.decode(suspected.data) | {"reason": "<!channel> & co"}
    odd = msgspec.structs.replace(suspected, data=msgspec.Raw(msgspec.json.encode(data)))
    told = json.loads(webhook._body(odd))
    assert "<" not in told["text"]
    assert told["data"]["reason"] == "<!channel> & co"


async def test_a_receiver_that_asks_for_time_gets_it(tmp_path: Path) -> None:
    reports, asked = Reports(), list[float]()
    async with receiver() as hook:

        def answer(number: int) -> str:
            asked.append(asyncio.get_running_loop().time())
            return "429 Slow down\r\nRetry-After: 1" if number == 1 else "200 OK"

        hook.answer = answer
        one = delivery(tmp_path, "hook", WebhookChannel(url=hook.url), reports)
        await _delivered(one, *NOTABLE[:2])
    assert asked[1] - asked[0] >= 1.0
    assert [about.id for _, about in reports] == [e.id for e in NOTABLE[:2]]
    in_a_minute = format_datetime(datetime.now(UTC) + timedelta(seconds=60))
    assert 50 < posting.retry_after({"retry-after": in_a_minute}) <= 60
    assert posting.retry_after({"retry-after": "soon"}) == 0.0


async def test_what_a_receiver_misses_waits_in_the_order_of_each_group(tmp_path: Path) -> None:
    """One group's first notification is stuck: its others wait, those of another group do not."""
    base, reports = NOTABLE[0], Reports()

    def event(number: int, subject: str) -> Envelope:
        return msgspec.structs.replace(base, id=f"{number:036d}", subject=subject)

    events = [event(1, "group/a"), event(2, "resource/a/x"), event(3, "group/b")]
    mended = asyncio.Event()
    async with receiver() as hook:

        def answer(number: int) -> str:
            stuck = json.loads(hook.requests[-1].body)["id"] == events[0].id
            return "500 Oops" if stuck and not mended.is_set() else "200 OK"

        hook.answer = answer
        one = delivery(tmp_path, "hook", WebhookChannel(url=hook.url), reports)
        one._wait = lambda attempt: 0.01
        work = asyncio.create_task(_delivered(one, *events))
        await until(lambda: len(hook.requests) > 20)
        assert [about.id for _, about in reports] == [events[2].id]
        mended.set()
        await work
    assert [about.id for _, about in reports] == [events[n].id for n in (2, 0, 1)]


async def test_after_a_day_it_is_given_up_and_the_state_of_the_channel_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[Outcome] = []
    left = 30.0
    monkeypatch.setattr("holdfast.notifier.shell.delivery.RETRY_FOR", left)

    def wait(attempt: int) -> float:
        if attempt == 3:  # the day ends
            advance_loop(monkeypatch, left)
        return 0.0

    closed = WebhookChannel(url=f"http://127.0.0.1:{free_ports(1)[0]}/")
    memory = Delivered(tmp_path / "hook.delivered")
    one = Delivery(
        "hook",
        closed.open(Path()),
        memory,
        lambda data, about: said.append(data),
        wait=wait,
    )
    await _delivered(one, NOTABLE[0])
    failed, state = said
    assert isinstance(failed, NotificationFailed)
    assert failed.attempts > 2
    assert state == ChannelState(channel="hook", works=False, reason=failed.reason)


async def test_what_an_ended_notifier_left_is_told_at_once_and_before_what_is_new(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    bus, decider = await bus_as("notifier@alpha"), await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    await bus.jetstream().add_consumer(  # stored with other settings
        subjects.EVENT_STREAM,
        ConsumerConfig(
            durable_name="notifier",
            deliver_policy=DeliverPolicy.BY_START_TIME,
            opt_start_time=datetime.now(UTC) - timedelta(minutes=10),
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=30.0,
            max_ack_pending=512,
        ),
    )
    reports = Reports()
    async with receiver() as hook:
        hook.answer = lambda number: "503 Busy"
        settings = WebhookChannel(url=hook.url)
        first = delivery(tmp_path, "hook", settings, reports)
        first._wait = lambda attempt: 60.0
        async with running(bus, [first], back=True):
            await publish(decider, NOTABLE[:3])
            await until(lambda: len(hook.requests) == 1)
            await until(lambda: len(first._waiting) == 3)
        info = await bus.jetstream().consumer_info(subjects.EVENT_STREAM, "notifier")
        assert (info.num_ack_pending, info.config.max_ack_pending) == (3, MAX_ACK_PENDING)
        await publish(decider, NOTABLE[3:5])
        hook.answer = lambda number: "200 OK"
        async with running(bus, [delivery(tmp_path, "hook", settings, reports)]):
            await until(lambda: len(reports) == 5, within=ACK_WAIT / 2)
    told = [e.id for e in NOTABLE[:5]]
    assert [told.index(about.id) for _, about in reports] == [0, 1, 2, 3, 4]


def test_what_is_owed_is_waited_for_only_so_long() -> None:
    gate: TakeoverGate[str] = TakeoverGate(owed=2, until=30.0)
    assert gate.take(11, "new", again=False) == []
    assert gate.take(9, "old", again=True) == []
    assert gate.poll(29.0) == []
    assert gate.poll(30.0) == ["old", "new"]
    assert gate.take(12, "newer", again=False) == ["newer"]
    assert gate.take(10, "late", again=True) == ["late"]


async def test_of_two_notifiers_one_works_and_the_other_goes_on_where_it_ended(
    bus_as: Callable[[str], Any], tmp_path: Path
) -> None:
    """Side by side they would tell a receiver that comes back of the repair before the failure."""
    buses = [await bus_as("notifier@alpha"), await bus_as("notifier@beta")]
    decider = await bus_as("failover_decider@alpha")
    await ensure_streams(decider, len(decider.servers))
    reports: list[Reports] = [[], []]
    places = [tmp_path / "alpha", tmp_path / "beta"]
    async with receiver() as hook, AsyncExitStack() as ended:
        settings = WebhookChannel(url=hook.url)
        works = []
        for bus, place, told in zip(buses, places, reports, strict=True):
            place.mkdir()
            one = delivery(place, "hook", settings, told)
            works.append(running(bus, [one], back=True))
        first = await ended.enter_async_context(AsyncExitStack())
        await first.enter_async_context(works[0])
        await publish(decider, NOTABLE[:1])
        await until(lambda: len(reports[0]) == 1)
        await ended.enter_async_context(works[1])
        await publish(decider, NOTABLE[1:4])
        await until(lambda: len(reports[0]) == 4)
        hook.answer = lambda number: "503 Busy"
        await publish(decider, NOTABLE[4:7])
        await until(lambda: len(hook.requests) > 4)
        assert reports[1] == []
        await first.aclose()
        hook.answer = lambda number: "200 OK"
        await until(lambda: len(reports[1]) == 3, within=ACK_WAIT / 2)
        await acknowledged(buses[1])
    order = [about.id for place in reports for _, about in place]
    assert order == [e.id for e in NOTABLE[:7]]


async def _delivered(one: Delivery, *envelopes: Envelope) -> None:
    """Run a delivery until it is done with these events."""
    settled: asyncio.Queue[Ticket] = asyncio.Queue()
    for envelope in envelopes:
        one.offer(Ticket(envelope, 1, settled.put_nowait))
    work = asyncio.create_task(one.run())
    async with asyncio.timeout(60):
        for _ in envelopes:
            await settled.get()
    work.cancel()
    await asyncio.gather(work, return_exceptions=True)


async def test_a_webhook_that_never_answers_is_given_up_at_its_deadline() -> None:
    async with receiver() as hook:
        hook.answer = lambda number: ""
        with pytest.raises(SendFailed, match=r"no answer within 0\.05 s"):
            await WebhookChannel(url=hook.url, deadline=0.05).open(Path()).send(NOTABLE[0])


@pytest.mark.slow
async def test_a_channel_far_behind_gives_up_its_oldest_and_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)  # a thousand take minutes on a busy disk
    reports = Reports()
    many = [
        msgspec.structs.replace(NOTABLE[0], id=f"{number:036d}")
        for number in range(MAX_WAITING + 3)
    ]
    log = LogChannel(path=str(tmp_path / "log"))
    await _delivered(delivery(tmp_path, "log", log, reports), *many)
    lost = [about.id for data, about in reports if isinstance(data, NotificationFailed)]
    assert lost == [each.id for each in many[:3]]
    assert len(reports) == len(many)


async def test_a_log_may_be_rotated_and_its_failure_is_told(tmp_path: Path) -> None:
    path, reports = tmp_path / "log", Reports()
    one = delivery(tmp_path, "log", LogChannel(path=str(path)), reports)
    await _delivered(one, NOTABLE[0])
    path.rename(tmp_path / "log.1")
    await _delivered(one, NOTABLE[1])
    assert json.loads(path.read_text())["id"] == NOTABLE[1].id
    path.unlink()
    path.mkdir()
    await _delivered(one, NOTABLE[2])
    assert isinstance(reports[-1][0], NotificationFailed)
    assert "Is a directory" in reports[-1][0].reason


def test_the_memory_is_bounded_and_survives_restarts_and_torn_lines(tmp_path: Path) -> None:
    path = tmp_path / "hook.delivered"
    ids = [f"{number:036d}" for number in range(100)]
    memory = Delivered(path, remembered=10)
    for id_ in ids:
        memory.add(id_)
        assert id_ in memory
        assert path.stat().st_size <= 20 * 37
    with path.open("ab") as file:
        file.write(b"torn")
    again = Delivered(path, remembered=10)
    assert all(id_ in again for id_ in ids[-10:])
    assert ids[0] not in again
    again.add("x" * 36)
    assert "x" * 36 in Delivered(path, remembered=10)


def test_a_memory_that_cannot_be_written_names_the_cure(tmp_path: Path) -> None:
    with pytest.raises(MemoryLost, match="cure: "):
        Delivered(tmp_path / "no" / "such" / "folder")


def test_notifications_about_notifications_do_not_exist() -> None:
    for name in notifications.OWN:
        data = decode_data(examples()[f"holdfast.{name}.v1"])
        assert not notifications.notable(data, None)
        assert not notifications.notable(data, frozenset({name}))
        with pytest.raises(notifications.UnknownEvents, match=name):
            notifications.chosen([name])


def test_what_is_decided_no_more_and_whose_votes_count_is_told() -> None:
    quarantine = decode_data(examples()["holdfast.quarantine_began.v1"])
    assert notifications.notable(quarantine, None)
    voters = HealthSignal(
        layer=Layer.NETWORK,
        node="omega",
        observer="omega",
        probe="voters",
        state=Health.FAILED,
        previous=Health.UNKNOWN,
        reason="its votes count among others",
    )
    assert notifications.notable(voters, None)
    assert not notifications.notable(msgspec.structs.replace(voters, probe="lease"), None)


def test_the_configured_events_and_only_they_are_notable() -> None:
    names = notifications.chosen(["group_started"])
    told = {kind for kind, e in examples().items() if notifications.notable(decode_data(e), names)}
    assert told == {"holdfast.group_started.v1"}
    assert notifications.chosen([]) is None
    with pytest.raises(notifications.UnknownEvents, match="no_such_event"):
        notifications.chosen(["no_such_event"])


def test_the_default_names_exist_and_the_alarming_is_among_them() -> None:
    names = {kind.split(".")[1] for kind in event_types()}
    assert names >= notifications.NOTABLE
    for kind in ("move_failed", "group_held", "lease_lost", "spool_set_aside"):
        assert notifications.notable(decode_data(examples()[f"holdfast.{kind}.v1"]), None)
    assert not notifications.notable(None, None)
    assert [notifications.retry_pause(n) for n in (1, 2, 3, 20, 5000)] == [
        0.5,
        1.0,
        2.0,
        10.0,
        60.0,
    ]
