"""No service gains a right by naming a reply subject, a consumer's target or a trace's."""

import asyncio

import msgspec
import pytest

from holdfast.bus import jetstream, readers, relay, reserved, subjects
from holdfast.bus.errors import BusUnavailable, Conflict, StoreRefused
from holdfast.bus.streams import ensure_streams, state_settings, stream_settings
from tests.support.buses import WITHIN, patient
from tests.support.users import authorization, bus_as

SERVICES = ["monitor", "recovery", "storage_replication", "notifier", "web"]
USERS = [*(f"{one}@alpha" for one in (*SERVICES, "failover_decider")), "operator@ann"]
RECORDS = {
    "KV_ha_ownership": "$KV.ha_ownership.web",
    "KV_ha_volumes": "$KV.ha_volumes.data",
    "HA_STATE": subjects.state("group/web"),
}
TARGETS = [
    *RECORDS.values(),
    *(reserved.subject(one) for one in RECORDS.values()),
    *(f"$JS.API.STREAM.{call}.{one}" for one in RECORDS for call in ("DELETE", "PURGE", "UPDATE")),
    "$JS.API.STREAM.DELETE.HA_EVENTS",
    "$JS.API.CONSUMER.DELETE.HA_EVENTS.reader",
]
NEXT = "$JS.API.CONSUMER.MSG.NEXT.HA_EVENTS"
EVENT = (subjects.event("x"), b"{}")
INFO = ("$JS.API.STREAM.INFO.HA_EVENTS", b"")
REQUESTS = {
    "monitor": [EVENT],
    "recovery": [EVENT],
    "storage_replication": [
        EVENT,
        (reserved.subject("$KV.ha_volumes.own"), b"{}"),
        ("$JS.API.CONSUMER.CREATE.KV_ha_volumes.x", b""),
        INFO,
        (f"{NEXT}.page", b"{bad"),
    ],
    # A pull that is malformed is answered without a body, which is what a deletion needs.
    "notifier": [EVENT, INFO, (f"{NEXT}.notifier", b"1"), (f"{NEXT}.notifier", b"{bad")],
    "web": [EVENT, INFO, (f"{NEXT}.page", b"1"), (f"{NEXT}.page", b"{bad")],
}


class Note(msgspec.Struct):
    text: str


async def any_signature(_subject, _headers, _data, request, handler):
    return await handler(request)


@pytest.fixture
async def buses(make_nats, tmp_path):
    servers = make_nats(["alpha"], authorization(USERS, tmp_path))
    made = {user.partition("@")[0]: bus_as(user, servers, tmp_path) for user in USERS}
    for bus in made.values():
        await bus.connect()
    yield made
    for bus in made.values():
        await bus.close()


async def prepare(decider):
    with patient():
        await ensure_streams(decider, 1)
        await readers.ensure(decider, 1)


async def consumer(bus, name, stream="HA_EVENTS", **config):
    request = {"stream_name": stream, "config": {"name": name, "ack_policy": "none", **config}}
    await jetstream.api(bus, f"CONSUMER.CREATE.{stream}.{name}", request, timeout=WITHIN)


async def stored(buses):
    """The subjects in each stream of records, after what the stream had been sent before."""
    found, decider = {}, buses["failover_decider"]
    for stream, subject in RECORDS.items():
        writer = buses["storage_replication"] if stream == "KV_ha_volumes" else decider
        wrong = {"Nats-Expected-Last-Sequence": "999999"}
        with pytest.raises(StoreRefused):
            await jetstream.publish(
                writer, reserved.subject(subject), b"", headers=wrong, timeout=WITHIN
            )
        request = {"subjects_filter": ">"}
        info = await jetstream.api(decider, f"STREAM.INFO.{stream}", request, timeout=WITHIN)
        found[stream] = set(info["state"].get("subjects", ()))
    return found


async def answered(bus, subject, data):
    """The answer. It comes after the replies to earlier requests of the same kind."""
    inbox = await bus.client.subscribe(bus.client.new_inbox())
    await bus.client.publish(subject, data, reply=inbox.subject)
    return (await inbox.next_msg(timeout=WITHIN)).data


async def test_no_reply_of_the_server_deletes_a_stream_or_is_stored_as_a_record(buses):
    decider = buses["failover_decider"]
    await prepare(decider)
    await consumer(buses["notifier"], "notifier", durable_name="notifier")
    await consumer(buses["web"], "page", durable_name="page")
    for service, requests in REQUESTS.items():
        bus = buses[service]
        for subject, data in requests:
            for target in TARGETS:
                await bus.client.publish(subject, data, reply=target)
                if service != "storage_replication" or "ha_volumes" not in target:
                    await bus.client.publish(subject, data, headers={"Nats-Trace-Dest": target})
            await answered(bus, *EVENT)  # so that a pull finds something
            await answered(bus, subject, data)
    for number, target in enumerate(RECORDS.values()):
        await consumer(buses["web"], f"push{number}", deliver_subject=reserved.subject(target))
    await answered(buses["web"], *EVENT)
    assert await stored(buses) == {
        "KV_ha_ownership": set(),
        "KV_ha_volumes": {"$KV.ha_volumes.own"},
        "HA_STATE": set(),
    }
    call = f"{relay.PASSED}$JS.API.CONSUMER.INFO.HA_EVENTS.reader"
    assert b'"error"' not in (await decider.call(call, b"", timeout=WITHIN)).data


async def test_records_that_were_stored_under_plain_subjects_are_kept(buses):
    decider, key = buses["failover_decider"], RECORDS["KV_ha_ownership"]
    for settings in (*stream_settings(1), state_settings(1)):
        await jetstream.api(decider, f"STREAM.CREATE.{settings['name']}", settings, timeout=WITHIN)
    for subject in (key, subjects.state("group/web")):
        assert await jetstream.publish(decider, subject, b"{}", headers={}, timeout=WITHIN) == 1
    heard = await buses["operator"].client.subscribe(subjects.STATES)
    await buses["operator"].flush()
    await prepare(decider)
    with pytest.raises(Conflict):
        await jetstream.compare_and_set(decider, key, b"{}", 0, timeout=WITHIN)
    assert await jetstream.compare_and_set(decider, key, b"{}", 1, timeout=WITHIN) == 2
    assert await readers.write_last_value(decider, "group/web", b"new", 1) == 2
    assert await readers.read_last_value(decider, "group/web") == (b"new", 2)
    assert (await heard.next_msg(timeout=WITHIN)).data == b"new"
    # For 1.1.0: it tries the plain subject first, and must be told at once that nobody listens.
    with pytest.raises(BusUnavailable):
        await jetstream.publish(decider, key, b"{}", headers={}, timeout=WITHIN)


@pytest.mark.parametrize(
    ("service", "subject"),
    [
        ("monitor", subjects.pulse("alpha")),
        ("recovery", subjects.pulse("alpha")),
        ("storage_replication", subjects.pulse("alpha")),
        ("notifier", subjects.event("x")),
    ],
)
async def test_a_message_to_oneself_gives_no_right_to_its_reply_subject(buses, service, subject):
    bus, decider = buses[service], buses["failover_decider"]
    target = subjects.admin("decider")
    heard = await decider.client.subscribe(target)
    await decider.flush()
    own = await bus.client.subscribe(subject)
    await bus.client.publish(subject, b"", reply=target)
    await own.next_msg(timeout=WITHIN)
    await bus.client.publish(target, b"forged")
    await bus.flush()
    await buses["web"].client.publish(target, b"permitted")
    assert (await heard.next_msg(timeout=WITHIN)).data == b"permitted"


async def test_each_service_answers_those_who_may_ask_it(buses):
    async def echo(note):
        return note

    for asker, service, subject in [
        ("recovery", "monitor", subjects.command("alpha", "monitor")),
        ("recovery", "storage_replication", subjects.command("alpha", "storage_replication")),
        ("recovery", "failover_decider", subjects.lease("alpha")),
        ("failover_decider", "recovery", subjects.command("alpha", "recovery")),
        ("operator", "storage_replication", subjects.storage_admin("alpha")),
        ("operator", "notifier", subjects.notifier_admin("alpha")),
        ("operator", "web", subjects.admin("web-alpha")),
        ("web", "notifier", subjects.admin("notifier")),
    ]:
        await buses[service].serve(subject, Note, echo, any_signature)
        await buses[service].flush()
        assert await buses[asker].request(subject, Note("x"), Note, timeout=WITHIN) == Note("x")


async def test_a_service_takes_no_request_from_a_consumer_nor_with_a_foreign_reply(buses):
    decider, recovery, web = buses["failover_decider"], buses["recovery"], buses["web"]
    await prepare(decider)
    taken, rejected = [], asyncio.Queue()

    async def take(note):
        taken.append(note)
        return note

    for bus, subject in (
        (recovery, subjects.command("alpha", "recovery")),
        (decider, subjects.admin("decider")),
    ):
        bus.reject = lambda _subject, kind, _reason: rejected.put_nowait(kind)
        await bus.serve(subject, Note, take, any_signature)
        await bus.flush()
    forged = msgspec.json.encode(Note("stop"))
    await answered(web, subjects.event("x"), forged)
    await consumer(web, "push", deliver_subject=subjects.command("alpha", "recovery"))
    await web.client.publish(subjects.admin("decider"), forged, reply=subjects.lease("alpha"))
    async with asyncio.timeout(WITHIN):
        assert [await rejected.get(), await rejected.get()] == ["forged", "forged"]
    assert taken == []


@pytest.mark.parametrize("service", ["web", "storage_replication"])
async def test_no_other_service_can_take_the_notifiers_events(buses, service):
    web, notifier = buses[service], buses["notifier"]
    await prepare(buses["failover_decider"])
    await consumer(notifier, "notifier", durable_name="notifier")
    await answered(web, subjects.event("x"), b"first")
    await web.client.publish(f"{NEXT}.notifier", b"1", reply=subjects.event("y"))
    await answered(web, *EVENT)
    assert await answered(notifier, f"{NEXT}.notifier", b"1") == b"first"
