"""A cluster with TLS and a volume: what local users, terminals and NBD clients get from it."""

import contextlib
import json
import shutil
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from holdfast.console.provision.credentials import initialise
from holdfast.console.sandbox.demo.processes import run
from holdfast.console.sandbox.local_cluster import LocalCluster
from tests.support.cluster import HOSTS, eventually
from tests.support.cluster_fixture import running
from tests.support.nats import free_ports
from tests.support.volume_cluster import VolumeCluster
from tests.system.volumes.tools import need

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.chaos,
    pytest.mark.timeout(300),
]
PASSWORD = "correct-horse"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[VolumeCluster]:
    made = VolumeCluster(tmp_path_factory.mktemp("u"))
    config, (port,) = made.folder / "cluster.toml", free_ports(1)
    text = config.read_text().replace('.raw"\n', f'.raw"\nnbd_port = {port}\n')
    after = 'after = ["store"]\n'
    config.write_text(text.replace(after, f'{after}environment = {{ WORD = "{PASSWORD}" }}\n'))
    made.local = LocalCluster(config, made.local.state, on_report=made.reports.append)
    initialise(made.local.cluster, made.local.secrets, tls=True)
    async with running(made):
        yield made


async def test_no_file_with_content_is_open_to_other_users(cluster):
    await cluster.in_sync()
    modes, with_password = {}, set()
    for place in cluster.local.places.values():
        for path in place.state.glob("*/**/*"):
            with contextlib.suppress(FileNotFoundError):  # replaced meanwhile
                if path.is_file() and (content := path.read_bytes()):
                    modes[path] = path.stat().st_mode & 0o777
                    if PASSWORD.encode() in content:
                        with_password.add(path.suffix)
    assert ".plan" in with_password
    assert {str(path): oct(mode) for path, mode in modes.items() if mode != 0o600} == {}


async def test_control_characters_of_a_reason_are_spelled_out(cluster):
    reason = "a\x1b[2Jb\x9b2Jc\u202ed"
    code, said = await cluster.command("maintenance", "on", "--reason", reason, "--for", "10m")
    assert code == 0, said

    async def recorded():
        return "2Jb" in (await cluster.command("events", "--since", "all"))[1]

    await eventually(recorded, what="the request is in the record")
    for command in (["status"], ["maintenance", "list"], ["events", "--since", "all"]):
        _, said = await cluster.command(*command)
        assert "2Jb" in said
        assert not {"\x1b", "\x9b", "\u202e"} & set(said)
    _, record = await cluster.command("events", "--since", "all", "--json")
    assert any(
        json.loads(line)["data"].get("reason") == reason for line in record.split("\n") if line
    )
    code, said = await cluster.command("maintenance", "off")
    assert code == 0, said


async def test_a_client_is_served_while_it_is_named_and_listed(cluster, tmp_path):
    need("nbdinfo")
    code, said = await cluster.command("volume", "clients", "add", "backup")
    assert code == 0, said
    names = {"ca.pem": "ca-cert.pem", "client.pem": "client-cert.pem"}
    for ours, theirs in (names | {"client.key": "client-key.pem"}).items():
        shutil.copy(cluster.local.secrets / "nbd@backup" / ours, tmp_path / theirs)
    owner, described = await cluster.owner(), cluster.local.cluster
    port = described.volumes["ledger"].members[owner].nbd_port
    uri = f"nbds://{described.nodes[owner].address}:{port}/ledger?tls-certificates={tmp_path}"

    async def served():
        return (await run(["nbdinfo", "--size", uri], timeout=60))[0] == 0

    assert not await served()
    before = [cluster.pid(host, "storage_replication") for host in HOSTS]
    changed = tmp_path / "cluster.toml"
    text = (cluster.folder / "cluster.toml").read_text()
    changed.write_text(text.replace('mode = "sync"', 'mode = "sync"\nnbd_clients = ["nbd@backup"]'))
    code, said = await cluster.command("config", "apply", str(changed), "--yes")
    assert code == 0, said
    await eventually(served, what="the client is served")
    assert [cluster.pid(host, "storage_replication") for host in HOSTS] == before
    code, said = await cluster.command("volume", "clients", "remove", "backup")
    assert code == 0, said
    assert not await served()
