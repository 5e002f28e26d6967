"""What a reader sends changes nothing, whatever reply subject or header it names."""

import asyncio
import json
from contextlib import suppress

import nats.errors
import pytest

from holdfast.bus import jetstream, readers, relay, subjects
from holdfast.bus.bus import BusError
from holdfast.bus.streams import ensure_streams
from tests.support.buses import patient
from tests.support.users import authorization, bus_as, relaying

USERS = ["reader", "operator", "failover_decider@alpha"]
STREAMS = ["HA_EVENTS", "HA_STATE", "KV_ha_ownership", "KV_ha_volumes"]
GET = "$JS.API.DIRECT.GET.HA_STATE"
INFO = "$JS.API.CONSUMER.INFO.HA_EVENTS.reader"
NEXT = "$JS.API.CONSUMER.MSG.NEXT.HA_EVENTS.reader"
STATE = subjects.state("group/web")
FOREIGN = [
    "ha.events.x",
    "ha.state.group.other",
    "$KV.ha_volumes.data",
    "$JS.API.STREAM.DELETE.KV_ha_ownership",
    "_INBOX_failover_decider_alpha.x",
    "_INBOX_reader_readers.x",
]


@pytest.fixture
def server(make_nats, tmp_path):
    return make_nats(["alpha"], authorization(USERS, tmp_path))[0]


@pytest.fixture
async def buses(server, tmp_path):
    made = [bus_as(user, [server], tmp_path) for user in USERS]
    for bus in made:
        await bus.connect()
    yield made
    for bus in made:
        await bus.close()


async def prepare(decider):
    await ensure_streams(decider, 1)
    with patient():
        await readers.ensure(decider, 1)
    await readers.write_last_value(decider, "group/web", b"active", 0)
    for text in (b"first", b"second"):
        await jetstream.publish(decider, subjects.event("x"), text, headers={}, timeout=10)


async def state_of_web(bus):
    """Waits for the relay. The reply also shows that it has dealt with all earlier requests."""
    async with asyncio.timeout(30):
        while True:
            with suppress(BusError):
                return (await bus.call(f"{GET}.{STATE}", b"", timeout=1)).data
            await asyncio.sleep(0.02)


async def last_sequences(decider):
    found = [await jetstream.api(decider, f"STREAM.INFO.{one}", {}, timeout=10) for one in STREAMS]
    return [one["state"]["last_seq"] for one in found]


async def test_no_reply_leaves_the_readers_inbox(server, buses, tmp_path):
    reader, operator, decider = buses
    await prepare(decider)
    before = await last_sequences(decider)
    misdirected = await decider.client.subscribe("_INBOX_failover_decider_alpha.x")
    async with relaying([server], tmp_path):
        assert await state_of_web(reader) == await state_of_web(operator) == b"active"
        pulled = await reader.client.subscribe(reader.client.new_inbox())
        await reader.client.publish(NEXT, b"1", reply=pulled.subject)
        event = await pulled.next_msg(timeout=10)
        assert (event.subject, event.data) == ("ha.events.x", b"first")
        requests = [
            (f"{GET}.ha.state.group.none", b""),
            (GET, json.dumps({"multi_last": [subjects.STATES]}).encode()),
            (INFO, b""),
            (NEXT, b"1"),
            (event.reply, b"+WPI"),
            (event.reply, b"+NXT"),
        ]
        for subject, data in requests:
            for prefix in ("", relay.ASKED, relay.PASSED):
                for target in FOREIGN:
                    await reader.client.publish(prefix + subject, data, reply=target)
        for target in FOREIGN:
            await reader.client.publish(INFO, b"", headers={"Nats-Trace-Dest": target})
        await state_of_web(reader)
        pending = json.loads((await reader.call(INFO, b"", timeout=10)).data)
        assert (pending["num_ack_pending"], pending["num_pending"]) == (1, 1)
        await event.ack_sync(timeout=10)
        assert json.loads((await reader.call(INFO, b"", timeout=10)).data)["num_ack_pending"] == 0
    assert await last_sequences(decider) == before
    assert misdirected.pending_msgs == 0


async def test_a_reader_is_told_when_no_server_has_the_states(server, buses, tmp_path):
    reader, _, decider = buses
    await prepare(decider)
    async with relaying([server], tmp_path):
        await state_of_web(reader)
        info = await jetstream.api(decider, "STREAM.INFO.HA_STATE", {}, timeout=10)
        without = {**info["config"], "allow_direct": False}
        await jetstream.api(decider, "STREAM.UPDATE.HA_STATE", without, timeout=10)
        with pytest.raises(nats.errors.NoRespondersError):
            await reader.client.request(f"{GET}.{STATE}", b"", timeout=10)


@pytest.mark.slow
@pytest.mark.parametrize("token", [b"\xff", b"a\x0cb", b"x" * 4000, b"*", b">.>", b"a..b", b""])
async def test_the_relay_outlasts_a_malformed_subject(token, server, buses, tmp_path):
    reader, _, decider = buses
    await prepare(decider)
    async with relaying([server], tmp_path):
        await state_of_web(reader)
        for line in (b"%s _INBOX_reader_reader.%s", b"%s.%s _INBOX_reader_reader.x"):
            await reader.client._send_command(
                b"PUB " + line % (GET.encode(), token) + b" 0\r\n\r\n"
            )
        assert await state_of_web(reader) == b"active"


async def test_a_flood_is_read_at_a_bounded_rate(server, buses, tmp_path):
    reader, _, decider = buses
    await prepare(decider)
    async with relaying([server], tmp_path):
        await state_of_web(reader)
        began = asyncio.get_running_loop().time()
        for _ in range(6 * relay.PER_WINDOW):
            await reader.client.publish(INFO, b"", reply="elsewhere")
        await state_of_web(reader)
        assert asyncio.get_running_loop().time() - began >= 5 * relay.WINDOW


async def test_the_relay_begins_once_the_bus_permits_it(make_nats, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(relay, "REFUSED_AGAIN", 0.0)
    monkeypatch.setattr(relay, "DIAL_AGAIN", 0.05)
    present = authorization(USERS, tmp_path)
    (server,) = make_nats(["alpha"], present.replace(f'"{relay.ASKED}>", ', ""))
    reader, _, decider = buses = [bus_as(user, [server], tmp_path) for user in USERS]
    async with relaying([server], tmp_path), asyncio.timeout(30):
        while "holdfast bus-config" not in caplog.text:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        server.replace(present)
        try:
            await reader.connect()
            await decider.connect()
            await prepare(decider)
            assert await state_of_web(reader) == b"active"
        finally:
            for bus in buses:
                await bus.close()
