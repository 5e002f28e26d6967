"""A fault that exists already blocks neither a failover nor the change that cures it."""

import pytest

from holdfast.bus.streams import OWNERSHIP_STREAM
from holdfast.codes import Code
from holdfast.console.sandbox.demo.processes import run
from tests.support.buses import lead_from
from tests.support.cluster import HOSTS, RunningCluster
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator
from tests.support.nats import flip_bit_of_record, free_ports
from tests.support.policy_cluster import QUIET

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(600)]

MISSING_WATCHDOG = """
[nodes.beta.watchdog]
device = "/dev/no-such-watchdog"
"""
BROKEN_GROUP = """
[groups.broken]
nodes = ["alpha", "beta"]
resources.server = {{ kind = "process", command = ["false"], checks = [{check}] }}
"""


async def test_a_damaged_record_is_reported_and_blocks_no_failover(tmp_path):
    async with running(RunningCluster(tmp_path)) as cluster:
        owner, witness = await cluster.owner(), cluster.local.place("witness")
        await witness.stop()
        flip_bit_of_record(tmp_path / "state/places/witness", OWNERSHIP_STREAM, "ledger")
        await witness.start()
        reported = await cluster.status_where(
            lambda status: "`holdfast replace witness`" in status.notices.get("witness", ""),
            "the witness reports its damaged record",
            timeout=120,
        )
        assert reported.notice_codes == {"witness": Code.RECORD_DAMAGED}
        assert (await run(cluster.holdfast("status"), timeout=60))[0] == 1

        await lead_from(cluster.operator, OWNERSHIP_STREAM, "witness")
        await cluster.kill_host(owner)
        await cluster.wait_active(on=next(host for host in HOSTS if host != owner))


async def test_changes_succeed_beside_a_broken_group_and_cure_a_watchdog(tmp_path):
    quiet = QUIET.replace("= 1000\n", "= 100\n")  # `apply` takes no more than 100 percent
    async with running(RunningCluster(tmp_path, extra=MISSING_WATCHDOG + quiet)) as cluster:
        operator, (closed, port) = Operator(cluster, tmp_path), free_ports(2)

        async def apply(text, *flags):
            file = str(operator.writes(text))
            command = cluster.holdfast("config", "apply", file, "--yes", *flags)
            return await run(command, timeout=400)

        def unarmed(status):
            return any(node.watchdog and node.watchdog.problem for node in status.nodes)

        def held(status):
            return any(group.group == "broken" and group.phase == "held" for group in status.groups)

        await cluster.status_where(unarmed, "the watchdog of beta is reported")
        check = f'{{ kind = "tcp", host = "127.0.0.1", port = {closed} }}'
        text = operator.own + BROKEN_GROUP.format(check=check)
        await apply(text, "--no-wait")
        await cluster.status_where(held, "the broken group is held")

        code, said = await apply(text + '[notifications]\nremind_every = "11m"\n')
        rollout, _, verdict = said.partition("still wrong:")
        assert (code, "broken" in rollout, "broken" in verdict) == (0, False, True), said

        text = text.replace(MISSING_WATCHDOG, "")
        code, said = await apply(text.replace("[cluster]", f"[cluster]\ngroup_port = {port}"))
        assert code == 0, said
        await cluster.status_where(lambda status: not unarmed(status), "no watchdog is reported")
