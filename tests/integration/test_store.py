"""Streams and ownership records on a real cluster of three."""

import asyncio
import contextlib

import msgspec
import pytest

from holdfast.bus import jetstream, reserved
from holdfast.bus.bus import Bus, BusError, BusTimeout, BusUnavailable
from holdfast.bus.errors import Conflict, StoreRefused
from holdfast.bus.store import OWNERSHIP_STREAM, OwnershipStore, ensure_streams, move_stream_leaders
from holdfast.bus.streams import stream_settings
from holdfast.bus.subjects import OWNERSHIP_BUCKET
from holdfast.ownership import OwnershipRecord
from tests.support.buses import WITHIN, MakeBus, led, writable, written
from tests.support.nats import MakeServers, NatsServer
from tests.support.waiting import until

pytestmark = pytest.mark.slow

Seen = list[tuple[int, int]]


def record(epoch: int, group: str = "ledger") -> OwnershipRecord:
    return OwnershipRecord(group=group, epoch=epoch, owner="alpha")


@pytest.fixture
async def bus(nats_cluster: list[NatsServer], make_bus: MakeBus) -> Bus:
    bus = await make_bus(nats_cluster)
    await ensure_streams(bus, len(bus.servers))
    await writable(bus, OWNERSHIP_BUCKET)
    return bus


async def elected(bus: Bus, stream: str) -> str:
    return (await led(bus, stream))["cluster"]["leader"]


async def test_streams_are_made_once_and_corrected(bus: Bus) -> None:
    events, *buckets = stream_settings(3)
    wanted = {one["name"]: one for one in (events, *map(reserved.settings, buckets))}
    for name, settings in wanted.items():
        info = await led(bus, name)
        assert {key: info["config"].get(key, False) for key in settings} == settings
        changed = {**info["config"], "max_bytes": 12345678, "description": "an operator's"}
        await jetstream.api(bus, f"STREAM.UPDATE.{name}", changed, timeout=WITHIN)
    await ensure_streams(bus, len(bus.servers))
    for name, settings in wanted.items():
        info = await jetstream.api(bus, f"STREAM.INFO.{name}", {}, timeout=WITHIN)
        assert info["config"]["max_bytes"] == settings["max_bytes"]
        assert info["config"]["description"] == "an operator's"
    with pytest.raises(StoreRefused, match="not permitted"):
        await jetstream.api(bus, "STREAM.PURGE.HA_EVENTS", {}, timeout=WITHIN)


async def test_streams_on_five_places_bear_the_loss_of_two(
    make_nats: MakeServers, make_bus: MakeBus
) -> None:
    servers = make_nats(["alpha", "beta", "gamma", "delta", "witness"])
    bus = await make_bus(servers)
    await ensure_streams(bus, len(bus.servers))
    await writable(bus, OWNERSHIP_BUCKET)
    info = await jetstream.api(bus, f"STREAM.INFO.{OWNERSHIP_STREAM}", {}, timeout=WITHIN)
    assert len(info["cluster"]["replicas"]) == 4, "beside its leader"
    first = await OwnershipStore(bus).compare_and_set(record(1), 0, timeout=WITHIN)
    leading = await elected(bus, OWNERSHIP_STREAM)
    lost = [server for server in servers if server.name == leading]
    lost += [server for server in servers if server.name != leading][:1]
    for server in lost:
        server.kill()
    assert await written(OwnershipStore(bus), record(2), first) > first


async def test_compare_and_set_lets_one_writer_win(bus: Bus) -> None:
    store = OwnershipStore(bus)
    results = await asyncio.gather(
        *(store.compare_and_set(record(epoch), 0, timeout=WITHIN) for epoch in range(5)),
        return_exceptions=True,
    )
    revisions = [result for result in results if isinstance(result, int)]
    assert len(revisions) == 1
    assert [type(result) for result in results if not isinstance(result, int)] == [Conflict] * 4
    newer = await store.compare_and_set(record(9), revisions[0], timeout=WITHIN)
    assert newer > revisions[0]
    with pytest.raises(Conflict):
        await store.compare_and_set(record(9), revisions[0], timeout=WITHIN)


async def test_a_write_without_a_majority_times_out_or_is_refused(
    bus: Bus, nats_cluster: list[NatsServer]
) -> None:
    store = OwnershipStore(bus)
    for server in nats_cluster[1:]:
        server.kill()
    with pytest.raises((BusTimeout, BusUnavailable, StoreRefused)):
        await store.compare_and_set(record(1), 0, timeout=0.5)


async def test_watch_gives_current_values_then_changes_across_a_loss_of_its_server(
    bus: Bus, nats_cluster: list[NatsServer], make_bus: MakeBus
) -> None:
    store = OwnershipStore(bus)
    first = await store.compare_and_set(record(1), 0, timeout=WITHIN)
    second = await store.compare_and_set(record(2), first, timeout=WITHIN)
    # The watch reads from any replica.
    raw = msgspec.json.encode(record(2))
    await until(lambda: all(server.has_stored(OWNERSHIP_STREAM, raw) for server in nats_cluster))
    watcher = await make_bus([nats_cluster[1], nats_cluster[2]])
    seen: Seen = []
    loaded: list[int] = []
    watch = asyncio.create_task(
        OwnershipStore(watcher).watch(
            lambda r, revision: seen.append((r.epoch, revision)), lambda: loaded.append(len(seen))
        )
    )
    await until(lambda: seen == [(2, second)])
    assert loaded == [1]
    nats_cluster[1].kill()
    revision = second
    for epoch in range(3, 8):
        revision = await written(store, record(epoch), revision)
    await until(lambda: seen[-1][0] == 7)
    assert [epoch for epoch, _ in seen] == [2, 3, 4, 5, 6, 7]
    assert [revision for _, revision in seen] == sorted({revision for _, revision in seen})
    watch.cancel()


async def test_watch_rejects_what_is_not_a_record(bus: Bus) -> None:
    rejected: list[tuple[str, str]] = []
    bus.reject = lambda subject, kind, reason: rejected.append((subject, kind))
    seen: Seen = []
    store = OwnershipStore(bus)
    loaded = asyncio.Event()
    watch = asyncio.create_task(
        store.watch(lambda r, revision: seen.append((r.epoch, revision)), loaded.set)
    )
    await asyncio.wait_for(loaded.wait(), 60)
    for key, value, headers in (
        ("ledger", b"{", {}),
        ("ledger", msgspec.json.encode(record(1, "other")), {}),
        ("ledger", b"", {"KV-Operation": "DEL"}),
    ):
        await jetstream.publish(
            bus,
            reserved.subject(f"$KV.ha_ownership.{key}"),
            value,
            headers={"X": "y"} | headers,
            timeout=WITHIN,
        )
    await store.compare_and_set(record(1, "good"), 0, timeout=WITHIN)
    await until(lambda: len(seen) == 1)
    subject = "$KV.ha_ownership.ledger"
    assert rejected == [(subject, "malformed"), (subject, "forged"), (subject, "forged")]
    watch.cancel()


async def test_stream_leaders_move_away_from_owners(bus: Bus) -> None:
    for _ in range(2):
        for stream in ("HA_EVENTS", OWNERSHIP_STREAM):
            at = await elected(bus, stream)
            away = {at, "alpha"} if at != "alpha" else {at, "beta"}
            (wanted,) = {"alpha", "beta", "witness"} - away
            loop = asyncio.get_running_loop()
            deadline = loop.time() + 30
            while await elected(bus, stream) != wanted:
                assert loop.time() < deadline, f"{stream} is not led by {wanted}"
                # Just after an election no replica is current, and nothing is moved.
                with contextlib.suppress(BusError):
                    await move_stream_leaders(bus, away)


async def test_a_single_server_is_enough(make_nats: MakeServers, make_bus: MakeBus) -> None:
    bus = await make_bus(make_nats(["alpha"]))
    await ensure_streams(bus, len(bus.servers))
    assert await OwnershipStore(bus).compare_and_set(record(1), 0, timeout=WITHIN) == 1
