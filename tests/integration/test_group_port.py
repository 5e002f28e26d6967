"""The port of load balancers outlives recovery, but neither the lease nor the group."""

import asyncio
import contextlib
import json
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast import clock
from holdfast.recovery.shell import role_endpoint
from holdfast.timing import PROFILES
from tests.support.balancer import balancer
from tests.support.cluster import eventually
from tests.support.nats import free_ports
from tests.support.recovery_host import PROFILE, Host, host
from tests.support.waiting import until

GROUP = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.server]
kind = "process"
command = ["/bin/sleep", "1000"]
environment = {{ TEST_FOLDER = "{folder}" }}
"""


class Probed:
    """A host that runs the group, and its port."""

    def __init__(self, alpha: Host) -> None:
        self.alpha, (self.port,) = alpha, free_ports(1)

    async def restart_with(self, setting: str) -> None:
        config = self.alpha.folder / "cluster.toml"
        lines = [line for line in config.read_text().splitlines() if "group_port" not in line]
        await self.alpha.end(signal.SIGTERM)
        config.write_text("\n".join(lines).replace("[cluster]", f"[cluster]\n{setting}"))
        self.alpha.start()

    async def state(self) -> str:
        """What the port says of the group; empty if it is closed."""
        with contextlib.suppress(ConnectionError):
            reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
            with contextlib.closing(writer):
                writer.write(b"GET /groups/web HTTP/1.0\r\n\r\n")
                if body := (await reader.read()).partition(b"\r\n\r\n")[2]:
                    return str(json.loads(body)["state"])
        return ""

    async def says(self, state: str, within: float = 60.0) -> None:
        async def so() -> bool:
            return await self.state() == state

        await eventually(so, f"the port says {state!r}", timeout=within)

    def endpoints(self) -> list[int]:
        found = []
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                words = os.fsdecode(file.read_bytes())
                if role_endpoint.__name__ in words and f"{self.alpha.folder}/" in words:
                    found.append(int(file.parent.name))
        return found


@pytest.fixture
async def probed(nats_server, make_bus, tmp_path, request) -> AsyncIterator[Probed]:
    groups, profile = GROUP.format(folder=tmp_path), getattr(request, "param", PROFILE)
    async with host(await make_bus([nats_server]), nats_server, tmp_path, groups, profile) as alpha:
        made = Probed(alpha)
        try:
            await alpha.leased()
            await made.restart_with(f"group_port = {made.port}")
            await alpha.done("start", 1, "a")
            await made.says("active")
            yield made
        finally:
            alpha.kill()
            for pid in made.endpoints():
                os.kill(pid, signal.SIGKILL)


@pytest.mark.slow
async def test_haproxy_sees_no_restart_and_no_crash_but_a_stop(probed: Probed, tmp_path) -> None:
    alpha = probed.alpha
    with balancer(tmp_path, "web", "127.0.0.1", probed.port) as seen:
        for ending in (signal.SIGTERM, signal.SIGKILL):
            await alpha.renewed()  # one lease covers one restart, and not two in a row
            await alpha.end(ending)
            await asyncio.sleep(1.5)  # a slow start, in which HAProxy checks at least once
            alpha.start()
            while not alpha.pulses:
                assert await probed.state() == "active"
                await asyncio.sleep(0.01)
        assert seen.checks() == ["succeeded"]
        await alpha.done("stop", 1, "b")
        assert await probed.state() == "stopped"
        await until(lambda: "failed" in seen.checks(), what="HAProxy sees the stop")


@pytest.mark.slow
async def test_a_process_that_ends_while_recovery_is_away_is_noticed(probed: Probed) -> None:
    pid = await probed.alpha.pid()
    await probed.alpha.end(signal.SIGKILL)
    os.kill(pid, signal.SIGKILL)
    await probed.says("failed")


@pytest.mark.slow
@pytest.mark.parametrize("probed", ["standard"], indirect=True)
async def test_the_answer_ends_with_the_lease(probed: Probed) -> None:
    timing = PROFILES["standard"]
    await probed.alpha.end(signal.SIGKILL)
    stops_at = clock.monotonic() + timing.ttl - timing.margin - timing.stop_before
    while (asked_at := clock.monotonic()) and await probed.state() == "active":
        assert asked_at < stops_at
        await asyncio.sleep(0.01)
    await until(lambda: not probed.endpoints(), what="the process ends")


@pytest.mark.slow
async def test_the_port_follows_its_process_and_the_cluster_file(probed: Probed) -> None:
    silent, writer = await asyncio.open_connection("127.0.0.1", probed.port)
    assert await probed.state() == "active"
    assert await silent.read() == b""
    writer.close()

    (first,) = probed.endpoints()
    os.kill(first, signal.SIGKILL)
    await until(lambda: set(probed.endpoints()) - {first}, what="it is started again")
    await probed.says("active")

    (probed.port,) = free_ports(1)
    await probed.restart_with(f"group_port = {probed.port}")
    await probed.says("active")
    await probed.restart_with("")
    await until(lambda: not probed.endpoints(), what="nothing listens any more")
