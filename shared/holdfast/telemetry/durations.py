"""The histogram of moves, and an exporter that has its series start at 0 like the counters.

The SDK sends a histogram's series only after its first value, and a backend that computes rates
misses that value: the duration of each leader's first failover. The SDK also never forgets a
series, so the exporter leaves out those of removed groups.
"""

from dataclasses import replace
from typing import Any

from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics.export import (
    Histogram,
    HistogramDataPoint,
    Metric,
    MetricExportResult,
    MetricsData,
    ScopeMetrics,
    Sum,
)

from holdfast.telemetry.metrics import GROUP, OUTCOME

FAILOVERS = "holdfast.failover.duration"
FAILOVERS_MEANING = "from the last sign of life to the first answer"
FAILOVER_BUCKETS = (0.1, 0.25, 0.5, 1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 20, 30, 60, 120, 300)
"""Seconds. The SDK's own are made for milliseconds: every failover would be in the first one."""


class ExporterFromZero(OTLPMetricExporter):
    """Adds an empty duration for each series of completed moves that has no duration yet."""

    removed: frozenset[str] = frozenset()
    """The groups whose series are left out."""

    def export(self, metrics_data: MetricsData, *args: Any, **kwargs: Any) -> MetricExportResult:
        """Called by the SDK's thread."""
        resources = [
            replace(
                one, scope_metrics=[_completed(self._present(scope)) for scope in one.scope_metrics]
            )
            for one in metrics_data.resource_metrics
        ]
        return super().export(MetricsData(resources), *args, **kwargs)

    def _present(self, scope: ScopeMetrics) -> ScopeMetrics:
        metrics = []
        for metric in scope.metrics:
            data: Any = metric.data
            points = [
                point
                for point in data.data_points
                if (point.attributes or {}).get(GROUP) not in self.removed
            ]
            if points:
                metrics.append(replace(metric, data=replace(data, data_points=points)))
        return replace(scope, metrics=metrics)


def _completed(scope: ScopeMetrics) -> ScopeMetrics:
    metrics = {one.name: one for one in scope.metrics}
    moves = metrics["holdfast.moves"].data if "holdfast.moves" in metrics else None
    if not isinstance(moves, Sum):
        return scope
    measured = metrics[FAILOVERS].data if FAILOVERS in metrics else None
    points = list(measured.data_points) if isinstance(measured, Histogram) else []
    known = [dict(point.attributes or {}) for point in points]
    for counter in moves.data_points:
        attributes = dict(counter.attributes or {})
        if attributes.pop(OUTCOME) == "completed" and attributes not in known:
            empty = HistogramDataPoint(
                attributes=attributes,
                start_time_unix_nano=counter.start_time_unix_nano,
                time_unix_nano=counter.time_unix_nano,
                count=0,
                sum=0,
                bucket_counts=[0] * (len(FAILOVER_BUCKETS) + 1),
                explicit_bounds=FAILOVER_BUCKETS,
                min=None,
                max=None,
            )
            points.append(empty)
    if points:
        histogram = Histogram(points, moves.aggregation_temporality)
        metrics[FAILOVERS] = Metric(FAILOVERS, FAILOVERS_MEANING, "s", histogram)
    return replace(scope, metrics=list(metrics.values()))
