"""Bundles with a Compose project, on machines with an engine each: places change, versions too."""

import subprocess
import sys

import pytest

from tests.support.compose_site import PLACES, compose_site
from tests.support.containers import ROOT, docker
from tests.system.lab.machines import need
from tests.system.year.builds import RELEASED

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
SPARE = "10.77.0.4"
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


@pytest.fixture
def image():
    need("sshd", "ssh", "dockerd", "docker-compose", "nsenter")
    docker("build", "--quiet", "--tag", "holdfast-bundles:test", str(ROOT), timeout=900)
    return "holdfast-bundles:test"


def released_image():
    commit = RELEASED["0.1.0"]
    source = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True)
    tag = f"holdfast-bundles:{commit}"
    build = ["docker", "build", "--quiet", "--tag", tag, "-"]
    subprocess.run(build, input=source.stdout, check=True, timeout=900)
    return tag


def with_ledger(site):
    """The processes that serve it on alpha."""
    site.desk.describe(LEDGER)
    site.desk.run("holdfast config apply web/cluster.toml --yes")
    site.bring_to_alpha()
    return site.machines["alpha"].shell(PROCESSES)


def test_a_host_comes_and_goes(image, tmp_path):
    with compose_site(tmp_path, [image], ("alpha", "beta", "witness", "gamma")) as site:
        desk, (alpha, _, witness, gamma) = site.desk, site.machines.values()
        desk.run(f"holdfast init {PLACES} --compose {image}")
        witness.shell(f"{sys.executable} -m holdfast.console join {desk.home}/witness.tar.gz")
        desk.run("holdfast deploy")
        assert not witness.runs("recovery")
        before, containers = with_ledger(site), alpha.docker("ps", "--quiet")
        desk.run("holdfast deploy")
        assert alpha.docker("ps", "--quiet") == containers

        desk.run(f"holdfast node add gamma={SPARE}")
        assert [one["state"] for one in desk.status()["nodes"]] == ["alive"] * 3
        desk.run("holdfast node remove gamma")
        assert not gamma.docker("ps", "--all", "--quiet")
        assert not gamma.shell("ls /etc/holdfast; docker volume ls -q -f name=config")
        assert alpha.shell(PROCESSES) == before


def test_the_witness_is_replaced(image, tmp_path):
    with compose_site(tmp_path, [image], ("alpha", "beta", "witness", "spare")) as site:
        desk, (alpha, _, witness, spare) = site.desk, site.machines.values()
        desk.run(f"holdfast init {PLACES} --compose {image}")
        desk.run("holdfast deploy")
        before = with_ledger(site)
        desk.run(f"holdfast witness replace witness={SPARE}")
        assert spare.runs("decider")
        assert not witness.docker("ps", "--all", "--quiet")
        assert alpha.shell(PROCESSES) == before


def test_an_upgrade_from_released_bundles_stops_no_group(image, tmp_path):
    released = released_image()
    with compose_site(tmp_path, [image, released]) as site:
        desk, alpha = site.desk, site.machines["alpha"]
        desk.home.mkdir()
        run = ("run", "--rm", "--user=root", f"--volume={desk.home}:/out", released)
        docker(
            *run, "holdfast.console", "init", *PLACES.split(), "--out=/out", "--compose", released
        )
        for name, one in site.machines.items():
            one.shell(f"mkdir /etc/holdfast; tar -xf {desk.home}/{name}.tar.gz -C /etc/holdfast")
            one.compose("up", "--detach")
        desk.status()
        before = with_ledger(site)

        desk.run(f"holdfast upgrade {image}")
        assert list(site.images("alpha")) == [image]
        assert "web" in site.images("witness")[image]
        assert alpha.shell(PROCESSES) == before
        assert "give --move-if-needed" in desk.run(f"holdfast upgrade {released}", code=2)
