"""A fence device that said off of a living host, with real deciders and a real agent."""

import os
import signal

import pytest

from holdfast.fence_agents.program import find
from tests.support.cluster import HOSTS, RunningCluster
from tests.support.cluster_fixture import running
from tests.support.waiting import until

pytestmark = [pytest.mark.fencing, pytest.mark.timeout(400)]
PLACES = (*HOSTS, "witness")
WITHIN = 90.0
# It says off to the hosts whose sessions `off-to` lists, and fails for the others.
AGENT = """#!/bin/sh
order=$(cat)
case $order in *action=metadata*) ;; *)
    if [ -e {off_to} ]; then
        grep -qx "$(cut -d' ' -f6 /proc/self/stat)" {off_to} || exit 1
        case $order in *action=off*) exit 0; esac
        echo "Status: OFF"
        exit 2
    fi
esac
echo "$order" | {real}
"""


async def test_a_false_off_outlives_errors_restarts_and_a_change_of_leader(tmp_path):
    agent, off_to = tmp_path / "fence_miswired", tmp_path / "off-to"
    agent.write_text(AGENT.format(off_to=off_to, real=find("fence_holdfast_host")))
    agent.chmod(0o755)

    def miswire_alpha(text):
        return text.replace('agent = "fence_holdfast_host"', f'agent = "{agent}"', 1)

    async with running(RunningCluster(tmp_path / "c", edit=miswire_alpha)) as cluster:

        def say_off_to(*places):
            sessions = [os.getsid(cluster.pid(place, "failover_decider")) for place in places]
            off_to.write_text("".join(f"{one}\n" for one in sessions))

        async def restart(*places):
            for place in places:
                killed = cluster.send(place, "failover_decider", signal.SIGKILL)
                await cluster.restarted(place, "failover_decider", killed)

        def distrusting():
            files = cluster.local.run_dir.glob("*/**/distrusted.json")
            return [file for file in files if "fence_miswired" in file.read_text()]

        say_off_to("alpha")
        await restart("alpha")  # a decider checks the devices soon after its start
        await until(lambda: len(distrusting()) == len(PLACES), within=WITHIN)
        say_off_to()
        await restart(*PLACES)
        await cluster.lead_from("alpha")
        await cluster.wait_active(on="alpha")

        since = await cluster.kill_host("alpha")
        say_off_to("beta", "witness")
        await cluster.seen_where(
            lambda seen: "so it is not trusted" in seen.data.get("reason", ""),
            what="the refusal of the proof",
            since=since,
            timeout=WITHIN,
        )
        assert (await cluster.group()).owner == "alpha"
