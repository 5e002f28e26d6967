"""Operators' keys through an upgrade, under systemd."""

import json

import pytest

from holdfast.console.deploy.bundle import read_package
from holdfast.console.deploy.machine import RELEASES
from tests.system.lab.test_deploy import (  # noqa: F401
    GROUP,
    INIT,
    PLACES,
    SERVICES,
    WORKLOAD,
    site,
    software,
)
from tests.system.lab.test_revocation import WITHOUT_LIST

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
REPLACE_KEY = """rm web/operator/operator.nk
sed -i 's/"operator":/"operator-2025":/' web/public_keys.json"""
"""As the manual of earlier versions has it."""


def key_of(folder):
    return json.loads((folder / "public_keys.json").read_text())["operator"]


def operators(desk):
    listed = json.loads(desk.run("holdfast operator list --json"))
    return {(o["name"], o["state"]) for o in listed["operators"]}, listed["unsigned_requests"]


def test_a_former_key_is_retired_by_the_upgrade_and_the_shared_one_later(tmp_path, software):  # noqa: F811
    old, new = map(software.preinstalled, (software.released(WITHOUT_LIST), software.present()))
    mounted = f'mount --bind {software.releases.parent} /opt; exec "$@"'
    release = f"{RELEASES}/{read_package(old)['release']}-host"
    earlier = f"unshare --mount sh -ec '{mounted}' sh {release}/bin/holdfast"
    with site(tmp_path, software, *PLACES) as (desk, alpha, *others):
        desk.run(f"{INIT.replace('holdfast', earlier)} --operator alpha; {earlier} deploy {old}")
        # From another folder, so that only the record proves this configuration.
        desk.run("cp -a web colleague")
        (tmp_path / "new.toml").write_text((desk.home / "cluster.toml").read_text() + GROUP)
        desk.run(f"{earlier} config apply new.toml --yes --state colleague")
        desk.active_on("alpha")
        workload = alpha.run(WORKLOAD)
        desk.run(f"{REPLACE_KEY}; {earlier} init")
        for one in (alpha, *others):
            one.run(f"cp {desk.home}/public_keys.json /etc/holdfast/secrets/")
            was, now = (key_of(tmp_path / name) for name in ("colleague", "web"))
            one.run(f"sed -i s/{was}/{now}/ /etc/holdfast/bus/nats.conf")
            one.run("systemctl reload holdfast-bus")
        desk.status()

        desk.run(f"holdfast upgrade {new}")
        assert operators(desk) == ({("shared", "active"), ("operator-2025", "retired")}, True)
        assert "signed anew" in desk.run("holdfast config history")

        services = alpha.run(SERVICES)
        desk.run("holdfast operator add ann; mv web/operator@ann ann")
        desk.run("echo '# by Ann' >> new.toml; holdfast config apply new.toml --yes --state ann")
        alpha.run("test -e /etc/holdfast/secrets/operator/operator.nk")
        desk.run("holdfast operator remove shared; holdfast audit verify --state ann")
        alpha.run("test ! -e /etc/holdfast/secrets/operator")
        assert operators(desk)[1] is False
        assert alpha.run(SERVICES) == services

        assert "older than signed requests" in desk.run(f"holdfast upgrade {old}", code=2)
        assert alpha.run(SERVICES) == services
        desk.status()
        assert alpha.run(WORKLOAD) == workload
