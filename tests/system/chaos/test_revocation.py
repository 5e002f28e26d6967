"""`holdfast keys revoke` and `admit`, on a cluster with TLS whose revoked place keeps running."""

import asyncio
import json
import shutil
import ssl
import urllib.request
from contextlib import suppress

import nats
import pytest

from holdfast.bus.credentials import tls_context
from holdfast.bus.members import SYSTEM_USER
from holdfast.client.presence import heard
from holdfast.console.provision import credentials
from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import HOSTS, RunningCluster, eventually
from tests.support.waiting import until

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(280)]


@pytest.fixture
async def cluster(tmp_path):
    running = RunningCluster(tmp_path)
    credentials.initialise(running.local.cluster, running.local.secrets, tls=True)
    try:
        await running.start()
        yield running
    finally:
        await running.stop()


async def holdfast(cluster, *arguments, code=0):
    ended, said = await run(cluster.holdfast(*arguments), timeout=120)
    assert ended == code, said
    return said


async def routed_to(cluster, place):
    """The places to which the nats-server of `place` has a route."""
    described = cluster.local.cluster.places()[place]
    url = f"http://{described.address}:{described.bus.monitor_port}/routez"

    def ask():
        with urllib.request.urlopen(url, timeout=30) as answer:
            return {one["remote_name"] for one in json.load(answer)["routes"]}

    return await asyncio.to_thread(ask)


async def enter(cluster, place, certificates, **proof):
    """A connection to the nats-server of one place."""

    async def quiet(_):
        pass

    described, client = cluster.local.cluster.places()[place], nats.NATS()
    url = f"tls://{described.address}:{described.bus.client_port}"
    try:
        await client.connect(
            url,
            tls=tls_context(certificates),
            allow_reconnect=False,
            connect_timeout=30,
            error_cb=quiet,
            **proof,
        )
        # A server closes on an unlisted certificate without a word, which `connect` can overlook.
        await client.flush(30)
    except BaseException:
        with suppress(Exception):
            await client.close()
        raise
    return client


async def refused(cluster, place, certificates, **proof):
    with pytest.raises((nats.errors.Error, OSError, ssl.SSLError)):
        await (await enter(cluster, place, certificates, **proof)).close()


async def test_a_revoked_host_is_shut_out_while_the_group_runs_and_comes_back(cluster, tmp_path):
    owner, keys = await cluster.owner(), cluster.local.secrets
    (other,) = set(HOSTS) - {owner}
    old, workload = shutil.copytree(keys / other, tmp_path / "old"), await cluster.workload()
    as_decider = {"nkeys_seed_str": (old / "failover_decider.nk").read_text()}
    as_system = {"user": SYSTEM_USER, "password": credentials.read_route_token(old)}
    as_owner = {"nkeys_seed_str": (keys / owner / "failover_decider.nk").read_text()}
    opened = [await enter(cluster, owner, old, **proof) for proof in (as_decider, as_system)]
    opened.append(await enter(cluster, other, keys / owner, **as_owner))
    assert f"node drain {owner}" in await holdfast(cluster, "keys", "revoke", owner, code=2)

    await holdfast(cluster, "keys", "revoke", other)
    await until(lambda: all(one.is_closed for one in opened), what="open connections end")
    assert await routed_to(cluster, owner) <= {"witness"}
    assert await routed_to(cluster, "witness") <= {owner}
    await refused(cluster, owner, keys / owner, **as_decider)
    await refused(cluster, owner, keys / owner, **as_system)
    await refused(cluster, owner, old, **as_owner)
    await refused(cluster, other, keys / owner, **as_owner)
    await cluster.status_where(lambda now: not heard(now, cluster.local.cluster, other), "silent")
    assert "keys admit" in await holdfast(cluster, "keys", "revoke", "witness", code=2)
    listed = json.loads(await holdfast(cluster, "keys", "list", "--json"))["holders"]
    assert [one["name"] for one in listed if one["shut_out"]] == [other]
    assert await routed_to(cluster, other) == set()

    await holdfast(cluster, "keys", "admit", other)
    await cluster.status_where(
        lambda now: all(one.state == "alive" and one.lease_valid for one in now.nodes), "it is back"
    )
    await refused(cluster, other, keys / other, **as_decider)
    assert await cluster.workload() == workload

    async def doctor_says(result):
        _, said = await run(cluster.holdfast("doctor", "--json"), timeout=120)
        lines = [one for one in json.loads(said)["lines"] if one["check"] == "keys"]
        return [(one["result"], len(one["places"])) for one in lines] == [(result, 3)]

    await eventually(lambda: doctor_says("pass"), "every place has the newest list")
