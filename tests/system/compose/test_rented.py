"""Hosts in containers, with a light witness and a routed address that follows a service."""

import json
from pathlib import Path

import pytest

from tests.hosts.network import OBSERVER
from tests.support import hetzner
from tests.support.compose_site import PLACES, compose_site, derived
from tests.support.containers import docker
from tests.system.guide.light_witness import THIS, attended

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1800), pytest.mark.part(2)]

FLOATING = "203.0.113.10"
SERVE = "setsid python3 -m http.server 8090 --directory /srv >/dev/null 2>&1 &"
GROUP = """
[groups.front]
nodes = ["alpha", "beta"]
follows.checks = [{{ kind = "http", url = "http://127.0.0.1:8090/" }}]
resources.address = {{ kind = "address", address = "{address}", routed_by = {routed_by} }}
"""


def test_the_address_follows_through_a_kill_a_power_cut_and_an_upgrade(image, tmp_path):
    newer, own = derived(image, "holdfast-newer:test"), f"holdfast:{THIS}"
    docker("tag", image, own)
    with (
        compose_site(tmp_path, [image, newer, own]) as site,
        hetzner.serving(tmp_path, OBSERVER) as project,
    ):
        desk, (alpha, beta, witness) = site.desk, site.places

        def follow(bundle, command):
            witness.put(Path(bundle), Path(bundle).name)
            witness.run(command)

        def served_by(host):
            desk.active_on(host.name)
            assert project.holder(FLOATING) == host.name
            assert f" {FLOATING}/" in host.run("ip -o address")

        desk.run(f"holdfast init {PLACES} --witness-as container --compose {image}")
        desk.run(f"echo {hetzner.TOKEN} | (umask 077; tee web/{{alpha,beta}}/hetzner)")
        project.token_file = Path("/etc/holdfast/secrets/hetzner")
        assert len(attended(site, "holdfast deploy", follow)) == 1
        for host in (alpha, beta):
            host.run(SERVE)
        desk.describe(GROUP.format(address=FLOATING, routed_by=json.dumps(project.routed_by)))
        desk.run("holdfast config apply web/cluster.toml --yes")
        site.bring_to_alpha()
        served_by(alpha)

        alpha.run("pkill -f 'http[.]server 8090'")
        served_by(beta)
        alpha.run(SERVE)
        desk.status()
        beta.cut_power()
        served_by(alpha)
        beta.boot()
        beta.run(SERVE)
        (before,) = desk.status()["groups"]

        assert attended(site, f"holdfast upgrade {newer}", follow) == []
        assert "recovery" in site.images("alpha")[newer]
        assert desk.status()["groups"][0]["epoch"] == before["epoch"]
