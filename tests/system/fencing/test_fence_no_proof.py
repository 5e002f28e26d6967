"""A fence agent whose off is no proof, on a real cluster: without the key, and with it.

The demonstration's own agent stands in for the device, under the name `fence_sbd`.
"""

import pytest

from holdfast.console.sandbox.demo.processes import ask
from holdfast.fence_agents.program import find
from tests.support.cluster import HOSTS, RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.waiting import until

pytestmark = [pytest.mark.fencing, pytest.mark.timeout(600)]
WITHIN = 120.0
REASON = "fence_sbd says off once a message is on the shared disk"


async def test_no_failover_without_the_key_and_one_with_it(tmp_path):
    agent, mail = tmp_path / "fence_sbd", tmp_path / "notices"
    agent.symlink_to(find("fence_holdfast_host"))
    line = f'agent = "{agent}"'

    def with_sbd(text):
        text = text.replace('agent = "fence_holdfast_host"', line)
        return f'{text}\n[notifications.channels.file]\nkind = "log"\npath = "{mail}"\n'

    async with running(RunningCluster(tmp_path / "c", edit=with_sbd)) as cluster:

        async def holdfast(*arguments):
            done = await ask(cluster.holdfast(*arguments), timeout=WITHIN)
            return done.code, " ".join(f"{done.output} {done.remarks}".split())

        accepting = tmp_path / "accepting.toml"
        text = cluster.local.config.read_text()
        accepting.write_text(text.replace(line, f"{line}\naccept_unproven_off = true"))
        first = await cluster.owner()
        (second,) = set(HOSTS) - {first}

        code, said = await holdfast("status")
        assert code == 1
        assert f"nothing could prove {first} off, since {REASON}" in said
        code, said = await holdfast("doctor", "--json")
        assert code == 1
        assert f"nothing could prove {second} off" in said
        await until(lambda: mail.exists() and REASON in mail.read_text(), within=WITHIN)

        since = await cluster.kill_host(first)
        refusal = await cluster.seen(
            "decision_refused", since=since, timeout=WITHIN, rule="fence_unproven"
        )
        assert REASON in refusal.data["reason"]
        assert (await cluster.group()).owner == first
        assert (await holdfast("fence", "confirm", first))[0] == 0
        await cluster.wait_active(on=second, timeout=WITHIN)
        await cluster.local.place(first).start()
        await cluster.healthy()

        code, said = await holdfast("config", "apply", str(accepting), "--yes")
        assert code == 0, said

        async def no_longer_told():
            return "fence_sbd" not in (await holdfast("status"))[1]

        await eventually(no_longer_told, "status no longer names the device", timeout=WITHIN)
        since = await cluster.kill_host(second)
        await cluster.seen("lease_revoked", since=since, timeout=WITHIN, proof="fenced_off")
        await cluster.wait_active(on=first, timeout=WITHIN)
