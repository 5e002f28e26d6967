"""Spans as a real OTLP collector receives them, and a collector that is dead."""

import asyncio
import logging
import os
import signal
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from holdfast import ids
from holdfast.bus.streams import ensure_streams
from holdfast.events import ChainHead, Draft, EventData, hands, seal
from holdfast.events.ownership import DecisionMade, MoveCompleted, MoveFailed, MoveKind
from holdfast.telemetry import otlp
from holdfast.telemetry.collectors import collectors
from holdfast.telemetry.otlp import EXPORT_TIMEOUT, METRICS_EVERY_MS, SHUTDOWN_WITHIN, Telemetry
from tests.support.buses import MakeBus
from tests.support.cluster_file import write_cluster_file, write_seed
from tests.support.collector import Collector, Received, strings
from tests.support.decider_world import cluster
from tests.support.events import draft
from tests.support.nats import NatsServer
from tests.support.waiting import until

INCIDENT = ids.uuid7()
WHERE = {"group": "ledger", "node": "beta", "epoch": 2}


@pytest.fixture
def collector(collector: Collector, monkeypatch: pytest.MonkeyPatch) -> Collector:
    """A shutdown waits until this one has everything, also on a machine that stalls."""
    monkeypatch.setattr(otlp, "SHUTDOWN_WITHIN", 60.0)
    monkeypatch.setattr(otlp, "EXPORT_TIMEOUT", 60)
    monkeypatch.setattr(otlp, "SPANS_TIMEOUT", 60)
    return collector


def telemetry(endpoint: str, service: str) -> Telemetry:
    return Telemetry(collectors(endpoint, {}), cluster="test", place="alpha", service=service)


def record(to: Telemetry, *told: EventData) -> None:
    for data in told:
        event = Draft(id=ids.uuid7(), data=data, entity="group/ledger", incident=INCIDENT)
        envelope, _ = seal(event, ChainHead(), source="/test/alpha/x", time="t")
        to.record(envelope, event)


def decided() -> DecisionMade:
    return DecisionMade(
        group="ledger",
        kind=MoveKind.FAILOVER,
        rule="owner_proven_dead",
        intent=ids.uuid7(),
        source="alpha",
        target="beta",
        epoch=2,
        evidence=[],
        alternatives=[],
    )


def moved() -> MoveCompleted:
    phases = {"suspect": 1.5, "decide": 0.1, "fence": 0.4, "start": 0.5}
    return MoveCompleted(
        kind=MoveKind.FAILOVER, intent=ids.uuid7(), total=2.5, phases=phases, **WHERE
    )


ORDER = hands.OrderAccepted(action="start", intent=ids.uuid7(), **WHERE)
STARTED = hands.ResourceStarted(resource="http", instance="1:2", took=0.25, **WHERE)


def times(received: Received) -> tuple[int, int]:
    return received.span.start_time_unix_nano, received.span.end_time_unix_nano


def test_a_failover_is_one_trace_across_services(collector: Collector) -> None:
    services = {name: telemetry(collector.url, name) for name in ("failover_decider", "recovery")}
    record(services["failover_decider"], decided())
    record(services["recovery"], ORDER, STARTED)
    record(services["failover_decider"], moved())
    for service in services.values():
        service.shutdown()
    spans = collector.wait_for("failover ledger", "detect", "decide", "fence", "start")
    root = spans.pop("failover ledger")
    assert root.span.parent_span_id == b""
    assert root.attributes["holdfast.rule"] == "owner_proven_dead"
    assert [event.name for event in root.span.events] == ["decision_made", "move_completed"]
    began, ended = times(root)
    assert ended - began == pytest.approx(2.5e9, abs=2e3)
    for step in spans.values():
        assert step.span.trace_id == root.span.trace_id
        assert step.span.parent_span_id == root.span.span_id
        assert began - 2000 <= times(step)[0] <= times(step)[1] <= ended + 2000
    services_of = {name: step.resource["service.name"] for name, step in spans.items()}
    assert services_of["fence"] == "holdfast-failover_decider"
    assert services_of["start"] == "holdfast-recovery"


def test_a_sampler_by_ratio_keeps_whole_traces(
    collector: Collector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
    monkeypatch.setenv("OTEL_TRACES_SAMPLER_ARG", "0.5")
    decider, recovery = (telemetry(collector.url, name) for name in ("decider", "recovery"))
    for _ in range(60):
        incident = ids.uuid7()
        for to, data in ((decider, decided()), (decider, moved()), (recovery, ORDER)):
            event = Draft(id=ids.uuid7(), data=data, entity="group/ledger", incident=incident)
            envelope, _ = seal(event, ChainHead(), source="/test/alpha/x", time="t")
            to.record(envelope, event)
        event = Draft(id=ids.uuid7(), data=STARTED, entity="group/ledger", incident=incident)
        recovery.record(envelope, event)
    for service in (decider, recovery):
        service.shutdown()
    traces: dict[bytes, set[str]] = {}
    for received in collector.spans:
        traces.setdefault(received.span.trace_id, set()).add(received.span.name)
    assert 10 < len(traces) < 50
    assert set(map(frozenset, traces.values())) == {
        frozenset({"failover ledger", "detect", "decide", "fence", "start"})
    }


def test_metrics_arrive(collector: Collector) -> None:
    service = telemetry(collector.url, "failover_decider")
    service.gauge("holdfast.spool.depth", "{event}", lambda: 7)
    record(service, moved())
    service.shutdown()
    metrics = {metric.name: metric for metric in collector.metrics}
    (durations,) = metrics["holdfast.failover.duration"].histogram.data_points
    assert durations.sum == 2.5
    assert sum(0 < bound < 10 for bound in durations.explicit_bounds) >= 8
    assert metrics["holdfast.spool.depth"].gauge.data_points[0].as_int == 7
    assert metrics["holdfast.moves"].sum.data_points[0].as_int == 1


def test_counters_and_durations_start_at_zero_and_no_attribute_hides_another(
    collector: Collector,
) -> None:
    service = telemetry(collector.url, "failover_decider")
    service.configure(cluster())
    service.gauges("holdfast.node.up", "{node}", lambda: [(0, {"holdfast.node": "beta"})])
    service.send_now()
    collector.wait_for_metrics("holdfast.moves", 1, within=60)
    record(service, msgspec.structs.replace(moved(), group="g0"))
    service.shutdown()
    about = {"holdfast.group": "g0", "holdfast.kind": "failover", "holdfast.node": "alpha"}
    moves = [point for one in collector.metrics for point in one.sum.data_points]
    completed = about | {"holdfast.outcome": "completed"}
    counted = [one.as_int for one in moves if strings(one.attributes) == completed]
    assert (counted[0], counted[-1]) == (0, 1)
    durations = [point for one in collector.metrics for point in one.histogram.data_points]
    first, *_, last = [one for one in durations if strings(one.attributes) == about]
    assert (first.count, last.count) == (0, 1)
    assert first.explicit_bounds == last.explicit_bounds
    assert list(first.bucket_counts) == [0] * len(last.bucket_counts)
    (up, *_) = [point for one in collector.metrics for point in one.gauge.data_points]
    assert strings(up.attributes) == {"holdfast.node": "beta"}
    named = {key for one in (*moves, *durations, up) for key in strings(one.attributes)}
    assert "host.name" in collector.resource_attributes
    assert not named & collector.resource_attributes


def test_no_series_of_a_removed_group_is_sent(collector: Collector) -> None:
    def sent() -> set[tuple[str, str | None]]:
        collector.metrics.clear()
        service._metrics.force_flush()
        return {
            (metric.name, strings(point.attributes).get("holdfast.group"))
            for metric in collector.metrics
            for point in getattr(metric, metric.WhichOneof("data")).data_points
        }

    service, groups = telemetry(collector.url, "failover_decider"), ["g0", "g1"]
    service.configure(cluster(groups=2))
    service.gauges(
        "holdfast.group.active", "{group}", lambda: [(1, {"holdfast.group": g}) for g in groups]
    )
    record(service, msgspec.structs.replace(moved(), group="g1"))
    before = sent()
    assert len({name for name, group in before if group == "g1"}) == 3
    groups.remove("g1")
    service.configure(cluster(groups=1))
    assert sent() == {(name, group) for name, group in before if group != "g1"}
    groups.append("g1")
    service.configure(cluster(groups=2))
    assert sent() == before
    service.shutdown()


@pytest.mark.parametrize(("value", "logged"), [("fatal", False), ("nonsense", True)])
def test_the_exporter_logs_as_much_as_its_variable_says(
    collector: Collector, monkeypatch: pytest.MonkeyPatch, value: str, logged: bool
) -> None:
    monkeypatch.setenv("OTEL_LOG_LEVEL", value)
    try:
        telemetry(collector.url, "recovery").shutdown()
        assert logging.getLogger("opentelemetry.exporter").isEnabledFor(logging.ERROR) == logged
    finally:
        logging.getLogger("opentelemetry").setLevel(logging.NOTSET)


def test_what_the_variables_say_goes_before_what_is_usual(
    collector: Collector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTEL_SERVICE_NAME", "ha")
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=shop")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "authorization=Bearer%20abc")
    monkeypatch.setenv("OTEL_METRIC_EXPORT_INTERVAL", "50")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "7")
    service = telemetry(collector.url, "failover_decider")
    service.gauge("holdfast.spool.depth", "{event}", lambda: 7)
    try:
        record(service, decided(), moved())
        root = collector.wait_for("failover ledger")["failover ledger"]
        assert root.resource["service.name"] == "ha"
        assert root.resource["deployment.environment.name"] == "shop"
        assert root.resource["holdfast.cluster"] == "test"
        assert collector.headers["/v1/traces"]["authorization"] == "Bearer abc"
        collector.wait_for_metrics("holdfast.spool.depth", 2, within=METRICS_EVERY_MS / 2000)
        assert "authorization" not in collector.headers["/v1/metrics"]
    finally:
        service.shutdown()


def test_a_move_that_failed_is_an_error_and_says_why(collector: Collector) -> None:
    service = telemetry(collector.url, "failover_decider")
    failed = MoveFailed(
        kind=MoveKind.FAILOVER, intent=ids.uuid7(), step="start", reason="disk full", **WHERE
    )
    record(service, decided(), failed, moved())
    service.shutdown()
    status = collector.wait_for("failover ledger")["failover ledger"].span.status
    assert (status.code, status.message) == (2, "start on beta: disk full")


@pytest.fixture
def black_hole() -> Iterator[str]:
    """Accepts connections in the kernel and never answers."""
    with socket.create_server(("127.0.0.1", 0), backlog=16) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def test_a_dead_collector_slows_nothing(black_hole: str) -> None:
    service = telemetry(black_hole, "recovery")
    event = draft(1)
    envelope, _ = seal(event, ChainHead(), source="/test/alpha/x", time="t")
    slowest = 0.0
    for _ in range(10_000):
        before = time.perf_counter()
        service.record(envelope, event)
        slowest = max(slowest, time.perf_counter() - before)
    # Shared with other work a step may take long, yet never as long as waiting for one export.
    assert slowest < EXPORT_TIMEOUT
    before = time.perf_counter()
    service.shutdown()
    assert time.perf_counter() - before < SHUTDOWN_WITHIN + EXPORT_TIMEOUT


@pytest.mark.slow
async def test_a_service_measures_itself(
    nats_server: NatsServer, make_bus: MakeBus, collector: Collector, tmp_path: Path
) -> None:
    await ensure_streams(await make_bus([nats_server]), 1)
    extra = f'[telemetry]\nendpoint = "{collector.url}"\n'
    config = write_cluster_file(tmp_path, [nats_server], extra=extra)
    write_seed(tmp_path / "secrets", "echo")
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "tests.support.echo_service", "--place", "alpha"),
        *("--config", str(config), "--state", str(tmp_path / "state")),
        *("--secrets", str(tmp_path / "secrets")),
        env=os.environ,
    )
    try:
        alive = tmp_path / "state" / "echo" / "alive"
        await until(alive.exists, what="the service runs")
        process.send_signal(signal.SIGTERM)
        assert await asyncio.wait_for(process.wait(), 60) == 0
        assert "holdfast.spool.depth" in {metric.name for metric in collector.metrics}
        assert collector.spans == [], "what is no move has no trace"
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
