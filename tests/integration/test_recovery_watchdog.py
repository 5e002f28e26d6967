"""The watchdog of a real recovery service: armed for what runs, and for nothing else."""

import asyncio
import json
import socket
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.bus.bus import BusTimeout
from holdfast.events import Health, decode_data
from holdfast.events.health import HealthSignal
from holdfast.recovery.shell.lease import watchdog_device
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer
from tests.support.recovery_armed import answered, armed_start
from tests.support.recovery_host import BOOT, PATIENCE, host
from tests.support.waiting import until

pytestmark = pytest.mark.slow

GROUPS = """
[nodes.alpha.watchdog]
device = "{folder}/dog.socket"
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.server]
kind = "process"
command = ["/bin/sleep", "1000"]
environment = {{ TEST_FOLDER = "{folder}" }}
"""
NOBODY = {"boot_id": BOOT, "session": 2**22 - 1, "leader_start_ticks": 0}
"""Whom the watchdog would end."""


@pytest.fixture
async def said(tmp_path: Path) -> AsyncIterator[Callable[[], str]]:
    """A watchdog outside of the host, and what it said so far."""
    async with outside(tmp_path):
        yield (tmp_path / "dog.log").read_text


@asynccontextmanager
async def outside(tmp_path: Path) -> AsyncIterator[None]:
    """A watchdog that listens on `dog.socket`."""
    (tmp_path / "alpha").mkdir(exist_ok=True)
    (tmp_path / "alpha" / "host.json").write_text(json.dumps(NOBODY))
    with (tmp_path / "dog.log").open("wb") as log:
        program = [sys.executable, "-m", "holdfast.fence_host.watchdog", "--host", "alpha"]
        program += ["--run-dir", str(tmp_path), "--socket", str(tmp_path / "dog.socket")]
        dog = await asyncio.create_subprocess_exec(*program, stdout=log, stderr=log)
    try:
        await until((tmp_path / "dog.socket").exists, within=PATIENCE, what="the watchdog")
        yield
    finally:
        dog.kill()
        await dog.wait()


async def test_an_order_that_is_refused_or_known_arms_nothing(
    nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path, said: Callable[[], str]
) -> None:
    groups = GROUPS.format(folder=tmp_path)
    async with host(await make_bus([nats_server]), nats_server, tmp_path, groups) as alpha:
        # A lease that comes before the first probe has ended arms the watchdog until then.
        before = len(said())

        def times(word: str) -> int:
            return said()[before:].count(word)

        await armed_start(alpha, 1, "a")
        await alpha.done("stop", 1, "b")
        await until(lambda: times("disarmed") == 1, what="disarmed")
        with pytest.raises(BusTimeout):
            await alpha.order("start", 2, "other", boot="boot-0", timeout=0.5)
        late = [await alpha.order("start", 1, "late"), await alpha.order("stop", 1, "b")]
        assert [reply.accepted for reply in late] == [False, True]
        alpha.forget()
        await until(lambda: len(alpha.pulses) > 5, within=PATIENCE)
        assert [p.watchdog.armed for p in alpha.pulses if p.watchdog] == [False] * len(alpha.pulses)
        assert times("armed for") == 1

        assert (await armed_start(alpha, 2, "c")).error == ""
        assert times("armed for") == 2
        alpha.voters.silent = {"beta", "witness"}
        await alpha.leased(held=False)
        await alpha.group("stopped")
        await until(lambda: times("disarmed") == 2, what="disarmed with the lease")
        alpha.voters.silent = set()
        await alpha.leased()
        assert (await alpha.order("start", 2, "c")).done, "known, and over"
        seen = len(alpha.pulses)
        await until(lambda: len(alpha.pulses) > seen + 5, within=PATIENCE)
        assert times("armed for") == 2


async def test_one_that_cannot_be_armed_is_on_record_until_it_can(
    nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    """Nobody listens at its socket at first; it is tried again every ten seconds."""
    groups = GROUPS.format(folder=tmp_path)
    async with outside(tmp_path):
        pass
    async with host(await make_bus([nats_server]), nats_server, tmp_path, groups) as alpha:

        def said() -> list[HealthSignal]:
            found = [decode_data(envelope) for envelope in alpha.all(HealthSignal)]
            signals = [data for data in found if isinstance(data, HealthSignal)]
            return [signal for signal in signals if signal.probe == "watchdog"]

        reply = await answered(alpha, 1, "a")
        assert "cannot be armed" in reply.error
        await until(lambda: len(said()) == 1, within=PATIENCE, what="a signal")
        assert (said()[0].state, said()[0].node) == (Health.FAILED, "alpha")
        assert "dog.socket" in said()[0].reason or said()[0].reason in reply.error
        async with outside(tmp_path):
            await until(lambda: len(said()) == 2, within=PATIENCE, what="that it is well")
            assert said()[1].state is Health.OK
            await armed_start(alpha, 1, "a")
            await alpha.done("stop", 1, "a")


async def test_a_watchdog_that_answers_late_is_armed_and_disarmed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watchdog_device, "ANSWER_WITHIN", 0.001)
    loop, path = asyncio.get_running_loop(), str(tmp_path / "dog.socket")
    device = watchdog_device.SocketWatchdog(path)

    async def answer_late(call: asyncio.Future, client: socket.socket, command: bytes) -> None:
        assert await loop.sock_recv(client, 16) == command
        assert not (await asyncio.wait([call], timeout=0.02))[0]
        client.send(b"ok")

    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(path)
        listener.listen()
        listener.setblocking(False)
        arming = loop.run_in_executor(None, lambda: device.open(5, idle=True))
        client, _ = await loop.sock_accept(listener)
        with client:
            await answer_late(arming, client, b"T5")
            await arming
            with pytest.raises(watchdog_device.WatchdogError, match="timed out"):
                device.pet()
            disarming = loop.run_in_executor(None, device.close)
            await answer_late(disarming, client, b"K")
            await answer_late(disarming, client, b"V")
            await disarming
