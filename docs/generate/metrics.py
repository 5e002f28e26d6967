"""Writes docs/metrics.md from the table of metrics."""

from docs.generate.field_table import row
from holdfast.telemetry.metrics import METRICS, prometheus

_HEAD = """# Metrics

Every service sends these by OTLP over HTTP, every ten seconds, if `[telemetry]` or OpenTelemetry's
[variables](traces.md#variables) name a [collector](configuration.md#telemetry). This page is
generated from `shared/holdfast/telemetry/metrics.py`.
"""
_TAIL = """
The third column is the name that Prometheus shows after OpenTelemetry's exporters. All have the
resource attributes `service.name`, `host.name` and `holdfast.cluster`.

The [examples](examples) include a [dashboard](examples/grafana.json) for Grafana and four
[alert rules](examples/alerts.yaml) for Prometheus. Both need the resource attributes as labels
(`resource_to_telemetry_conversion` of the collector's exporter). Set its `metric_expiration` to
`1m` as well, because the exporter repeats a lost host's last values for that long.
"""


def page() -> str:
    """The page as Markdown."""
    rows = [row("metric", "kind", "in Prometheus", "attributes", "sent by", "meaning")]
    rows.append("|---|---|---|---|---|---|")
    for one in METRICS:
        attributes = ", ".join(f"`{name}`" for name in one.attributes)
        kind = f"{one.kind}, {one.unit}"
        named = f"`{prometheus(one)}`"
        rows.append(row(f"`{one.name}`", kind, named, attributes, one.by, one.meaning))
    return "\n".join([_HEAD, *rows]) + "\n" + _TAIL
