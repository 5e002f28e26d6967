"""Sending spans and metrics by OTLP over HTTP, from threads of their own, never in anyone's way.

A queue is bounded and drops what does not fit; the exporter has a short deadline; shutting down
has one, too. So a dead collector costs traces and nothing else. OpenTelemetry's variables go before
every figure here.
"""

import contextlib
import logging
import os
import threading
import time
from collections.abc import Callable, Iterable
from contextvars import ContextVar

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.metrics import CallbackOptions, Observation
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExplicitBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.id_generator import IdGenerator, RandomIdGenerator
from opentelemetry.sdk.trace.sampling import Decision
from opentelemetry.trace import (
    INVALID_SPAN,
    Link,
    NonRecordingSpan,
    SpanContext,
    Status,
    StatusCode,
    TraceFlags,
    set_span_in_context,
)

from holdfast.config import ClusterFile
from holdfast.config.model import VolumeResource
from holdfast.events import Draft, Envelope
from holdfast.events.ownership import MoveCompleted
from holdfast.ids import moment
from holdfast.local.tls import relax_urllib3
from holdfast.telemetry.collectors import Collectors
from holdfast.telemetry.durations import (
    FAILOVER_BUCKETS,
    FAILOVERS,
    FAILOVERS_MEANING,
    ExporterFromZero,
)
from holdfast.telemetry.metrics import GROUP, KIND, METRICS, NODE, counted, expected
from holdfast.telemetry.spans import Span, Spans, root_span

EXPORT_TIMEOUT = 2
SPANS_TIMEOUT = 10
"""Seconds. The next export repeats the metrics, but spans that a busy backend misses are lost."""
QUEUE_SPANS = 4096
SPANS_EVERY_MS = 500
METRICS_EVERY_MS = 10_000
SHUTDOWN_WITHIN = 1.0
MAX_LATE_NS = 10 * 10**9
"""An event that seems older when it is recorded was made before the clock was set."""
_LOG_LEVELS = logging.getLevelNamesMapping()
_ABOUT_A_NODE = frozenset(one.name for one in METRICS if NODE in one.attributes)

_next_trace: ContextVar[int | None] = ContextVar("next_trace", default=None)
_next_span: ContextVar[int | None] = ContextVar("next_span", default=None)


class Telemetry:
    """Spans and metrics of one service."""

    def __init__(self, to: Collectors, *, cluster: str, place: str, service: str) -> None:
        self._place, self._service = place, service
        if level := _LOG_LEVELS.get(os.environ.get("OTEL_LOG_LEVEL", "").strip().upper()):
            logging.getLogger("opentelemetry").setLevel(level)
        relax_urllib3()
        sender = {
            "service.name": os.environ.get("OTEL_SERVICE_NAME") or f"holdfast-{service}",
            "service.instance.id": f"{service}@{place}",
            "host.name": place,
            "holdfast.cluster": cluster,
        }
        self._traces = _tracer_provider(to.traces, Resource.create(sender | {NODE: place}))
        # Collectors copy a resource's attributes over those of a data point, so NODE is none here.
        self._exporter = None
        if to.metrics:
            timeout = _timeout("METRICS", EXPORT_TIMEOUT)
            self._exporter = ExporterFromZero(endpoint=to.metrics, timeout=timeout)
        self._metrics = _meter_provider(self._exporter, Resource.create(sender))
        self._groups: frozenset[str] = frozenset()
        """Every group that a configuration has had since this service started."""
        self._tracer = self._traces.get_tracer("holdfast")
        self._meter = self._metrics.get_meter("holdfast")
        self._failovers = self._meter.create_histogram(
            FAILOVERS, unit="s", description=FAILOVERS_MEANING
        )
        self._spans = Spans({})
        self._counters = {
            one.name: self._meter.create_counter(one.name, one.unit, one.meaning)
            for one in METRICS
            if one.kind == "counter"
        }

    def configure(self, cluster: ClusterFile) -> None:
        """Take over a configuration: the counters of its groups and nodes start at 0."""
        self._groups = self._groups.union(cluster.groups)
        if self._exporter is not None:
            self._exporter.removed = self._groups.difference(cluster.groups)
        self._spans.volumes = {
            resource.volume: name
            for name, group in cluster.groups.items()
            for resource in group.resources.values()
            if isinstance(resource, VolumeResource)
        }
        for name, attributes in expected(cluster, self._service, self._place):
            self._counters[name].add(0, self._with_node(name, attributes))

    def send_now(self) -> None:
        """Send the metrics without waiting for the interval. Returns at once."""
        threading.Thread(target=self._flush, daemon=True).start()

    def _flush(self) -> None:
        with contextlib.suppress(Exception):  # the SDK's bare Exception: a deadline or a shutdown
            self._metrics.force_flush()

    def gauge(self, name: str, unit: str, read: Callable[[], float]) -> None:
        """Report `read()` as a gauge. It is called from another thread and must only read."""

        self.gauges(name, unit, lambda: [(read(), {})])

    def gauges(
        self, name: str, unit: str, read: Callable[[], Iterable[tuple[float, dict[str, str]]]]
    ) -> None:
        """The same of several things, each with the attributes that tell it from the others."""

        def observe(options: CallbackOptions) -> Iterable[Observation]:
            return [Observation(value, self._with_node(name, about)) for value, about in read()]

        assert any(one.name == name and one.unit == unit for one in METRICS), name
        self._meter.create_observable_gauge(name, callbacks=[observe], unit=unit)

    def record(self, _envelope: Envelope, draft: Draft) -> None:
        """Take in one emitted event. Takes microseconds; never blocks."""
        made = _made(draft)
        for span in self._spans.see(draft, made / 1e9):
            self._send(span, made)
        for name, attributes in counted(draft.data):
            self._counters[name].add(1, self._with_node(name, attributes))
        if isinstance(draft.data, MoveCompleted):
            about = {GROUP: draft.data.group, KIND: str(draft.data.kind)}
            self._failovers.record(draft.data.outage, self._with_node(FAILOVERS, about))

    def shutdown(self) -> None:
        """Send what is queued; give up after SHUTDOWN_WITHIN seconds. Blocks that long at most."""
        threads = [
            threading.Thread(target=provider.shutdown, daemon=True)
            for provider in (self._traces, self._metrics)
        ]
        for thread in threads:
            thread.start()
        deadline = time.monotonic() + SHUTDOWN_WITHIN
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))

    def _with_node(self, metric: str, attributes: dict[str, str]) -> dict[str, str]:
        """A metric that is not about a node names its sender."""
        return attributes if metric in _ABOUT_A_NODE else attributes | {NODE: self._place}

    def _send(self, one: Span, made: int) -> None:
        """`made`: when the event that completed it happened, in wall nanoseconds."""
        end = made - int(one.ended * 1e9)
        # Without a parent the context is an empty one: a span that merely is current is not ours.
        context = set_span_in_context(INVALID_SPAN)
        if one.parent is not None:
            flags = TraceFlags(TraceFlags.SAMPLED if self._sampled(one) else TraceFlags.DEFAULT)
            parent = SpanContext(one.trace, one.parent, is_remote=True, trace_flags=flags)
            context = set_span_in_context(NonRecordingSpan(parent))
        _next_trace.set(one.trace)
        _next_span.set(one.own or RandomIdGenerator().generate_span_id())
        span = self._tracer.start_span(
            one.name,
            context=context,
            attributes=one.attributes,
            links=[Link(SpanContext(one.link, root_span(one.link), True))] if one.link else None,
            start_time=end - int(one.took * 1e9),
        )
        for note in one.notes:
            span.add_event(note.name, {"holdfast.text": note.text}, timestamp=int(note.at * 1e9))
        if one.error:
            span.set_status(Status(StatusCode.ERROR, one.error))
        span.end(end)

    def _sampled(self, one: Span) -> bool:
        """What the sampler says of the root, wherever that is made: it goes by the trace's id."""
        verdict = self._traces.sampler.should_sample(None, one.trace, one.name)
        return verdict.decision is Decision.RECORD_AND_SAMPLE


def _tracer_provider(endpoint: str | None, resource: Resource) -> TracerProvider:
    provider = TracerProvider(resource=resource, id_generator=_EventIds(), shutdown_on_exit=False)
    if endpoint:
        provider.add_span_processor(
            BatchSpanProcessor(
                OTLPSpanExporter(endpoint=endpoint, timeout=_timeout("TRACES", SPANS_TIMEOUT)),
                max_queue_size=_unless_set(QUEUE_SPANS, "OTEL_BSP_MAX_QUEUE_SIZE"),
                schedule_delay_millis=_unless_set(SPANS_EVERY_MS, "OTEL_BSP_SCHEDULE_DELAY"),
                export_timeout_millis=_unless_set(SPANS_TIMEOUT * 1000, "OTEL_BSP_EXPORT_TIMEOUT"),
            )
        )
    return provider


def _meter_provider(exporter: ExporterFromZero | None, resource: Resource) -> MeterProvider:
    readers = []
    if exporter is not None:
        readers.append(
            PeriodicExportingMetricReader(
                exporter,
                export_interval_millis=_unless_set(METRICS_EVERY_MS, "OTEL_METRIC_EXPORT_INTERVAL"),
                export_timeout_millis=_unless_set(
                    EXPORT_TIMEOUT * 1000, "OTEL_METRIC_EXPORT_TIMEOUT"
                ),
            )
        )
    buckets = View(
        instrument_name=FAILOVERS,
        aggregation=ExplicitBucketHistogramAggregation(FAILOVER_BUCKETS),
    )
    return MeterProvider(readers, resource=resource, shutdown_on_exit=False, views=[buckets])


def _unless_set(value: int, *variables: str) -> int | None:
    """None, which has the SDK read the variable, if one of them is set."""
    return None if any(os.environ.get(name) for name in variables) else value


def _timeout(signal: str, seconds: int) -> int | None:
    general = "OTEL_EXPORTER_OTLP_TIMEOUT"
    return _unless_set(seconds, general, f"OTEL_EXPORTER_OTLP_{signal}_TIMEOUT")


def _made(draft: Draft) -> int:
    """Its id says so: a busy disk may have delayed the recording, and steps would overlap."""
    now, made = time.time_ns(), moment(draft.id)
    then = int(made.timestamp() * 1000) * 10**6 if made else now
    return then if 0 <= now - then < MAX_LATE_NS else now


class _EventIds(IdGenerator):
    """Hands the tracer the ids that the event already has."""

    def generate_trace_id(self) -> int:
        trace = _next_trace.get()
        assert trace is not None
        return trace

    def generate_span_id(self) -> int:
        span = _next_span.get()
        assert span is not None
        return span
