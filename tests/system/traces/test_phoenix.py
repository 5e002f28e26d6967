"""A trace in an OTLP receiver that others wrote, Arize Phoenix; `why` agrees with it."""

import asyncio
import contextlib
import json
import os
import shutil
import sys
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import GROUP, RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.nats import free_ports

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.skipif(not shutil.which("phoenix"), reason="`make trace-backends` installs it"),
]

READY_WITHIN = 300.0
FENCE_TAKES = 8
"""Seconds. The device is asked early, so only what outlasts the 4 s of detection is a step."""
SLOW_DEVICE = f'#!/bin/sh\nsleep {FENCE_TAKES}\nexec "{{}}" "$@"\n'


def ask(url: str) -> Any:
    """None while there is no answer."""
    try:
        with urllib.request.urlopen(url, timeout=30) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        error.close()
    except OSError:
        pass
    return None


@pytest.fixture
async def phoenix(tmp_path: Path) -> AsyncIterator[str]:
    """Its address. It is told to contact nothing."""
    http, grpc = free_ports(2)
    settings = {
        "PHOENIX_HOST": "127.0.0.1",
        "PHOENIX_PORT": str(http),
        "PHOENIX_GRPC_PORT": str(grpc),
        "PHOENIX_WORKING_DIR": str(tmp_path / "phoenix"),
        "PHOENIX_TELEMETRY_ENABLED": "false",
        "PHOENIX_ALLOW_EXTERNAL_RESOURCES": "false",
        "PHOENIX_DISABLE_AGENT_ASSISTANT": "true",
    }
    with (tmp_path / "phoenix.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            "phoenix", "serve", env=os.environ | settings, stdout=log, stderr=log
        )
    url = f"http://127.0.0.1:{http}"

    async def answers() -> bool:
        assert process.returncode is None, (tmp_path / "phoenix.log").read_text()
        return await asyncio.to_thread(ask, f"{url}/v1/projects") is not None

    try:
        await eventually(answers, "Phoenix answers", timeout=READY_WITHIN)
        yield url
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


def took(span: dict[str, Any]) -> float:
    began, ended = (datetime.fromisoformat(span[key]) for key in ("start_time", "end_time"))
    return (ended - began).total_seconds()


@pytest.mark.timeout(600)
async def test_a_failover_with_a_slow_fence_device(
    tmp_path: Path, phoenix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = tmp_path / "fence_slow"
    agent.write_text(SLOW_DEVICE.format(Path(sys.executable).with_name("fence_holdfast_host")))
    agent.chmod(0o755)
    monkeypatch.setenv("OTEL_METRICS_EXPORTER", "none")  # Phoenix takes only traces
    made = RunningCluster(
        tmp_path / "cluster",
        extra=f'\n[telemetry]\nendpoint = "{phoenix}"\ntrace_url = "{phoenix}/redirects/traces"\n',
        edit=lambda text: text.replace('"fence_holdfast_host"', f'"{agent}"'),
    )
    async with running(made) as cluster:
        lost = await cluster.owner()
        await cluster.lead_from("witness")
        await cluster.keep_streams_off(lost)
        began = await cluster.kill_host(lost)
        moved = await cluster.seen("move_completed", since=began, kind="failover")
        await cluster.recorded(await cluster.seen("group_verified", since=began))
        await cluster.recorded(moved)
        why = cluster.holdfast("why", moved.envelope.correlationid, "--json")
        explained = json.loads((await run(why, timeout=60))[1])
        trace = explained["traces"][f"move of {GROUP}"]
        (line,) = explained["timelines"]
        steps = {(one["name"], one["resource"]): one["took"] for one in line["steps"]}
        steps.pop(("other", ""), None)
        spans: dict[tuple[str, str], dict[str, Any]] = {}

        async def stored() -> bool:
            found = await asyncio.to_thread(ask, f"{phoenix}/v1/projects/default/spans?limit=1000")
            for span in found["data"] if found else ():
                if span["context"]["trace_id"] == trace:
                    spans[span["name"], span["attributes"].get("holdfast.resource", "")] = span
            return spans.keys() >= {*steps, ("promote", ""), (f"failover {GROUP}", "")}

        await eventually(stored, f"Phoenix has the spans {list(steps)}")
    root = spans.pop((f"failover {GROUP}", ""))
    assert (root["parent_id"], root["attributes"]["holdfast.from"]) == (None, lost)
    assert took(root) == pytest.approx(line["total"], abs=0.001)
    assert {span["parent_id"] for span in spans.values()} == {root["context"]["span_id"]}
    del spans["promote", ""]
    assert {key: took(span) for key, span in spans.items()} == pytest.approx(steps, abs=0.001)
    assert steps["fence", ""] >= 1, steps
    assert ("start", "web") in steps
    assert explained["trace_links"] == {f"move of {GROUP}": f"{phoenix}/redirects/traces/{trace}"}
