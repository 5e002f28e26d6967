"""A failover as Jaeger shows it: names, parents and durations, and a picture for the documents."""

import os
import re
from itertools import groupby, pairwise
from pathlib import Path

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import GROUP, RunningCluster
from tests.support.cluster_fixture import running
from tests.support.collector import Collector
from tests.support.waiting import until
from tests.system.traces.jaeger import Jaeger, end

STEPS = ("detect", "decide", "fence", "promote", "start", "verify")
SLACK = 5_000
"""Microseconds by which the clocks of two processes, read one after another, may differ."""


@pytest.mark.chaos
@pytest.mark.timeout(240)
async def test_a_failover_in_jaeger(tmp_path: Path, collector: Collector) -> None:
    """PICTURE: the file for the picture."""
    extra = f'\n[telemetry]\nendpoint = "{collector.url}"\n'
    made = RunningCluster(tmp_path / "cluster", profile="standard", extra=extra)
    async with Jaeger(tmp_path) as jaeger, running(made) as cluster:
        lost = await cluster.owner()
        await cluster.lead_from("witness")
        await cluster.keep_streams_off(lost)
        began = await cluster.kill_host(lost)
        moved = await cluster.seen("move_completed", since=began, kind="failover", timeout=60)
        code, said = await run(cluster.holdfast("why", GROUP), timeout=60)
        assert code == 0
        (trace,) = re.findall(f"trace ([0-9a-f]{{32}}): move of {GROUP}", said)

        def whole() -> bool:
            mine = [one for one in collector.spans if one.span.trace_id.hex() == trace]
            return {*STEPS, f"failover {GROUP}"} <= {one.span.name for one in mine}

        await until(whole, within=30, what="every step is told")
        jaeger.take(collector.spans)
        await until(lambda: bool(jaeger.spans(trace)), within=30, what="Jaeger has stored it")
        spans = jaeger.spans(trace)
        if picture := os.environ.get("PICTURE"):
            jaeger.picture(trace, Path(picture))
    (root,) = [span for span in spans if span["operationName"] == f"failover {GROUP}"]
    steps = [span for span in spans if span is not root]
    assert root["references"] == []
    assert root["duration"] == pytest.approx(moved.data["total"] * 1e6, abs=SLACK)
    assert [name for name, _ in groupby(step["operationName"] for step in steps)] == [*STEPS]
    for step in steps:
        (parent,) = step["references"]
        assert (parent["refType"], parent["spanID"]) == ("CHILD_OF", root["spanID"]), step
        assert root["startTime"] - SLACK <= step["startTime"], step
        assert end(step) <= end(root) + SLACK, step
    # The volume is promoted within the start of the resource that it is.
    for one, next_ in pairwise(step for step in steps if step["operationName"] != "promote"):
        assert next_["startTime"] >= end(one) - SLACK, (one, next_)
