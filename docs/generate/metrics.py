"""Writes docs/metrics.md from the table of metrics."""

from docs.generate.field_table import row
from holdfast.telemetry.metrics import METRICS, prometheus

_HEAD = """# Metrics

Every service sends these by OTLP over HTTP, every ten seconds, if `[telemetry]` or OpenTelemetry's
[variables](traces.md#variables) name a [collector](configuration.md#telemetry). This page is
generated from `shared/holdfast/telemetry/metrics.py`.
"""
_TAIL = """
The third column is the name that Prometheus shows after OpenTelemetry's exporters.

- The series of a removed group, volume or place are no longer sent. Prometheus shows their last
  values for up to five minutes.
- All metrics have the resource attributes `service.name`, `host.name` and `holdfast.cluster`. One
  that is not about a node has its sender in the attribute `holdfast.node`.
- Counters and the histogram are sent with 0 for every group, node and cause as soon as a service
  starts, so `increase()` sees the first failover. Every decider does so: sum over the places.

## Alerts and dashboard
The [examples](examples/README.md) include [alert rules](examples/alerts.yaml) for Prometheus and a
[dashboard](examples/grafana.json) for Grafana.

| alert | fires when |
|---|---|
| `HoldfastGroupDown` | a group is active nowhere, also if it was stopped on purpose |
| `HoldfastNobodyLeads` | deciders report, but none leads |
| `HoldfastHostDown`, `HoldfastWitnessDown` | the leader does not hear a host or a witness |
| `HoldfastVolumeNotRedundant` | only one copy of a volume has every write |
| `HoldfastRehearsalFailed` | the last [rehearsal](rehearse.md) of a standby failed |
| `HoldfastRehearsalOverdue` | a scheduled rehearsal has given no result for long |
| `HoldfastClusterSilent` | no decider reports: all places are down, or the collector is |

Both need the resource attributes as labels: enable `resource_to_telemetry_conversion` of the
collector's Prometheus exporter. Set its `metric_expiration` to `30s` as well, because the exporter
repeats a lost host's last values for that long, which delays the alerts.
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
