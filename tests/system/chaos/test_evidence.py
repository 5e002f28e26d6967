"""`holdfast audit` on a real cluster whose exports, store, keys and disks are changed."""

import asyncio
import contextlib
import json
import shutil
import signal
import sys

import pytest
import pytest_asyncio

from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.console.provision import credentials
from holdfast.console.provision.operators import new_seed
from holdfast.console.sandbox.demo.processes import run
from holdfast.console.sandbox.supervision import BUS
from holdfast.events import decode_envelope, encode_envelope
from holdfast.history.event_log import read_events
from tests.support.cluster import SETTLE, RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.forgery import cut, rewritten, without

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.chaos,
    pytest.mark.timeout(600),
]
HOLDFAST = [sys.executable, "-m", "holdfast.console"]
PUBLIC = ("public_keys.json", "pins.json", "operators.json")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    async with running(RunningCluster(tmp_path_factory.mktemp("e"))) as made:
        yield made


def _source(cluster, place, service="storage_replication"):
    """By default a producer that is silent while nothing happens."""
    return f"/{cluster.local.cluster.cluster.name}/{place}/{service}"


async def _do(cluster, *arguments):
    code, said = await run(cluster.holdfast(*arguments), timeout=3 * SETTLE)
    assert code == 0, said
    return said


async def _findings(command):
    code, said = await run([*command, "--json"], timeout=SETTLE)
    report = json.loads(said.splitlines()[-1])
    assert code == (1 if report["findings"] else 0), said
    return {(one["kind"], one["source"]) for one in report["findings"]}


async def _verifies(cluster):
    found = set()

    async def passes():
        nonlocal found
        found = await _findings(cluster.holdfast("audit", "verify"))
        return not found

    with contextlib.suppress(AssertionError):
        await eventually(passes, "the audit passes", timeout=30)
    assert not found


async def _exports_are_evidence(cluster, folder):
    """Verified with the three public files, and without the cluster."""
    folder.mkdir()
    for name in PUBLIC:
        shutil.copy(cluster.local.secrets / name, folder)
    (folder / "heads").write_text(await _do(cluster, "audit", "heads"))
    lines = (await _do(cluster, "events", "--since", "all", "--json")).splitlines()
    record = [decode_envelope(line.encode(), place="export") for line in lines]

    async def finds(events):
        (folder / "export").write_bytes(b"".join(encode_envelope(one) + b"\n" for one in events))
        given = ["--file", f"{folder}/export", "--heads", f"{folder}/heads", "--secrets", folder]
        return await _findings([*HOLDFAST, "audit", "verify", *map(str, given)])

    monitor, storage = _source(cluster, "beta", "monitor"), _source(cluster, "beta")
    assert await finds(record) == set()
    recovery = _source(cluster, await cluster.owner(), "recovery")
    forged = without(cut(rewritten(record, monitor, strip=True), recovery, 2), storage)
    assert await finds(forged) >= {
        ("rewritten", monitor),
        ("cut_tail", recovery),
        ("missing_producer", storage),
    }


async def test_a_console_without_the_services_keys_gets_them_from_a_decider(cluster, tmp_path):
    """A person's folder has the list of operators, and the console in Compose has not even that."""
    await _do(cluster, "operator", "add", "ann")
    shutil.move(cluster.local.secrets / "operator@ann", tmp_path / "ann")
    shutil.copytree(cluster.local.secrets / "operator", tmp_path / "bare/operator")
    await _verifies(cluster)
    bare = ["--config", str(cluster.local.config), "--secrets", str(tmp_path / "bare")]
    for folder in ["--state", str(tmp_path / "ann")], bare:
        assert await _findings([*HOLDFAST, "audit", "verify", *folder]) == set()


async def test_an_export_is_evidence_before_and_after_a_rotation(cluster, tmp_path):
    await _verifies(cluster)
    assert "every event is signed" in " ".join((await _do(cluster, "audit", "verify")).split())
    await _exports_are_evidence(cluster, tmp_path / "before")
    await _do(cluster, "keys", "rotate", "--all", "--yes", "--no-pause")
    await _verifies(cluster)
    await _exports_are_evidence(cluster, tmp_path / "after")


async def test_a_restored_and_a_lost_disk_are_acknowledged_each_for_itself(cluster, tmp_path):
    beta, verify = cluster.local.place("beta"), cluster.holdfast("audit", "verify")
    spool = beta.state / "storage_replication/spool"
    await beta.stop()
    shutil.copytree(spool, tmp_path / "backup")
    await beta.start()
    await cluster.healthy()
    for kind, backup in (("fork", tmp_path / "backup"), ("second_beginning", None)):
        await beta.stop()
        shutil.rmtree(spool)
        if backup:
            shutil.copytree(backup, spool)
        await beta.start()
        await cluster.healthy()
        assert "no loss" in await _do(cluster, "audit", "acknowledge", "alpha", "--reason", "x")
        assert (kind, _source(cluster, "beta")) in await _findings(verify)
        assert kind in await _do(cluster, "audit", "acknowledge", "beta", "--reason", "new disk")
        await _verifies(cluster)
    assert "new disk" in await _do(cluster, "audit", "verify")


@contextlib.asynccontextmanager
async def _root_of_the_bus(cluster, folder):
    """A user who may do anything, as root on a place can add one."""
    seed, state = folder / "root.nk", cluster.local.place("alpha").state
    seed.write_bytes(new_seed())
    user = f'users: [\n{{ nkey: "{credentials.public_key(seed)}" }}'
    (config,) = state.rglob("nats.conf")
    config.write_text(config.read_text().replace("users: [", user, 1))
    routes = config.with_name("routes.conf")
    lines = routes.read_text().splitlines()
    routes.write_text("\n".join(line for line in lines if "STREAM.DELETE" not in line))
    cluster.send("alpha", BUS, signal.SIGHUP)
    alpha = cluster.local.cluster.places()["alpha"]
    bus = Bus([f"nats://{alpha.address}:{alpha.bus.client_port}"], name="root", seed=seed)
    async with asyncio.timeout(SETTLE):
        await bus.connect()
    try:
        yield bus
    finally:
        await bus.close()


async def _until_done(call):
    async def done():
        with contextlib.suppress(BusError):
            return bool(await call())

    await eventually(done, "the stream takes it")


async def test_an_edited_store_is_found_after_a_restart_and_retention_is_not(cluster, tmp_path):
    verify = cluster.holdfast("audit", "verify")
    alpha, beta = _source(cluster, "alpha"), _source(cluster, "beta")
    await _verifies(cluster)
    async with _root_of_the_bus(cluster, tmp_path) as root:

        def api(call, settings=None):
            return jetstream.api(root, f"STREAM.{call}.HA_EVENTS", settings or {}, timeout=10)

        async def store(events):
            for event in events:
                subject, raw = subjects.event(event.type.split(".")[1]), encode_envelope(event)
                await _until_done(
                    lambda s=subject, r=raw: jetstream.publish(root, s, r, headers={}, timeout=2)
                )

        async def replace(events):
            await api("DELETE")
            await _until_done(lambda: api("CREATE", settings))
            await store(events)

        settings, record = (await api("INFO"))["config"], await read_events(root, lambda *_: None)
        await replace(without(rewritten(record, alpha, strip=True), beta))
        old = cluster.send("witness", "notifier", signal.SIGKILL)
        await cluster.restarted("witness", "notifier", old)
        await cluster.healthy()
        assert await _findings(verify) >= {("rewritten", alpha), ("missing_producer", beta)}

        await replace(record[len(record) // 2 :])
        await _do(cluster, "audit", "acknowledge", "alpha", "beta", "witness", "--reason", "lost")
        await _verifies(cluster)

        await api("UPDATE", settings | {"max_msgs": 5})
        said = " ".join((await _do(cluster, "audit", "verify", "--no-signed")).split())
        assert "dropped its oldest events" in said
