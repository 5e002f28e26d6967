"""Prometheus with the shipped rules, and a bridge that offers OTLP metrics for scraping.

The bridge does what the documented settings make the OpenTelemetry collector's Prometheus exporter
do: names with suffixes, resource attributes copied over a data point's, and series that expire.
"""

import asyncio
import contextlib
import json
import shutil
import threading
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import AsyncIterator, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import accumulate
from pathlib import Path
from time import monotonic

import pytest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
)
from opentelemetry.proto.metrics.v1.metrics_pb2 import Metric

from tests.support.cluster import eventually
from tests.support.collector import Collector, strings
from tests.support.nats import free_ports

EXAMPLES = Path(__file__).parents[3] / "docs" / "examples"
EXPIRATION = 6.0
WITHIN = 60.0
UNITS = {"s": "_seconds", "By": "_bytes", "1": "_ratio"}
Labels = dict[str, str]

needs_prometheus = pytest.mark.skipif(
    not (shutil.which("prometheus") and shutil.which("promtool")),
    reason="apt-get install prometheus",
)


class Bridge(Collector):
    """Takes OTLP at `url`, and is scraped at `target`."""

    def __init__(self) -> None:
        self._series: dict[str, tuple[float, float]] = {}
        """Value and time of arrival, by name and labels."""
        super().__init__()
        bridge = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.end_headers()
                with contextlib.suppress(ConnectionError):  # the scrape has timed out
                    self.wfile.write(bridge.exposition().encode())

            def log_message(self, format: str, *args: object) -> None:
                pass

        self._scraped = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.target = f"127.0.0.1:{self._scraped.server_address[1]}"
        threading.Thread(target=self._scraped.serve_forever, args=(0.02,)).start()

    def take(self, path: str, body: bytes) -> bytes:
        """Keep the last value of each series."""
        if path != "/v1/metrics":
            return b""
        for part in ExportMetricsServiceRequest.FromString(body).resource_metrics:
            resource = strings(part.resource.attributes)
            metrics = (one for scope in part.scope_metrics for one in scope.metrics)
            for name, labels, value in (sample for one in metrics for sample in _samples(one)):
                pairs = sorted((labels | resource).items())
                text = ",".join(f"{key.replace('.', '_')}={json.dumps(v)}" for key, v in pairs)
                self._series[f"{name}{{{text}}}"] = (value, monotonic())
        return b""

    def exposition(self) -> str:
        """The series that have not expired, in Prometheus's text format."""
        now, series = monotonic(), self._series.copy().items()
        return "".join(f"{key} {value}\n" for key, (value, at) in series if now - at < EXPIRATION)

    def close(self) -> None:
        """Stop listening."""
        self._scraped.shutdown()
        self._scraped.server_close()
        super().close()


def _samples(metric: Metric) -> Iterator[tuple[str, Labels, float]]:
    name = metric.name.replace(".", "_") + UNITS.get(metric.unit, "")
    for suffix, points in (("", metric.gauge.data_points), ("_total", metric.sum.data_points)):
        for point in points:
            yield name + suffix, strings(point.attributes), point.as_int or point.as_double
    for spread in metric.histogram.data_points:
        bounds = [*map(str, spread.explicit_bounds), "+Inf"]
        for bound, count in zip(bounds, accumulate(spread.bucket_counts), strict=True):
            yield f"{name}_bucket", strings(spread.attributes) | {"le": bound}, count


class Prometheus:
    """The HTTP API of a running server."""

    def __init__(self, address: str) -> None:
        self._address = address

    async def query(self, expression: str) -> list[tuple[Labels, float]]:
        """The result of an instant query. Raises OSError."""
        query = urllib.parse.urlencode({"query": expression})

        def ask() -> bytes:
            url = f"http://{self._address}/api/v1/query?{query}"
            with urllib.request.urlopen(url, timeout=WITHIN) as answer:
                return bytes(answer.read())

        found = json.loads(await asyncio.to_thread(ask))["data"]["result"]
        return [(one["metric"], float(one["value"][1])) for one in found]

    async def shows(self, expression: str, wanted: dict[str, float]) -> None:
        """Until a query gives these values, each by its label values in the order of the names."""
        found: dict[str, float] = {}

        async def equal() -> bool:
            found.clear()
            for labels, value in await self.query(expression):
                found[" ".join(labels[name] for name in sorted(labels))] = value
            return found == wanted

        try:
            await eventually(equal, f"{expression} is {wanted}")
        except AssertionError as error:
            error.add_note(f"it is {found}")
            raise

    async def alerts(self, *wanted: str) -> None:
        """Until exactly these are pending or firing, each as its name and what it is about."""
        about = "alertname, holdfast_group, holdfast_node, holdfast_volume"
        await self.shows(f"max by ({about}) (ALERTS)", dict.fromkeys(wanted, 1.0))


@contextlib.asynccontextmanager
async def prometheus(folder: Path, bridge: Bridge) -> AsyncIterator[Prometheus]:
    """Runs while the context lasts."""
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(EXAMPLES / "alerts.yaml")],
        "scrape_configs": [{"job_name": "all", "static_configs": [{"targets": [bridge.target]}]}],
    }
    (folder / "prometheus.yaml").write_text(json.dumps(config))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with (folder / "prometheus.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            "prometheus",
            f"--config.file={folder}/prometheus.yaml",
            f"--storage.tsdb.path={folder}/series",
            f"--web.listen-address={address}",
            stdout=log,
            stderr=log,
        )
    server = Prometheus(address)

    async def answers() -> bool:
        try:
            await server.query("up")
        except urllib.error.HTTPError as error:  # it is not ready
            error.close()
            return False
        except OSError:
            return False
        return True

    try:
        await eventually(answers, f"Prometheus answers; see {folder}/prometheus.log")
        yield server
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await asyncio.wait_for(process.wait(), WITHIN)
