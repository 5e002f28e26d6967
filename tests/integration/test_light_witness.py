"""A light witness alone on this machine takes keys and a layout over its own bus."""

import hashlib
import subprocess
import sys

import pytest

from holdfast.client.configurations import ask_place
from holdfast.client.connection import connected
from holdfast.config.light_witness import PROGRAM
from holdfast.console.deploy import bundle, installer, sealing
from holdfast.console.deploy.flags import AS_BEFORE, Layout, Light
from holdfast.console.deploy.home import Home, create_home
from holdfast.console.light_witness.supervisor import BUNDLE
from holdfast.console.provision import shutting_out
from holdfast.wire.configurations import PlaceRequest
from tests.support.cluster import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
def home(tmp_path):
    nodes, light = ("alpha=127.0.89.1", "beta=127.0.89.2"), Light(witness_as="container")
    layout = Layout(node=nodes, witness="witness=127.0.89.3", light=light, lease_only=True)
    create_home(tmp_path / "keys", None, layout, AS_BEFORE, renew=False, names={})
    program = [sys.executable, "-m", PROGRAM, "--folder", tmp_path / "witness"]
    given = (tmp_path / "keys/witness.tar.gz").read_bytes()
    subprocess.run([*program, "install", "holdfast-holdfast-witness"], input=given, check=True)
    with subprocess.Popen([*program, "run"]) as supervisor:
        yield Home(tmp_path / "keys")
        supervisor.terminate()
    assert supervisor.returncode == 0


async def test_it_takes_only_what_an_operator_has_signed(home, tmp_path):
    text = home.text()
    remote, first = home.remote(text, "witness"), home.bundle(text, "witness")
    await eventually(remote.installed, "an answer", timeout=60)
    shutting_out.shut_out(home.path, "beta")
    files = home.bundle(text, "witness")

    sealed = sealing.seal(bundle.packed(files), files["secrets/server.pem"].encode())
    order = PlaceRequest(place="witness", install=hashlib.sha256(sealed).hexdigest())
    async with connected(home.which) as bus:
        assert (await ask_place(bus, order)).problems == ["the bundle has not arrived"]
        await ask_place(bus, PlaceRequest(place="witness", bundle=sealed))
        bus.signer = None
        assert "only signed requests" in (await ask_place(bus, order)).problems[0]
    assert bundle.read(tmp_path / "witness" / BUNDLE) == first

    moved = f'{text}\n[witnesses.arbiter]\naddress = "127.0.89.4"\n'
    home.make_keys(bundle.parsed(moved))
    files = home.bundle(moved, "witness")
    await remote.run(installer.install_keys, files)
    routes = tmp_path / "witness/state/nats/routes.conf"
    assert ("127.0.89.2" in routes.read_text(), "127.0.89.4" in routes.read_text()) == (
        False,
        False,
    )
    await remote.run(installer.start, files, "", [])
    assert "127.0.89.4" in routes.read_text()
    assert await remote.run(installer.check, files, "") == []
