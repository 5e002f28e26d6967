"""What other programs are told of a real cluster: pagers, load balancers, commands, readers."""

import pytest

from holdfast.clock import wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.events.sentences import seconds
from tests.integration.shared_cluster.told import Told
from tests.support.cluster import GROUP, HOSTS
from tests.support.follower import event
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="package")

INCIDENTS = event("incident_opened", "incident_updated", "incident_resolved")
CROWDED = event("health_signal", probe="neighbour-cpu")


def warnings(about):
    """Except that the workload waits for a processor, which is true beside other tests."""
    return [str(one) for one in about if one.envelope.severitytext != "info" and not CROWDED(one)]


async def test_an_orderly_switchover_alarms_nobody(cluster: Told) -> None:
    old = await cluster.owner()
    (new,) = {*HOSTS} - {old}
    await cluster.active_on(old, 503)
    began = wall_time()
    code, said = await run(cluster.holdfast("switchover", GROUP, "--to", new), timeout=60)
    assert code == 0, said
    await cluster.active_on(new, 503)
    await cluster.seen("group_state", since=began, state="active", node=new)
    await cluster.read_as_active_on(new)
    lines = {f"{GROUP} inactive {old}", f"{GROUP} active {new}"}
    await until(
        lambda: lines <= {*cluster.roles.read_text().splitlines()[-2:]}, what="the command ran"
    )
    about = [seen for seen in cluster.follower.since(began) if seen.envelope.group == GROUP]
    assert [str(seen) for seen in about if INCIDENTS(seen)] == []
    assert warnings(about) == []


async def test_a_lost_host_is_one_incident_and_its_return_is_none(cluster: Told) -> None:
    lost = await cluster.owner()
    (other,) = {*HOSTS} - {lost}
    await cluster.lead_from("witness")
    await cluster.keep_streams_off(lost)
    began = await cluster.kill_host(lost)
    opened = await cluster.seen("incident_opened", since=began, group=GROUP)
    resolved = await cluster.seen("incident_resolved", since=began, group=GROUP, timeout=60)
    assert opened.data["key"] == resolved.data["key"]
    assert resolved.data["node"] == other
    await cluster.active_on(other, 0)
    await cluster.read_as_active_on(other)
    await cluster.recorded(resolved)
    code, why = await run(cluster.holdfast("why", opened.data["key"]), timeout=60)
    assert code == 0
    assert f"Outage of {GROUP}: {seconds(resolved.data['lasted'])}" in why
    moved = await cluster.seen("move_completed", since=began, group=GROUP)
    assert resolved.data["lasted"] == pytest.approx(moved.data["total"], abs=0.5)
    returned = wall_time()
    await cluster.local.place(lost).start()
    await cluster.healthy()
    await cluster.active_on(other, 503)
    about = [seen for seen in cluster.follower.since(returned) if seen.envelope.group == GROUP]
    assert [str(seen) for seen in about if INCIDENTS(seen)] == []
    assert warnings(about) == []
    stops = [seen for seen in about if seen.name == "group_stopped"]
    assert all(seen.data["confirmed"] for seen in stops), "it reads like an outage"
