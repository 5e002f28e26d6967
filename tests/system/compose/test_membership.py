"""Machines and keys of a cluster in containers change, while its workload runs on."""

import json
import sys

import pytest
import tomlkit

from tests.hosts.network import OBSERVER
from tests.support.compose_site import PLACES, compose_site
from tests.support.proxy import chat_behind_a_proxy

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1800), pytest.mark.part(1)]
SPARE = "10.9.0.4"
LEDGER = """
[volumes.ledger]
driver = "replicated"
size = "64MiB"
members.alpha = { path = "/var/lib/holdfast/ledger.raw", port = 7100 }
members.beta = { path = "/var/lib/holdfast/ledger.raw", port = 7100 }

[groups.ledger]
nodes = ["alpha", "beta"]
resources.store = { kind = "volume", volume = "ledger" }

[groups.ledger.resources.web]
kind = "process"
command = ["python", "-m", "holdfast.ledger", "--listen", "127.0.0.1:8080", "--epoch", "{epoch}",
           "--nbd", "unix:/var/lib/holdfast/storage_replication/ledger/nbd.sock?export=ledger"]
checks = [{ kind = "http", url = "http://127.0.0.1:8080/healthz" }]
"""
PROCESSES = "pgrep -f 'holdfast[.]ledger'; pgrep -f 'replication[.]data_path'"
STARTED = "docker inspect --format '{{.Name}} {{.State.StartedAt}}' $(docker ps --quiet) | sort"
KEYS = "cd /etc/holdfast/secrets; sha256sum *.nk *.key ca.pem route.token"


@pytest.fixture(scope="module")
def deployed(image, tmp_path_factory):
    """The witness has joined by itself. gamma is a spare machine."""
    folder = tmp_path_factory.mktemp("site")
    with compose_site(folder, [image], ("alpha", "beta", "witness", "gamma")) as site:
        desk = site.desk
        desk.run(f"holdfast init {PLACES} --compose {image}")
        site["witness"].put(desk.home / "witness.tar.gz", "witness.tar.gz")
        site["witness"].run(f"{sys.executable} -m holdfast.console join witness.tar.gz")
        desk.run("holdfast deploy")
        desk.describe(LEDGER)
        desk.run("holdfast config apply web/cluster.toml --yes")
        site.bring_to_alpha()
        yield site


@pytest.fixture
def site(deployed):
    """No test may restart the ledger or its data path."""
    before = deployed["alpha"].run(PROCESSES)
    yield deployed
    deployed.desk.status()
    assert deployed["alpha"].run(PROCESSES) == before


def test_a_second_deploy_and_new_keys_restart_no_container(site):
    alpha = site["alpha"]
    assert not site["witness"].runs("recovery")
    started, keys = alpha.run(STARTED), alpha.run(KEYS)
    site.holdfast("deploy")
    site.holdfast("keys rotate --all --yes --no-pause")
    assert set(alpha.run(KEYS).splitlines()).isdisjoint(keys.splitlines())
    assert alpha.run(STARTED) == started


def test_the_witness_is_shut_out_and_admitted(site):
    alpha = site["alpha"]
    started = alpha.run(STARTED)
    site.holdfast("keys revoke witness")
    routes = json.loads(alpha.run("curl -fsS --noproxy '*' http://127.0.0.1:8222/routez"))
    assert {route["remote_name"] for route in routes["routes"]} == {"beta"}
    assert site["witness"].runs("decider")
    site.desk.status(lambda now: now["silent_voters"] == ["witness"])
    site.holdfast("keys admit witness")
    assert alpha.run(STARTED) == started


def test_a_channel_goes_through_a_proxy(site):
    with (
        chat_behind_a_proxy(site.desk, OBSERVER) as keys,
    ):
        site.desk.describe(f"[notifications.channels.chat]\n{tomlkit.dumps(keys)}")
        site.holdfast("config apply web/cluster.toml --yes")
        assert "accepted the test from witness" in site.holdfast("notify test chat")
        site.holdfast("config rollback --yes")


def test_a_host_comes_and_goes_and_then_replaces_the_witness(site):
    gamma = site["gamma"]
    site.holdfast(f"node add gamma={SPARE}")
    assert [node["state"] for node in site.desk.status()["nodes"]] == ["alive"] * 3
    site.holdfast("node remove gamma")
    assert not gamma.docker("ps", "--all", "--quiet")
    assert not gamma.run("ls /etc/holdfast; docker volume ls -q -f name=config")

    gamma.run("docker volume ls -q | xargs -r docker volume rm")
    site.holdfast(f"witness replace witness={SPARE}")
    assert gamma.runs("decider")
    assert not site["witness"].docker("ps", "--all", "--quiet")
