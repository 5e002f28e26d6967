"""One incident is one trace across all processes, as a real OTLP/HTTP collector receives it."""

import asyncio
import os
import signal
import socket

import pytest
import pytest_asyncio

from holdfast.clock import wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.telemetry.metrics import METRICS, VOLUME
from holdfast.telemetry.spans import trace_id
from holdfast.telemetry.steps import RECOVERY
from tests.integration.shared_cluster.told import TELEMETRY
from tests.support.cluster import GROUP, HOSTS, RunningCluster
from tests.support.cluster_fixture import running
from tests.support.collector import Collector, Received
from tests.support.follower import Seen
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="package")

SLACK = 5_000_000
"""Nanoseconds by which the clocks of two processes, read one after another, may differ."""


async def trace_of(
    collector: Collector, moved: Seen, *steps: str, part: str = ""
) -> tuple[Received, dict[str, Received]]:
    """The root of a trace and its steps by name, once these are all there."""
    wanted = trace_id(moved.envelope.correlationid, GROUP, part)

    def spans() -> dict[str, Received]:
        found = [one for one in list(collector.spans) if number(one.span.trace_id) == wanted]
        # `run` comes after the root, if another test ends the workload soon after the move.
        return {one.span.name: one for one in found if one.span.name != "run"}

    await until(lambda: spans().keys() >= {*steps}, within=30, what=f"the spans {steps}")
    found = spans()
    (root,) = [one for one in found.values() if not one.span.parent_span_id]
    del found[root.span.name]
    for name, step in found.items():
        assert step.span.parent_span_id == root.span.span_id
        assert root.span.start_time_unix_nano - SLACK <= step.span.start_time_unix_nano, name
        assert step.span.end_time_unix_nano <= root.span.end_time_unix_nano + SLACK, name
    assert not [name for name in found if any(host in name for host in HOSTS)]
    return root, found


def number(raw: bytes) -> int:
    return int.from_bytes(raw, "big")


async def test_a_local_recovery_is_one_trace(
    cluster: RunningCluster, everything: Collector
) -> None:
    began = wall_time()
    os.kill(await cluster.workload(), signal.SIGKILL)
    recovered = await cluster.seen("recovery_succeeded", since=began)
    root, steps = await trace_of(everything, recovered, f"recover {GROUP}", "start", part=RECOVERY)
    assert root.span.name == f"recover {GROUP}"
    assert {step.resource["service.name"] for step in steps.values()} == {"holdfast-recovery"}
    await cluster.healthy()


@pytest_asyncio.fixture(scope="module", loop_scope="package")
async def failover(cluster: RunningCluster) -> tuple[str, Seen]:
    """A host that led everything, was lost and has returned; and the end of the move."""
    lost = await cluster.owner()
    await cluster.lead_from(lost)
    await cluster.keep_streams_off(lost)
    began = await cluster.kill_host(lost)
    moved = await cluster.seen("move_completed", since=began, kind="failover", timeout=60)
    await cluster.local.place(lost).start()
    await cluster.healthy()
    return lost, moved


async def test_a_failover_is_one_trace(
    cluster: RunningCluster, everything: Collector, failover: tuple[str, Seen]
) -> None:
    lost, moved = failover
    other = next(host for host in HOSTS if host != lost)
    names = ("detect", "decide", "fence", "promote", "start", "verify")
    root, steps = await trace_of(everything, moved, f"failover {GROUP}", *names)
    assert root.span.name == f"failover {GROUP}"
    told = {key: root.attributes[f"holdfast.{key}"] for key in ("group", "kind", "from", "to")}
    assert told == {"group": GROUP, "kind": "failover", "from": lost, "to": other}
    assert root.attributes["holdfast.rule"]
    assert root.attributes["holdfast.cause"] == "host_lost"
    took = root.span.end_time_unix_nano - root.span.start_time_unix_nano
    assert took == pytest.approx(moved.data["total"] * 1e9, rel=0.01)
    assert steps.keys() == {*names}
    in_order = sorted(steps, key=lambda name: steps[name].span.end_time_unix_nano)
    assert in_order == list(names)
    by_step = {name: step.resource["service.name"] for name, step in steps.items()}
    assert by_step["decide"] == by_step["fence"] == "holdfast-failover_decider"
    assert by_step["promote"] == "holdfast-storage_replication"
    assert by_step["start"] == by_step["verify"] == "holdfast-recovery"
    said = ""
    async with asyncio.timeout(60):  # the record may take its last events a little later
        while root.span.trace_id.hex() not in said:
            code, said = await run(
                cluster.holdfast("why", moved.envelope.correlationid), timeout=30
            )
            assert code == 0


@pytest.mark.usefixtures("failover")
async def test_every_metric_of_the_page_is_told(
    cluster: RunningCluster, everything: Collector
) -> None:
    """But those of replicated volumes and rehearsals: there is none here."""
    began = wall_time()
    os.kill(await cluster.workload(), signal.SIGKILL)
    await cluster.seen("recovery_succeeded", since=began)
    here = (one for one in METRICS if VOLUME not in one.attributes and "rehearsal" not in one.name)
    promised = {one.name: one.unit for one in here}

    def told() -> dict[str, str]:
        return {one.name: one.unit for one in list(everything.metrics)}

    await until(lambda: promised.items() <= told().items(), within=45, what=f"{promised}")
    assert {name for name in told() if name.startswith("holdfast.")} <= {m.name for m in METRICS}


@pytest.mark.chaos
async def test_a_collector_that_answers_nothing_stops_nothing(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    with socket.create_server(("127.0.0.1", 0), backlog=1) as black_hole:
        extra = TELEMETRY.format(f"http://127.0.0.1:{black_hole.getsockname()[1]}")
        made = RunningCluster(tmp_path_factory.mktemp("untraced"), extra=extra)
        async with running(made) as cluster, cluster.observed() as ledger:
            lost = await cluster.owner()
            other = next(host for host in HOSTS if host != lost)
            await cluster.lead_from(lost)
            await cluster.keep_streams_off(lost)
            began = await cluster.kill_host(lost)
            await cluster.seen("move_completed", since=began, node=other, timeout=60)
            assert await asyncio.to_thread(ledger.wait_acknowledged, 10, 10)
