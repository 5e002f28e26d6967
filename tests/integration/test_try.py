"""`holdfast try`, `holdfast health` and `enabled = false` on a real cluster."""

import json
import socket

import pytest

from holdfast.console.sandbox.demo.processes import run
from holdfast.wire import StatusReply
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running

pytestmark = pytest.mark.slow

GROUP = """
[groups.later]
nodes = ["alpha", "beta"]
enabled = false

[groups.later.resources.app]
kind = "command"
start = ["true"]
stop = ["true"]
probe = ["/bin/sh", "-c", '[ "$HOLDFAST_NODE" = alpha ] && exit 7; echo not installed; exit 127']
checks = [{{ kind = "tcp", host = "127.0.0.1", port = {port} }}]
"""


class Cluster(RunningCluster):
    """Beside the ledger there is a group that shall not run."""

    async def healthy(self) -> None:
        def well(status: StatusReply) -> bool:
            leases = all(node.lease_valid for node in status.nodes)
            return leases and any(one.runs for one in status.groups)

        await self.status_where(well, "every host holds its lease, the ledger runs")


async def test_each_node_says_whether_it_could_run_a_group_that_is_not_enabled(tmp_path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        made = Cluster(tmp_path, extra=GROUP.format(port=taken.getsockname()[1]))
        async with running(made) as cluster:
            status = await cluster.status_where(lambda _: True, "a leader")
            (first,) = [group.owner for group in status.groups if group.group == "ledger"]
            code, said = await run(cluster.holdfast("try", "later", "--json"), timeout=60)
            assert code == 1, said
            alpha, beta = json.loads(said)
            assert alpha["unable"] == ""
            assert "something else answers at 127.0.0.1" in alpha["obstacles"][0]
            assert "exit 127; see `holdfast logs later app`" in beta["unable"]
            assert alpha["versions"]["app"].startswith("coreutils ")

            code, said = await run(cluster.holdfast("try", "later", "--on", "alpha"), timeout=60)
            assert (code, "yes" in said) == (0, True), said
            code, said = await run(cluster.holdfast("try", "ledger"), timeout=60)
            assert (code, "runs it" in said) == (0, True), said

            # Here because a cluster of its own would take longer than the whole check.
            _, said = await run(cluster.holdfast("health", "--json"), timeout=60)
            report = json.loads(said)
            assert [node["node"] for node in report["nodes"]] == ["alpha", "beta"]
            for node in report["nodes"]:
                probes = {one["probe"] for layer in node["layers"] for one in layer["probes"]}
                assert {"memory", "links", "cluster-file"} <= probes, said
            owners = {group["group"]: group["node"] for group in report["groups"]}
            assert owners == {"ledger": first, "later": None}

            code, said = await run(cluster.holdfast("start", "later"), timeout=60)
            assert (code, "enabled = false" in " ".join(said.split())) == (1, True), said
            status = await cluster.status_where(lambda _: True, "a leader")
            later = next(group for group in status.groups if group.group == "later")
            assert (later.owner, later.stopped_by_operator) == (None, True)
            assert "exit 127; see `holdfast logs later app`" in later.unready["beta"]
            told = await cluster.seen_where(
                lambda seen: seen.data.get("probe") == "readiness",
                what="readiness",
                since="",
                timeout=60,
            )
            assert (told.data["node"], told.data["state"]) == ("beta", "failed")
