"""The first minutes with compose.yaml: the start, the reader's folder, and the subscribers."""

import asyncio
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.containers import READER, ROOT, compose, container_of, docker, existing, remove
from tests.support.subscriber import all_hear_of_a_failover, node_example
from tests.support.waiting import until

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(900),
    pytest.mark.xdist_group("project"),  # there is one of that name
]

UP_WITHIN = 180.0


@pytest.fixture
def project(image: str) -> Iterator[None]:
    remove()
    yield
    remove()


def status(*options: str) -> subprocess.CompletedProcess[str]:
    command = ["docker", "exec", container_of("console"), "holdfast", "status", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)


async def healthy() -> dict[str, Any]:
    said: dict[str, Any] = {}

    def is_healthy() -> bool:
        done = status("--json")
        said.update(json.loads(done.stdout or "{}"))
        return done.returncode == 0

    await until(is_healthy, within=UP_WITHIN, what="the cluster is healthy")
    return said


@pytest.mark.usefixtures("project")
async def test_from_the_start_to_a_failover_that_every_subscriber_hears(tmp_path: Path) -> None:
    node = await asyncio.to_thread(node_example, tmp_path)
    compose("up", "--detach", "console")  # and the bus: the moment before the first leader lasts
    await until(lambda: "the cluster is starting" in status().stderr, within=UP_WITHIN)
    assert status().returncode == 2

    files = {one.name: one.stat() for one in READER.iterdir()}
    assert set(files) == {"reader.nk", "ca.pem", "client.pem", "client.key", "servers"}
    owner = (ROOT / "compose.yaml").stat().st_uid
    assert {(one.st_uid, one.st_mode & 0o777) for one in files.values()} == {(owner, 0o600)}

    compose("up", "--detach")
    (group,) = (await healthy())["groups"]
    await all_hear_of_a_failover(READER, node, lambda: compose("kill", group["owner"]))
    why = docker("exec", container_of("console"), "holdfast", "why", "ledger")
    assert "http://127.0.0.1:16686/trace/" in why
    logs = "".join(docker("logs", one) for one in existing())
    assert "connected to the bus" in logs
    assert [line for line in logs.splitlines() if "opentelemetry" in line or "otel-" in line] == []
