"""The subscribers of docs/examples, as the user `reader` of a real server, see everything."""

import asyncio
import shutil
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import nats.errors
import pytest
from docs.generate.example.record import examples, record

from holdfast import ids
from holdfast.bus import jetstream, readers, relay, subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.streams import ensure_streams
from holdfast.config.model import Witness
from holdfast.console.provision import certificates
from holdfast.events import Envelope, encode_envelope
from holdfast.structs import replace
from tests.support.buses import WITHIN, routed
from tests.support.cluster_file import write_cluster_file
from tests.support.nats import MakeServers, NatsServer
from tests.support.subscriber import EXAMPLES, Subscriber, node_example
from tests.support.users import authorization, bus_as, relaying
from tests.support.waiting import until

RECORD = record()
PLACES = ["alpha", "beta", "gamma"]
USERS = ["reader", "operator", "failover_decider@alpha", "monitor@alpha"]


@pytest.fixture
async def servers(make_nats: MakeServers, tmp_path: Path) -> AsyncIterator[list[NatsServer]]:
    made = make_nats(PLACES, authorization(USERS, tmp_path))
    async with relaying(made, tmp_path):
        yield made


@asynccontextmanager
async def connected(servers: list[NatsServer], user: str, folder: Path) -> AsyncIterator[Bus]:
    bus = bus_as(user, servers, folder)
    await bus.connect()
    try:
        yield bus
    finally:
        await bus.close()


async def _prepare(servers: list[NatsServer], folder: Path) -> None:
    """Make the streams and the consumer as the leading decider does, and tell one state."""
    async with connected(servers, "failover_decider@alpha", folder) as decider:
        await ensure_streams(decider, len(servers))
        await _until_done(lambda: readers.ensure(decider, len(servers)))
        last = encode_envelope(examples()["holdfast.group_state.v1"])

        async def tell() -> None:
            # An attempt that got no answer may have had its effect.
            if (await readers.read_last_value(decider, "group/ledger"))[0] != last:
                await readers.write_last_value(decider, "group/ledger", last, 0)

        await _until_done(tell)
        await routed(decider, subjects.event("none"))
    # Any replica may answer a reader.
    await until(lambda: all(one.has_stored(subjects.STATE_STREAM, last) for one in servers))


async def _until_done(attempt: Callable[[], Awaitable[object]]) -> None:
    async with asyncio.timeout(WITHIN):
        while True:
            with suppress(BusError):
                await attempt()
                return
            await asyncio.sleep(0.1)


async def _publish(bus: Bus, envelope: Envelope, timeout: float = 1.0) -> None:
    subject = subjects.event(envelope.type.split(".")[1])
    headers = {"Nats-Msg-Id": envelope.id}
    raw = encode_envelope(envelope)
    await _until_done(
        lambda: jetstream.publish(bus, subject, raw, headers=headers, timeout=timeout)
    )


def _subscriber(
    command: list[str], servers: list[NatsServer], folder: Path, *, errors: bool = False
) -> Subscriber:
    urls = [server.url for server in servers]
    return Subscriber(command, urls, folder / "reader.nk", errors=errors)


async def _see_everything(command: list[str], servers: list[NatsServer], folder: Path) -> None:
    """First how things stand, then every kind of event, whichever server is killed meanwhile."""
    await _prepare(servers, folder)
    state = examples()["holdfast.group_state.v1"]
    async with (
        _subscriber(command, servers, folder) as subscriber,
        connected(servers, "monitor@alpha", folder) as bus,
    ):
        both = {await subscriber.line(), await subscriber.line()}
        assert both == {"listening", _line(state)}
        for envelope in RECORD:
            await _publish(bus, envelope, WITHIN)  # a live subscriber hears every attempt
            while (line := await subscriber.line()) != _line(envelope):
                assert line == _line(state)  # a request that was answered late has been repeated
        told = []
        for server in servers:
            server.kill()
            told += await _heard_again(subscriber, bus)
            server.start()
        while _line(state) not in told:  # what it missed meanwhile shows in how things stand
            told.append(await subscriber.line())


def _line(envelope: Envelope) -> str:
    return f"{envelope.time} {envelope.type} {envelope.subject} {envelope.id}"


async def _heard_again(
    subscriber: Subscriber,
    bus: Bus,
    event: Envelope = RECORD[0],
    shown: Callable[[Envelope], str] = _line,
) -> list[str]:
    """All that it prints until it has printed one of the events published from now on."""
    fresh: set[str] = set()

    async def publish() -> None:
        while True:
            envelope = replace(event, id=ids.uuid7())
            fresh.add(shown(envelope))
            await _publish(bus, envelope)
            await asyncio.sleep(0.2)

    publishing = asyncio.create_task(publish())
    printed = []
    try:
        while not fresh & {*printed}:
            printed.append(await subscriber.line())
    finally:
        publishing.cancel()
    return printed


async def test_the_python_subscriber_sees_everything(
    servers: list[NatsServer], tmp_path: Path
) -> None:
    await _see_everything([sys.executable, str(EXAMPLES / "subscribe.py")], servers, tmp_path)


@pytest.mark.parametrize("language", ["python", pytest.param("node", marks=pytest.mark.slow)])
async def test_the_request_for_the_states_is_repeated_until_it_is_answered(
    language: str, make_nats: MakeServers, tmp_path: Path
) -> None:
    servers = make_nats(["alpha"], authorization(USERS, tmp_path))
    await _prepare(servers, tmp_path)
    command = [sys.executable, str(EXAMPLES / "subscribe.py")]
    if language == "node":
        command = await asyncio.to_thread(node_example, tmp_path)
    async with connected(servers, "failover_decider@alpha", tmp_path) as dying:
        requests = await dying.client.subscribe(f"{relay.ASKED}>")
        await dying.flush()
        async with _subscriber(command, servers, tmp_path) as subscriber:
            await requests.next_msg(WITHIN)  # a relay takes the request and never passes it on
            async with relaying(servers, tmp_path):
                await subscriber.prints(_line(examples()["holdfast.group_state.v1"]))
                async with asyncio.timeout(WITHIN):
                    with suppress(nats.errors.TimeoutError):  # two periods without a request
                        while True:
                            await requests.next_msg(4.0)


@pytest.mark.slow
@pytest.mark.parametrize("example", ["subscribe.py", "follow.py"])
async def test_a_key_that_is_taken_back_ends_the_program_with_an_error(
    example: str, make_nats: MakeServers, tmp_path: Path
) -> None:
    (server,) = make_nats(["alpha"], authorization(["reader"], tmp_path))
    command = [sys.executable, str(EXAMPLES / example)]
    async with _subscriber(command, [server], tmp_path, errors=True) as subscriber:
        assert await subscriber.line() in ("listening", "following")
        other = tmp_path / "other"
        other.mkdir()
        server.replace(authorization(["reader"], other))
        code, said = await subscriber.ended()
    assert code == 1
    assert "lost for good" in said
    assert "Authorization Violation" in said


@pytest.mark.slow
@pytest.mark.parametrize("example", ["subscribe.py", "follow.py"])
async def test_the_new_authority_of_a_rebuild_ends_the_program_with_an_error(
    example, make_nats, tmp_path
):
    def tls_of(cluster):
        place = {"alpha": Witness(address="127.0.0.1")}
        for holder in ("alpha", "reader"):
            (tmp_path / cluster / holder).mkdir(parents=True)
        certificates.issue_missing(place, ["reader"], tmp_path / cluster, {})
        own = tmp_path / cluster / "alpha"
        return f'\ntls {{ cert_file: "{own}/server.pem", key_file: "{own}/server.key" }}'

    old, reader = tls_of("old"), tmp_path / "old/reader"
    users = authorization(["reader"], reader)
    (server,) = make_nats(["alpha"], users + old)
    command = [sys.executable, str(EXAMPLES / example)]
    async with _subscriber(command, [server], reader, errors=True) as subscriber:
        assert await subscriber.line() in ("listening", "following")
        server.replace(users + tls_of("rebuilt"))
        server.stop()
        server.start()
        code, said = await subscriber.ended()
    assert code == 1
    assert "CERTIFICATE_VERIFY_FAILED" in said


@pytest.mark.slow
async def test_the_shell_subscriber_hears_of_each_incident_whichever_host_dies(
    servers: list[NatsServer], tmp_path: Path
) -> None:
    await _prepare(servers, tmp_path)
    keys = tmp_path / "secrets" / "operator"
    keys.mkdir(parents=True)
    shutil.copy(tmp_path / "operator.nk", keys)
    config = write_cluster_file(tmp_path, servers)
    options = ["--config", str(config), "--secrets", str(keys.parent)]
    command = ["bash", str(EXAMPLES / "subscribe.sh"), *options]
    opened = examples()["holdfast.incident_opened.v1"]
    async with (
        _subscriber(command, servers, tmp_path) as subscriber,
        connected(servers, "monitor@alpha", tmp_path) as bus,
    ):
        told = await _heard_again(subscriber, bus, opened, _trigger)
        for server in servers:
            server.kill()
            envelope = replace(opened, id=ids.uuid7())
            await _publish(bus, envelope)
            while told[-1] != _trigger(envelope):  # some of the first ones are still on their way
                told.append(await subscriber.line())
            server.start()
    assert len(told) == len(set(told)), "one came twice"


def _trigger(envelope: Envelope) -> str:
    return f"trigger {encode_envelope(envelope).decode()}"


@pytest.mark.slow
async def test_the_node_subscriber_sees_everything(
    servers: list[NatsServer], tmp_path: Path
) -> None:
    await _see_everything(await asyncio.to_thread(node_example, tmp_path), servers, tmp_path)


@pytest.mark.slow
async def test_who_follows_the_record_has_each_event_once_whatever_dies(
    servers: list[NatsServer], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(readers, "ACK_WAIT_NS", 3 * 10**9)  # what dies on its way comes sooner
    await _prepare(servers, tmp_path)
    command = [sys.executable, str(EXAMPLES / "follow.py")]
    half = len(RECORD) // 2
    printed = []
    async with connected(servers, "monitor@alpha", tmp_path) as bus:
        async with _subscriber(command, servers, tmp_path) as follower:
            assert await follower.line() == "following"
            for number, envelope in enumerate(RECORD[:half]):
                if number % (half // 3) == 1:
                    server = servers[number // (half // 3) % 3]
                    server.kill()
                    server.start()
                await _publish(bus, envelope)
                printed.append(await follower.line())
            await _until_done(lambda: _all_acknowledged(servers, tmp_path, half))
        servers[1].kill()  # while nobody follows, a host dies, and stays away
        for envelope in RECORD[half:]:
            await _publish(bus, envelope)
        async with _subscriber(command, servers, tmp_path) as follower:
            assert await follower.line() == "following"
            while len(printed) < len(RECORD):
                printed.append(await follower.line())
    assert sorted(printed) == sorted(f"{e.time} {e.severitytext} {e.text}" for e in RECORD)


async def _all_acknowledged(servers: list[NatsServer], folder: Path, events: int) -> None:
    async with connected(servers, "reader", folder) as reader:
        call = f"CONSUMER.INFO.{subjects.EVENT_STREAM}.{subjects.READER_CONSUMER}"
        info = await jetstream.api(reader, call, {}, timeout=1.0)
    # The leader counts an acknowledgement at once; the floor rises when it is replicated.
    if info["num_ack_pending"] or info["ack_floor"]["stream_seq"] < events:
        raise BusError("not yet", place="reader", cure="wait")


@pytest.mark.slow
async def test_a_reader_may_listen_and_read_and_nothing_else(
    servers: list[NatsServer], tmp_path: Path
) -> None:
    await _prepare(servers, tmp_path)
    async with (
        connected(servers[:1], "reader", tmp_path) as reader,
        connected(servers[:1], "failover_decider@alpha", tmp_path) as decider,
    ):
        heard: list[str] = []

        async def hear(message: object) -> None:
            heard.append(str(message))

        for subject in ("ha.pulse.*", "ha.lease.*", "ha.commands.>", "ha.>", ">"):
            await reader.client.subscribe(subject, cb=hear)
        forbidden = [
            subjects.event("group_held"),
            subjects.state("group/ledger"),
            "ha.lease.alpha",
            "ha.admin.decider",
            "$JS.API.CONSUMER.CREATE.HA_EVENTS.mine",
            "$JS.API.CONSUMER.DELETE.HA_EVENTS.reader",
            "$JS.API.CONSUMER.MSG.NEXT.HA_EVENTS.notifier",
            "$JS.API.STREAM.MSG.GET.HA_EVENTS",
        ]
        for subject in forbidden:
            await reader.client.publish(subject, b"{}")
        await reader.flush()
        await decider.client.publish("ha.lease.alpha", b"{}")
        await decider.flush()
        await reader.flush()
        info = await decider.jetstream().stream_info(subjects.EVENT_STREAM)
        assert heard == []
        assert info.state.messages == 0
        with pytest.raises(nats.errors.Error):
            await reader.jetstream(timeout=0.5).stream_info(subjects.EVENT_STREAM)
    await until(lambda: servers[0].log.count("Publish Violation") >= len(forbidden))
