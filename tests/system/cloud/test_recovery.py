"""A real recovery service with a routed address, and the monitor's probe beside it."""

import asyncio
import json

import pytest

from holdfast.config.load import understood
from holdfast.events.fields import Health
from holdfast.local.stopping import end
from holdfast.monitor.shell.probes import providers
from tests.support import hetzner
from tests.support.network_namespace import neighbours, present
from tests.support.recovery_host import host
from tests.support.waiting import until

pytestmark = pytest.mark.apps

IP, ALPHA, BETA = "203.0.113.9", *hetzner.SERVERS.values()


@pytest.fixture
def project(tmp_path):
    with neighbours(["10.77.0.1/24"], []), hetzner.serving(tmp_path) as serving:
        yield serving


@pytest.fixture
async def alpha(project, nats_server, make_bus, tmp_path):
    group = f"""
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.address]
kind = "address"
address = "{IP}"
routed_by = {json.dumps(project.routed_by)}
"""
    bus = await make_bus([nats_server])
    async with host(bus, nats_server, tmp_path, group, profile="tolerant") as running:
        yield running


@pytest.fixture
async def findings(alpha):
    """The reasons for which the monitor's probe is not ok, by probe."""
    cluster = understood((alpha.folder / "cluster.toml").read_bytes(), "the file").cluster
    (probe,) = providers.probes("alpha", cluster, alpha.folder / "state/monitor")
    found = {}

    def report(seen):
        assert seen.state is not Health.FAILED
        found[seen.subject.probe] = "" if seen.state is Health.OK else seen.reason

    watching = asyncio.create_task(probe.run(report))
    yield lambda: found.get(f"provider-{IP}", "")
    await end(watching)


async def test_recovery_restarts_in_an_outage_and_repairs_the_route_after_it(
    project, alpha, findings
):
    floating = project.addresses[0]
    assert (await alpha.done("start", 1, "a")).error == ""
    assert floating["server"] == ALPHA
    project.down = True
    await until(lambda: "a failover needs the provider" in findings())
    alpha.kill()
    asked = len(project.requests)
    alpha.start()
    await until(lambda: len(project.requests) >= asked + 2)
    assert (await alpha.group("active")).epoch == 1
    assert present(IP)
    assert findings()
    floating["server"], project.down = BETA, False
    await until(lambda: f"was routed to server {BETA}" in findings())
    assert floating["server"] == ALPHA


async def test_a_standby_tells_the_leader_that_it_could_not_claim(project, alpha, findings):
    def unable():
        return alpha.pulses[-1].groups[0].unable

    project.addresses[0]["server"], project.down = BETA, True
    assert "503" in (await alpha.done("start", 1, "a")).error
    assert not present(IP)
    assert (await alpha.done("stop", 1, "undo")).error == ""  # as the leader does
    await until(lambda: "rights of alpha" in unable() and findings())
    project.down = False
    await until(lambda: not unable() and not findings())
    assert (await alpha.done("start", 2, "b")).error == ""
    assert project.addresses[0]["server"] == ALPHA
