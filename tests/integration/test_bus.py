"""The bus against real servers: what it delivers, refuses, and never delivers late."""

import asyncio
import gzip
from collections.abc import Callable
from secrets import token_bytes, token_hex

import msgspec
import pytest

from holdfast import wire
from holdfast.bus.bus import (
    MAX_CONCURRENT,
    BadReply,
    Bus,
    BusTimeout,
    BusUnavailable,
    MessageTooLarge,
    RequestFailed,
)
from holdfast.errors import HoldfastError
from holdfast.wire import Acknowledged, LeaseReply, MonitorPulse, Release
from tests.support.buses import MakeBus
from tests.support.nats import MakeServers, NatsServer
from tests.support.waiting import until

Rejected = list[tuple[str, str]]


def pulse(now: float = 1.0) -> MonitorPulse:
    return MonitorPulse(node="alpha", boot="b", now=now)


def keep(seen: list[float]) -> Callable[[wire.Pulse], None]:
    def hear(pulse: wire.Pulse) -> None:
        seen.append(pulse.now)

    return hear


def rejects_of(bus: Bus) -> Rejected:
    seen: Rejected = []
    bus.reject = lambda subject, kind, reason: seen.append((subject, kind))
    return seen


async def test_publishes_in_order_to_typed_subscribers(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    sender, receiver = await make_bus([nats_server]), await make_bus([nats_server])
    seen: list[float] = []
    await receiver.subscribe("ha.pulse.*", wire.Pulse, keep(seen))
    await receiver.flush()
    for number in range(100):
        await sender.publish("ha.pulse.alpha", pulse(float(number)))
    await until(lambda: len(seen) == 100)
    assert seen == [float(number) for number in range(100)]


async def test_answers_requests_concurrently_and_none_is_silence(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    both_here = asyncio.Barrier(2)

    async def answer(request: Release) -> Acknowledged | None:
        if request.term == 0:
            return None
        await both_here.wait()
        return Acknowledged(ok=True, error=request.lease)

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.flush()
    first, second = await asyncio.gather(
        asker.request("ha.lease.alpha", release("one"), Acknowledged, timeout=60),
        asker.request("ha.lease.alpha", release("two"), Acknowledged, timeout=60),
    )
    assert (first.error, second.error) == ("one", "two")
    with pytest.raises(BusTimeout):
        await asker.request("ha.lease.alpha", release("x", term=0), Acknowledged, timeout=0.1)


async def test_the_held_orders_of_a_full_host_leave_room_for_their_repetitions(
    nats_server, make_bus
):
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    orders = 2 * 64
    all_here = asyncio.Barrier(orders)

    async def answer(_):
        await all_here.wait()
        return Acknowledged(ok=True)

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.flush()
    ask = ("ha.lease.alpha", release("x"), Acknowledged)
    replies = await asyncio.gather(*(asker.request(*ask, timeout=30) for _ in range(orders)))
    assert all(one.ok for one in replies)


async def test_requests_beyond_the_limit_wait_in_order_and_hold_up_no_other_subject(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    go_on, begun, seen = asyncio.Event(), [], []

    async def answer(request: Release) -> None:
        begun.append(request.term)
        await go_on.wait()

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.subscribe("ha.pulse.*", wire.Pulse, keep(seen))
    await server.flush()
    terms = list(range(2 * MAX_CONCURRENT))
    for term in terms:
        await asker.publish("ha.lease.alpha", release("x", term))
    await asker.publish("ha.pulse.alpha", pulse())
    await until(lambda: seen == [1.0] and len(begun) == MAX_CONCURRENT)
    go_on.set()
    await until(lambda: len(begun) == len(terms))
    assert begun == terms


def release(lease: str, term: int = 1) -> Release:
    return Release(lease=lease, term=term, holder="alpha", boot="b")


async def test_a_subject_nobody_serves_is_unavailable(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    with pytest.raises(BusUnavailable, match=r"ha\.lease\.beta"):
        await bus.request("ha.lease.beta", release("x"), Acknowledged, timeout=5)


async def test_bad_messages_change_nothing_and_are_told_apart(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    sender, receiver = await make_bus([nats_server]), await make_bus([nats_server])
    rejected = rejects_of(receiver)
    seen: list[float] = []
    await receiver.subscribe("ha.pulse.*", wire.Pulse, keep(seen))
    await receiver.flush()
    future = msgspec.json.decode(msgspec.json.encode(pulse())) | {"wire": 2}
    for raw in (
        b"\xff\x00 not json",
        b"[" * 60_000,
        b'{"type":"monitor"}',
        b'{"type":"monitor","wire":"x"}',
        b"x" * (wire.MAX_MESSAGE_BYTES + 1),
        msgspec.json.encode(future),
        gzip.compress(b" " * (wire.MAX_EXPANDED_BYTES + 1)),
        gzip.compress(b"{}")[:10] + b"\xff" * 20,
        b'{"type":"of_a_later_version"}',
    ):
        await sender.client.publish("ha.pulse.alpha", raw)
    await sender.publish("ha.pulse.alpha", pulse(7.0))
    await until(lambda: seen == [7.0])
    assert [kind for _, kind in rejected] == [
        "malformed",
        "malformed",
        "malformed",
        "malformed",
        "oversized",
        "unknown_version",
        "oversized",
        "malformed",
        "unknown_type",
    ]


async def test_a_bad_reply_is_rejected(nats_server: NatsServer, make_bus: MakeBus) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    rejected = rejects_of(asker)

    async def answer(request: Release) -> Acknowledged:
        return Acknowledged(ok=True)

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.flush()
    with pytest.raises(BadReply):
        await asker.request("ha.lease.alpha", release("x"), LeaseReply, timeout=60)
    assert rejected == [("ha.lease.alpha", "unknown_type")]


async def test_a_message_that_cannot_be_sent_is_reported(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    rejected = rejects_of(bus)
    with pytest.raises(MessageTooLarge):
        await bus.publish("ha.lease.alpha", release(token_hex(wire.MAX_PAYLOAD_BYTES)))
    assert rejected == [("ha.lease.alpha", "oversized")]


@pytest.mark.parametrize("failure", ["defect", "known", "huge"])
async def test_a_request_that_fails_gets_an_error_and_the_service_lives(
    nats_server: NatsServer, make_bus: MakeBus, failure: str
) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    rejected = rejects_of(server)
    faults: list[BaseException] = []
    server.on_fault = faults.append

    async def answer(request: Release) -> Release:
        if request.lease == "defect":
            raise KeyError("a secret")
        if request.lease == "known":
            raise HoldfastError("is full", place="/var/lib/é", cure="free\r\nspace in é")
        return release("x" * wire.MAX_EXPANDED_BYTES) if request.lease == "huge" else request

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.flush()
    with pytest.raises(RequestFailed) as raised:
        await asker.request("ha.lease.alpha", release(failure), Release, timeout=60)
    assert "a secret" not in str(raised.value)
    assert failure != "known" or raised.value.cure == "free space in é"
    assert await asker.request("ha.lease.alpha", release("x"), Release, timeout=60) == release("x")
    assert (rejected, faults) == ([("ha.lease.alpha", "unhandled")], [])


async def test_a_large_reply_arrives_whole_and_an_older_asker_gets_what_it_can_read(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])

    def tried(nodes: int) -> wire.TryReply:
        unable = [wire.Tried(node=f"n{number}", unable="why " * 250) for number in range(nodes)]
        return wire.TryReply(group="g", nodes=unable)

    async def answer(request: Release) -> wire.TryReply:
        return tried(request.term)

    async def ask_as_before(nodes: int) -> wire.TryReply | wire.Refused:
        request = msgspec.json.encode(release("x", nodes))
        raw = (await asker.call("ha.lease.alpha", request, timeout=60)).data
        assert len(raw) <= wire.MAX_MESSAGE_BYTES
        return msgspec.json.Decoder(wire.TryReply | wire.Refused).decode(raw)  # type: ignore[no-any-return]

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await server.flush()
    ask = ("ha.lease.alpha", release("x", 1000), wire.TryReply)
    assert await asker.request(*ask, timeout=60) == tried(1000)
    abridged = await ask_as_before(100)
    assert isinstance(abridged, wire.TryReply)
    assert len(abridged.nodes) == 100
    assert isinstance(await ask_as_before(1000), wire.Refused)


async def test_a_reply_beyond_one_payload_comes_in_parts_from_the_one_that_answered(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    asker, server, bystander = [await make_bus([nats_server]) for _ in range(3)]
    rejected = rejects_of(bystander)
    reply = wire.SnapshotReply(place="alpha", packed=token_bytes(3 * wire.MAX_PAYLOAD_BYTES))

    async def answer(_: Release) -> wire.SnapshotReply:
        return reply

    async def stay_silent(_: Release) -> None:
        pass

    await server.serve("ha.lease.alpha", wire.LeaseRequest, answer)
    await bystander.serve("ha.lease.alpha", wire.LeaseRequest, stay_silent)
    await asyncio.gather(server.flush(), bystander.flush())
    ask = ("ha.lease.alpha", release("x"), wire.SnapshotReply)
    assert await asyncio.gather(*(asker.request(*ask, timeout=60) for _ in range(2))) == [reply] * 2
    assert not rejected


async def test_disconnected_it_refuses_at_once_and_recovers(
    make_nats: MakeServers, make_bus: MakeBus
) -> None:
    server = make_nats(["alpha"])[0]
    bus, other = await make_bus([server]), await make_bus([server])
    seen: list[float] = []
    events: list[str] = []
    bus.on_connected.append(lambda: events.append("up"))
    bus.on_disconnected.append(lambda: events.append("down"))
    await other.subscribe("ha.pulse.*", wire.Pulse, keep(seen))
    server.kill()
    await until(lambda: not bus.connected and not other.connected)
    with pytest.raises(BusUnavailable):
        await bus.publish("ha.pulse.alpha", pulse(1.0))
    with pytest.raises(BusUnavailable):
        await bus.request("ha.pulse.alpha", pulse(2.0), Acknowledged, timeout=60)
    await until(lambda: not (bus.ready.is_set() or other.ready.is_set()))
    server.start()
    await until(lambda: bus.ready.is_set() and other.ready.is_set())
    await bus.publish("ha.pulse.alpha", pulse(3.0))
    await until(lambda: seen == [3.0])
    assert events == ["down", "up"]


async def test_a_broken_connection_ends_waiting_requests_at_once(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    asker, server = await make_bus([nats_server]), await make_bus([nats_server])
    asked = asyncio.Event()

    async def never(request: Release) -> None:
        asked.set()

    await server.serve("ha.lease.alpha", wire.LeaseRequest, never)
    await server.flush()
    request = asyncio.create_task(
        asker.request("ha.lease.alpha", release("x"), Acknowledged, timeout=60)
    )
    await asked.wait()
    nats_server.kill()
    with pytest.raises(BusTimeout):
        await asyncio.wait_for(request, 5)


async def test_what_was_sent_while_cut_off_is_never_delivered(
    make_nats: MakeServers, make_bus: MakeBus
) -> None:
    server = make_nats(["alpha"])[0]
    sender, receiver = await make_bus([server], "sender"), await make_bus([server], "receiver")
    seen: list[float] = []
    await receiver.subscribe("ha.pulse.*", wire.Pulse, keep(seen))
    await receiver.flush()
    server.freeze()
    sent = 0
    while sender.connected:
        with pytest.raises((BusTimeout, BusUnavailable)):
            await sender.request("ha.pulse.alpha", pulse(float(sent)), Acknowledged, timeout=0.2)
        sent += 1
        assert sent < 40
    assert sent > 5
    # `ready` is cleared a few turns of the loop after `connected` has become false.
    await until(lambda: not (sender.ready.is_set() or receiver.ready.is_set()))
    # A thawed server may read its old socket after the receiver is back, which no client can
    # prevent. A new server gets only what the sender would send again.
    await asyncio.to_thread(server.kill)
    await asyncio.to_thread(server.start)
    await until(lambda: sender.ready.is_set() and receiver.ready.is_set())
    await receiver.flush()
    await sender.publish("ha.pulse.alpha", pulse(1000.0))
    await until(lambda: 1000.0 in seen)
    assert seen == [1000.0]


async def test_it_falls_back_to_another_server(
    nats_cluster: list[NatsServer], make_bus: MakeBus
) -> None:
    bus = await make_bus(nats_cluster)
    assert bus.client.connected_url is not None
    assert bus.client.connected_url.port == nats_cluster[0].port
    back = asyncio.Event()
    bus.on_connected.append(back.set)
    nats_cluster[0].kill()
    await asyncio.wait_for(back.wait(), 60)
    assert bus.client.connected_url.port in [server.port for server in nats_cluster[1:]]


async def test_a_subscriber_that_raises_is_a_fault(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    faults: list[BaseException] = []
    bus.on_fault = faults.append

    def broken(message: MonitorPulse) -> None:
        raise KeyError(message.node)

    await bus.subscribe("ha.pulse.*", MonitorPulse, broken)
    await bus.publish("ha.pulse.alpha", pulse())
    await until(lambda: len(faults) == 1)
    assert isinstance(faults[0], KeyError)


async def test_a_bus_whose_server_is_silent_is_closed_all_the_same(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    nats_server.freeze()
    await bus.close(0.05)
    assert bus.client.is_closed, "it would connect again, and go on serving its subscriptions"


async def test_an_error_of_the_task_that_closed_the_bus_is_no_fault_of_the_bus(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    faults: list[BaseException] = []
    bus.on_fault = faults.append

    async def close_and_fail() -> None:
        await bus.close()
        raise KeyError

    await asyncio.wait([failed := asyncio.create_task(close_and_fail())])
    assert isinstance(failed.exception(), KeyError)
    assert not faults
