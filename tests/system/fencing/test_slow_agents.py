"""Debian's agents on a real cluster, where they need longer than Holdfast's default times."""

import re

import pytest

from holdfast.clock import wall_time
from holdfast.console.commands.group import stop
from holdfast.kinds.ocf.section import OcfResource
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.config_author import Operator, pid_of_ledger
from tests.support.follower import event
from tests.support.waiting import until

pytestmark = [pytest.mark.fencing, pytest.mark.timeout(600)]
FENCE_DELAY = 63
"""Seconds: longer than an order to a device with the default `timeout` lasts."""
API = """
[groups.api]
nodes = ["beta"]
[groups.api.resources.program]
kind = "ocf"
agent = "Delay"
parameters = {{ startdelay = 0, stopdelay = 13, mondelay = 0, trace_ra = 1, trace_dir = "{trace}" }}
"""


def calls(trace):
    """Return the action, the time-out and the interval of each traced call, in seconds."""
    told = r"CRM_meta_interval=(\d+)\n.*?CRM_meta_timeout=(\d+)\n"
    return {
        (file.name.split(".")[1], int(limit) // 1000, int(every) // 1000)
        for file in trace.glob("Delay/*")
        for every, limit in re.findall(told, file.read_text(errors="replace"), re.DOTALL)
    }


async def test_an_ocf_agent_gets_its_times_and_the_file_overrides_them(tmp_path):
    if not OcfResource(agent="Delay").program.exists():
        pytest.skip("there is no agent Delay (Debian: resource-agents)")
    trace = tmp_path / "trace"
    async with running(RunningCluster(tmp_path / "c")) as cluster:
        ann, began = Operator(cluster, tmp_path), wall_time()
        ledger, text = await pid_of_ledger(cluster), ann.own + API.format(trace=trace)
        assert await ann.applies(text) == 0
        await ann.api()
        await until(lambda: ("monitor", 30, 10) in calls(trace), within=60)
        assert {call for call in calls(trace) if call[0] == "start"} == {("start", 30, 0)}

        for service in ("recovery", "monitor"):
            await cluster.restarted("beta", service, cluster.send("beta", service, 15))
        trace.rename(tmp_path / "before the restarts")
        await until(lambda: ("monitor", 30, 10) in calls(trace), within=60)
        assert await ann.applies(text + "interval = 5\n") == 0
        await until(lambda: ("monitor", 30, 5) in calls(trace), within=60)

        await stop("api", which=ann.which)
        await ann.api("held")
        assert ("stop", 30, 0) in calls(trace)
        events = cluster.follower.since(began)
        assert len(list(filter(event("resource_started", resource="program"), events))) == 1
        assert not list(filter(event("resource_failed", "group_failed", "fence_started"), events))
        assert await pid_of_ledger(cluster) == ledger


async def test_a_fence_agent_may_wait_longer_than_the_default_order_lasts(tmp_path):
    power = tmp_path / "power"
    power.write_text("on")
    device = (
        'agent = "fence_dummy"\naccept_unproven_off = true\n'
        f'options = {{ status_file = "{power}", delay = "{FENCE_DELAY}" }}'
    )

    def with_dummy(text):
        return re.sub(r'agent = "fence_holdfast_host"\noptions = .*', device, text)

    async with running(RunningCluster(tmp_path / "c", edit=with_dummy)) as cluster:
        ann = Operator(cluster, tmp_path)
        assert await ann.applies(ann.own + "# A new configuration has the file's times.\n") == 0
        since = await cluster.kill_host(await cluster.owner())
        done = await cluster.seen("fence_finished", since=since, timeout=180, action="off")
        assert done.data["outcome"] == "off", done
        assert done.data["took"] > FENCE_DELAY
        await cluster.seen("group_verified", since=done.envelope.time)
