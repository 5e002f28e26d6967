"""The shipped alert rules and dashboard queries in Prometheus, fed by a running cluster."""

import json
import os
import signal
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.cluster import GROUP, HOSTS
from tests.support.cluster_fixture import running
from tests.support.volume_cluster import VOLUME, VolumeCluster
from tests.system.traces.prometheus import (
    EXAMPLES,
    Bridge,
    Prometheus,
    needs_prometheus,
    prometheus,
)

pytestmark = [pytest.mark.chaos, needs_prometheus]

PANELS = json.loads((EXAMPLES / "grafana.json").read_text("utf-8"))["panels"]
VARIABLES = {"$cluster": "demo", "$__rate_interval": "10m", "$__range": "10m"}
Observed = tuple[VolumeCluster, Prometheus]


def queries(title: str) -> list[str]:
    """Those of a panel, with values for Grafana's variables."""
    (panel,) = [one for one in PANELS if one["title"] == title]
    found = [target["expr"] for target in panel["targets"]]
    for name, value in VARIABLES.items():
        found = [one.replace(name, value) for one in found]
    return found


GROUPS, HEARD, FAILOVERS = (
    queries(title)[0]
    for title in ("Groups that serve", "Hosts and witnesses that are heard", "Failovers")
)


@pytest.fixture
async def observed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Observed]:
    bridge = Bridge()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", bridge.url)
    monkeypatch.setenv("OTEL_METRIC_EXPORT_INTERVAL", "1000")
    made = VolumeCluster(tmp_path / "cluster")
    config = tmp_path / "cluster" / "cluster.toml"
    config.write_text(config.read_text().replace('profile = "standard"', 'profile = "tolerant"'))
    try:
        async with prometheus(tmp_path, bridge) as server, running(made) as cluster:
            await cluster.in_sync()
            await server.shows(HEARD, dict.fromkeys((*HOSTS, "witness"), 1))
            await server.alerts()
            yield cluster, server
    finally:
        bridge.close()


async def test_the_loss_of_the_leading_host_and_then_of_all(observed: Observed) -> None:
    """The failover is the first that the new leader counts."""
    cluster, server = observed
    lost = await cluster.owner()
    (other,) = set(HOSTS) - {lost}
    await cluster.lead_from(lost)
    await server.shows(GROUPS, {f"{GROUP} {lost}": 1})
    await server.shows(FAILOVERS, {GROUP: 0})
    await cluster.keep_streams_off(lost)
    began = await cluster.kill_host(lost)
    await cluster.seen("move_completed", since=began, kind="failover")

    await server.shows(GROUPS, {f"{GROUP} {other}": 1})
    await server.shows(HEARD, {lost: 0, other: 1, "witness": 1})
    await server.shows(FAILOVERS, {GROUP: 1})
    await server.alerts(f"HoldfastHostDown {lost}", f"HoldfastVolumeNotRedundant {VOLUME}")
    failover = 'on (holdfast_kind) holdfast_moves_total{holdfast_kind="failover"}'
    moves, _, fences = queries("Moves, restarts and fences in an hour")
    for query in (*queries("Duration of moves"), moves):
        await server.shows(f"count(({query}) and {failover})", {"": 1})
    await server.shows(f"count by (holdfast_node) ({fences}) > bool 0", {lost: 1})

    await cluster.kill_host("witness")
    await cluster.kill_host(other)
    await server.alerts("HoldfastClusterSilent")
    await server.shows("max by (holdfast_cluster) (ALERTS)", {"demo": 1})
    await server.shows(GROUPS, {})


async def test_a_restart_a_stopped_group_a_lost_witness_and_a_lost_majority(
    observed: Observed,
) -> None:
    cluster, server = observed
    owner = await cluster.owner()
    (other,) = set(HOSTS) - {owner}
    await cluster.lead_from(owner)
    restarts = queries("Moves, restarts and fences in an hour")[1]
    os.kill(await cluster.workload(), signal.SIGKILL)
    await server.shows(restarts, {f"{GROUP} succeeded": 1})
    for panel in PANELS:
        if panel["title"].startswith(("Moves", "Duration")):
            continue  # they show only what has happened
        for query in queries(panel["title"]):
            await server.shows(f"count({query}) > bool 0", {"": 1})

    code, said = await cluster.command("stop", GROUP)
    assert code == 0, said
    await server.shows(GROUPS, {GROUP: 0})
    await cluster.kill_host("witness")
    await server.alerts(f"HoldfastGroupDown {GROUP}", "HoldfastWitnessDown witness")
    await server.shows(HEARD, {owner: 1, other: 1, "witness": 0})
    await cluster.kill_host(other)
    await server.alerts("HoldfastNobodyLeads")


def test_stat_panels_use_instant_queries() -> None:
    """A range query would show the last value of every series that ever was in the range."""
    targets = [one for panel in PANELS if panel["type"] == "stat" for one in panel["targets"]]
    assert {(one["instant"], one["range"]) for one in targets} == {(True, False)}


def test_a_silent_cluster_fires_beside_a_living_one_and_without_any(tmp_path: Path) -> None:
    """Prometheus's own tool for rules runs days of virtual time."""

    def leader(cluster: str, values: str) -> dict[str, str]:
        return {"series": f'holdfast_leader{{holdfast_cluster="{cluster}"}}', "values": values}

    def firing(at: str, *names: str) -> dict[str, object]:
        text = "No metrics from {}: all its places are down, or the collector is"
        alerts = [
            {
                "exp_labels": {"severity": "critical"}
                | ({"holdfast_cluster": name} if name else {}),
                "exp_annotations": {"summary": text.format(name or "any cluster")},
            }
            for name in names
        ]
        return {"eval_time": at, "alertname": "HoldfastClusterSilent", "exp_alerts": alerts}

    two = [leader("shop", "1x1 stale"), leader("office", "1x47 stale")]
    expected = [firing("1h"), firing("4h", "shop"), firing("6d", "shop", "office")]
    expected.append(firing("10d", ""))
    rules = {"rule_files": [str(EXAMPLES / "alerts.yaml")], "evaluation_interval": "1h"}
    test = {"interval": "1h", "input_series": two, "alert_rule_test": expected}
    (tmp_path / "test.yaml").write_text(json.dumps(rules | {"tests": [test]}))
    command = ["promtool", "test", "rules", str(tmp_path / "test.yaml")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
