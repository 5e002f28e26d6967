"""A replicated volume with real data paths, one of whose disks takes 200 ms for a write."""

import asyncio
import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.bus.store import ensure_streams
from holdfast.clock import monotonic
from holdfast.config.model import Thresholds
from tests.support.loop_device import loop_device
from tests.support.mounting import need_mounts
from tests.support.volume_agents import SIZE, WITHIN, hosts
from tests.support.waiting import until, wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]


@contextlib.contextmanager
def slow_disk(folder: Path) -> Iterator[Path]:
    file, ready = folder / "slow", folder / "ready"
    file.touch()
    server = ["nbdkit", "-s", "--filter=delay", "memory", str(SIZE), "delay-write=200ms"]
    with subprocess.Popen(["nbdfuse", "-P", ready, file, "--command", *server]) as fuse:
        try:
            wait_for(ready.exists, f"{ready} appears", WITHIN)
            with loop_device(file) as device:
                yield device
        finally:
            subprocess.run(["umount", "--lazy", file], check=False, timeout=WITHIN)
            fuse.terminate()


@pytest.mark.parametrize("slow", ["alpha", "beta"], ids=["the primary's", "the replica's"])
async def test_a_slow_copy_is_named(slow, nats_cluster, make_bus, tmp_path):
    need_mounts("nbdkit", "nbdfuse")
    bus = await make_bus(nats_cluster)
    await ensure_streams(bus, len(bus.servers))
    with slow_disk(tmp_path) as device:
        (tmp_path / f"{slow}.raw").symlink_to(device)
        async with hosts(bus, tmp_path, "alpha", "beta") as made:
            primary = made["alpha"]
            primary.agent.thresholds = lambda: Thresholds(interval=0.2)

            def named() -> list[tuple[str, str]]:
                signals = primary.agent.reports.failing
                return [(one.probe, one.node) for one in signals if "slow" in one.probe]

            deadline = monotonic() + WITHIN
            while not named():
                assert monotonic() < deadline, primary.agent.supervisor.state
                await asyncio.to_thread(primary.write, 0, b"data")
            assert named() == [(f"slow-copy-{slow}", slow)]
            await until(lambda: not named(), within=WITHIN, what="the signal ends")
