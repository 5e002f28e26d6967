"""What docs/design/trust.md denies to readers, services, operators and strangers, under TLS."""

import asyncio
import contextlib
import json
import shutil
import ssl
import urllib.request

import nats
import pytest
import pytest_asyncio

from holdfast.bus import jetstream, reserved, subjects
from holdfast.bus.credentials import tls_context
from holdfast.bus.errors import BusError, StoreRefused
from holdfast.client import domains
from holdfast.client.connection import Unreachable, Which
from holdfast.client.leader import ask
from holdfast.console.commands import operator
from holdfast.console.provision import bus_config, certificates, credentials
from holdfast.console.sandbox.preflight import find_nats_server
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.wire import Begun, MaintenanceRequest
from tests.support.cluster import RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.nats import free_ports
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]

WITHIN = 30.0
ORDER = subjects.command("beta", "recovery")
REQUEST = subjects.admin("decider")
OWNER = reserved.subject("$KV.ha_ownership.ledger")
EVENT = subjects.event("made_up")
STREAMS = ("HA_EVENTS", "KV_ha_ownership", "KV_ha_volumes")
SERVICES = [f"{one}@alpha" for one in ("monitor", "recovery", "storage_replication", "notifier")]
SERVICES.append("web@alpha")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    made = RunningCluster(tmp_path_factory.mktemp("trust"))
    credentials.initialise(made.local.cluster, made.local.secrets, tls=True)
    async with running(made):
        yield made


async def enter(cluster, user=None, *, tls=True, errors=None):
    """A client of alpha's nats-server, with the files of `user`, or with alpha's certificate."""

    async def note(error):
        if errors is not None:
            errors.append(str(error))

    alpha, client = cluster.local.cluster.nodes["alpha"], nats.NATS()
    seed = credentials.seed_file(cluster.local.secrets, user or "monitor@alpha")
    try:
        await client.connect(
            f"tls://{alpha.address}:{alpha.bus.client_port}",
            tls=tls_context(seed.parent) if tls is True else tls,
            nkeys_seed_str=seed.read_text() if user else None,
            allow_reconnect=False,
            connect_timeout=WITHIN,
            error_cb=note,
        )
    except BaseException:
        await client.close()
        raise
    return client


async def denied(cluster, user, *, publish=(), subscribe=()):
    errors = []
    client = await enter(cluster, user, errors=errors)
    try:
        for subject in publish:
            await client.publish(subject, b"{}")
        for subject in subscribe:
            await client.subscribe(subject)
        wanted = [f'publish to "{one}"' for one in publish]
        wanted += [f'subscription to "{one}"' for one in subscribe]
        await until(
            lambda: all(one.lower() in " ".join(errors).lower() for one in wanted),
            within=WITHIN,
            what=f"{user} is refused each of {wanted}",
        )
    finally:
        await client.close()


async def test_a_reader_changes_nothing_and_hears_no_request(cluster):
    await denied(
        cluster,
        "reader",
        publish=[ORDER, REQUEST, OWNER, EVENT, "$JS.API.STREAM.MSG.GET.KV_ha_ownership"],
        subscribe=[REQUEST, ORDER, "_INBOX_operator_operator.>", subjects.PULSES],
    )


@pytest.mark.parametrize("user", [*SERVICES, "operator"])
async def test_only_deciders_give_orders_and_write_ownership(cluster, user):
    await denied(cluster, user, publish=[ORDER, OWNER, subjects.pulse("beta")])


async def test_no_key_deletes_or_writes_a_record_by_a_reply(cluster):
    async def info(stream):
        return await jetstream.api(decider, f"STREAM.INFO.{stream}", stored, timeout=WITHIN)

    decider = await cluster.local.connect("failover_decider@witness", timeout=WITHIN)
    stored, planted = {"subjects_filter": ">"}, "$KV.ha_ownership.planted"
    targets = [planted, reserved.subject(planted)]
    targets += [f"$JS.API.STREAM.DELETE.{one}" for one in STREAMS]
    pull = "$JS.API.CONSUMER.MSG.NEXT.HA_EVENTS"
    requests = {
        "reader": (f"{pull}.reader", b"{bad"),
        "notifier@alpha": (f"{pull}.notifier", b"{bad"),
        "web@alpha": ("$JS.API.STREAM.INFO.HA_EVENTS", b""),
        "operator": ("$JS.API.STREAM.INFO.HA_EVENTS", b""),
    }
    try:
        created = [(await info(one))["created"] for one in STREAMS]
        for user, (subject, data) in requests.items():
            client = await enter(cluster, user)
            for target in targets:
                await client.publish(subject, data, reply=target)
            await client.flush(WITHIN)
            await client.close()
        # The stream takes messages in order, so it has seen those replies when it refuses this.
        wrong = {"Nats-Expected-Last-Sequence": "999999"}
        with pytest.raises(StoreRefused):
            await jetstream.publish(decider, OWNER, b"", headers=wrong, timeout=WITHIN)
        assert planted not in (await info("KV_ha_ownership"))["state"]["subjects"]
        with pytest.raises(BusError):
            await jetstream.api(decider, "STREAM.DELETE.HA_EVENTS", {}, timeout=1.0)
        assert [(await info(one))["created"] for one in STREAMS] == created
    finally:
        await decider.close()


async def test_a_place_defines_no_domain_on_a_host(cluster):
    decider = await cluster.local.connect("failover_decider@witness", timeout=WITHIN)
    await decider.close()
    # The operator's connection stands in for a place's nats-server, which can send anything.
    for signer in None, decider.signer:
        bus = cluster.operator.signing_with(signer)
        with pytest.raises(HoldfastError, match=r"only signed requests|no operator's"):
            await domains.define(bus, "beta", "<domain><name>erp</name></domain>", "ann")


async def test_a_person_is_recorded_under_the_name_of_the_key(cluster):
    assert await operator.add("ann", which=Which(state=cluster.local.state)) == 0
    bus = await Which(state=cluster.local.secrets / "operator@ann").connect()
    request = MaintenanceRequest(
        action="on", scope=Scope.GROUP, name="ledger", seconds=1.0, reason="work", operator="bob"
    )

    async def answered():
        with contextlib.suppress(Unreachable):
            return isinstance(await ask(bus, request), Begun)
        return False

    try:
        await eventually(answered, "a leader accepts the request")
    finally:
        await bus.close()
    assert (await cluster.seen("operator_request")).data["operator"] == "ann"


async def test_the_bus_takes_nobody_without_both_a_key_and_a_certificate(cluster):
    with pytest.raises(nats.errors.Error, match="Authorization Violation"):
        await enter(cluster)
    without = ssl.create_default_context(cafile=cluster.local.secrets / "alpha/ca.pem")
    with pytest.raises((nats.errors.Error, OSError)):
        await enter(cluster, "operator", tls=without)


async def test_no_place_has_a_key_that_signs_and_no_key_is_open_to_other_users(cluster):
    secrets = cluster.local.secrets
    private = [one for one in secrets.rglob("*") if one.suffix in (".nk", ".key", ".token")]
    assert {one.stat().st_mode & 0o077 for one in private} == {0}
    signing = ("ca/ca.key", "operator/operator.nk", "operators.nk")
    at_places = {one.read_bytes() for one in private if one.parent.name in cluster.local.places}
    assert at_places
    assert not at_places & {(secrets / one).read_bytes() for one in signing}


async def test_the_token_and_a_certificate_of_the_authority_open_no_route(cluster, tmp_path):
    described, secrets = cluster.local.cluster, cluster.local.secrets
    route, client = free_ports(2)
    witness = described.witnesses["witness"]
    stranger = replace(witness, bus=replace(witness.bus, route_port=route))
    shutil.copytree(secrets / "ca", tmp_path / "ca")
    (tmp_path / "stranger").mkdir()
    certificates.issue_missing({"stranger": stranger}, (), tmp_path, {})
    routes = bus_config.render_routes(
        replace(described, witnesses={"stranger": stranger}),
        "stranger",
        credentials.read_route_token(secrets / "alpha"),
        tls=credentials.server_tls(tmp_path / "stranger"),
    )
    config = tmp_path / "nats.conf"
    config.write_text(f"server_name: stranger\nlisten: {witness.address}:{client}\n{routes}")
    log, alpha = (
        cluster.local.place("alpha").state / "log/nats-server.log",
        described.nodes["alpha"],
    )

    def routed():
        url = f"http://{alpha.address}:{alpha.bus.monitor_port}/routez"
        with urllib.request.urlopen(url, timeout=WITHIN) as answer:
            return {one["remote_name"] for one in json.load(answer)["routes"]}

    async def only_listed():
        return await asyncio.to_thread(routed) == {"beta", "witness"}

    server = await asyncio.create_subprocess_exec(
        find_nats_server(), "-c", config, "-l", tmp_path / "log"
    )
    try:
        await until(lambda: "not pinned" in log.read_text(), within=WITHIN, what="it is refused")
        await eventually(only_listed, "alpha has routes to the listed places only")
    finally:
        server.kill()
        await server.wait()
