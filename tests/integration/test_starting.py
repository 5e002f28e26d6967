"""Commands against a bus whose cluster is only starting, and as its reader."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from docs.generate.example.record import record

from holdfast.bus import jetstream, stored_events, subjects
from holdfast.bus.bus import Bus
from holdfast.bus.streams import ensure_streams
from holdfast.client import starting
from holdfast.client.connection import Unreachable, Which
from holdfast.console.commands.events import events
from holdfast.console.commands.status import status
from holdfast.errors import HoldfastError
from holdfast.events import encode_envelope
from holdfast.local.stopping import end
from holdfast.wire import MonitorPulse
from tests.support.buses import WITHIN
from tests.support.cluster_file import write_cluster_file, write_seed
from tests.support.nats import NatsServer
from tests.support.waiting import until


@pytest.fixture
def which(nats_server: NatsServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Which:
    monkeypatch.setattr("holdfast.client.connection.CONNECT_TIMEOUT", WITHIN)
    monkeypatch.setattr(starting, "ASK_TIMEOUT", WITHIN)
    write_seed(tmp_path / "operator", "operator")
    return Which(config=write_cluster_file(tmp_path, [nats_server]), secrets=tmp_path)


@pytest.fixture
async def bus(which: Which) -> AsyncIterator[Bus]:
    connected = await which.connect()
    yield connected
    await connected.close()


async def test_a_bus_without_a_record_is_starting(which: Which) -> None:
    with pytest.raises(Unreachable, match="the cluster is starting"):
        await status(which=which)


@pytest.mark.parametrize(
    ("alpha", "beta", "said"),
    [
        (5.0, 20.0, "the cluster is starting"),
        (5.0, 4000.0, "no decider answered"),
        (None, None, "no decider answered"),
    ],
)
async def test_without_a_leader_it_is_starting_only_if_every_node_has_just_booted(
    alpha: float | None,
    beta: float | None,
    said: str,
    which: Which,
    bus: Bus,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(starting, "LISTEN_FOR", WITHIN)
    await ensure_streams(bus, 1)

    async def beat() -> None:
        while True:
            for node, uptime in (("alpha", alpha), ("beta", beta)):
                pulse = MonitorPulse(node=node, boot="boot", now=1.0, uptime=uptime)
                with contextlib.suppress(HoldfastError):
                    await bus.publish(subjects.pulse(node), pulse)
            await asyncio.sleep(0.05)

    beating = asyncio.create_task(beat())
    try:
        with pytest.raises(Unreachable, match=said):
            await status(which=which)
    finally:
        await end(beating)


async def test_a_follower_waits_for_the_record(
    which: Which, bus: Bus, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(
        stored_events, "RetryWindow", functools.partial(stored_events.RetryWindow, 0.0)
    )
    said: list[str] = []

    def has_said(text: str) -> bool:
        said.extend(capsys.readouterr())
        return text in "".join(said)

    with pytest.raises(Unreachable):
        await events(since="all", which=which)
    following = asyncio.create_task(events(follow=True, json=True, since="all", which=which))
    try:
        await until(lambda: has_said("waiting for it"), within=WITHIN)
        await ensure_streams(bus, 1)
        first = record()[0]
        subject, raw = subjects.event(first.type.split(".")[1]), encode_envelope(first)
        await jetstream.publish(bus, subject, raw, headers={}, timeout=WITHIN)
        await until(lambda: has_said(first.id), within=WITHIN)
    finally:
        await end(following)


async def test_a_reader_is_told_what_it_cannot_do_and_what_its_folder_lacks(tmp_path: Path) -> None:
    with pytest.raises(HoldfastError, match="new events only"):
        await events(follow=True, since="all", reader=tmp_path)
    with pytest.raises(HoldfastError, match="addresses of the nats-servers cannot be read"):
        await events(follow=True, reader=tmp_path)
    (tmp_path / "servers").write_text("nats://127.0.0.1:4222\r\n")
    with pytest.raises(HoldfastError, match="holds no readable key"):
        await events(follow=True, reader=tmp_path)
