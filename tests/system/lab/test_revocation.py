"""Shutting places out, and the upgrade to a list of keys: under systemd and in containers."""

import json

import pytest

from holdfast.console.deploy.bundle import read_package
from holdfast.console.deploy.machine import RELEASES
from tests.support import compose_site
from tests.system.lab.test_deploy import INIT, PLACES, SERVICES, WORKLOAD, site, software  # noqa: F401
from tests.system.lab.test_deploy_compose import image  # noqa: F401

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
WITHOUT_LIST = "2e787eb7"
"""The last release that knows no list of keys."""
GROUP = """
[groups.work]
nodes = ["alpha", "beta"]
[groups.work.resources.program]
kind = "process"
command = ["/bin/sleep", "86400"]
environment = { PASSWORD = "only-in-the-cluster-file" }
"""
ROUTES = """python3 -c 'import json, urllib.request as u
print(*sorted({r["remote_name"] for r in json.load(u.urlopen("http://127.0.0.1:8222/routez"))["routes"]}))'"""


def behind(desk):
    lines = json.loads(desk.run("holdfast doctor --json", code=None))["lines"]
    return [one["places"] for one in lines if (one["check"], one["result"]) == ("keys", "fail")]


def test_deploy_finishes_a_revocation_that_a_place_has_missed(tmp_path, software):  # noqa: F811
    wheels = software.preinstalled(software.present())
    with site(tmp_path, software, *PLACES, "delta") as (desk, alpha, _, witness, delta):
        desk.run(f"{INIT} --node delta=10.9.0.4 --operator delta")
        desk.describe(GROUP)
        desk.run(f"holdfast deploy {wheels}; cp -a web older")
        desk.active_on("alpha")
        before = alpha.run(f"{WORKLOAD}; {SERVICES}")
        key = delta.run("cat /etc/holdfast/secrets/server.key")

        witness.run("pkill -F /run/sshd.pid")
        said = desk.run("holdfast keys revoke delta", code=1)
        assert "witness still has the old keys" in said
        assert "delta has the operator's key" in said
        assert "environment.PASSWORD" in said
        assert "delta" not in alpha.run(ROUTES)
        assert "delta" in witness.run(ROUTES)
        assert behind(desk) == [["witness"]]

        witness.run(desk.sshd)
        assert "newer list of keys" in desk.run("holdfast deploy --state older", code=2)
        desk.run("holdfast deploy")
        assert "delta" not in witness.run(ROUTES)
        assert behind(desk) == []
        assert delta.does("test -e /etc/holdfast/secrets/system.token")[0]

        newer = r"""sed '/^\[groups\.[a-z]*\]$/a failback = "automatic"' web/cluster.toml"""
        desk.run(f"{newer} >new.toml; holdfast config apply new.toml --yes")
        desk.run("holdfast keys admit delta")
        desk.status()
        assert "failback" in delta.run("cat /etc/holdfast/cluster.toml")
        assert delta.run("cat /etc/holdfast/secrets/server.key") != key
        delta.run("test ! -e /etc/holdfast/secrets/operator")
        assert alpha.run(f"{WORKLOAD}; {SERVICES}") == before


def test_a_removed_host_keeps_no_secret_and_no_valid_key(tmp_path, software):  # noqa: F811
    wheels = software.preinstalled(software.present())
    with site(tmp_path, software, *PLACES, "delta") as (desk, alpha, _, _, delta):
        desk.run(f"{INIT} --node delta=10.9.0.4; holdfast deploy {wheels}")
        desk.describe(GROUP)
        desk.run("holdfast config apply web/cluster.toml --yes")
        desk.active_on("alpha")
        search = "grep -rl only-in-the-cluster-file /etc/holdfast /var/lib/holdfast* || true"
        assert delta.run(search)
        listed = json.loads(desk.run("holdfast keys list --json"))["holders"]
        (old,) = [[*one["keys"], *one["pins"]] for one in listed if one["name"] == "delta"]
        workload = alpha.run(WORKLOAD)
        desk.run("holdfast node remove delta")
        assert not delta.run(search)
        revoked = json.loads(alpha.run("cat /etc/holdfast/secrets/pins.json"))["revoked"]
        assert set(old) == set(revoked)
        assert alpha.run(WORKLOAD) == workload


def test_a_released_cluster_gets_the_list_and_can_go_back(tmp_path, software):  # noqa: F811
    old, new = map(software.preinstalled, (software.released(WITHOUT_LIST), software.present()))
    mounted = f'mount --bind {software.releases.parent} /opt; exec "$@"'
    earlier = (
        f"unshare --mount sh -ec '{mounted}' sh {RELEASES}/{read_package(old)['release']}-host"
    )
    with site(tmp_path, software, *PLACES) as (desk, *places):
        desk.run(f"{earlier}/bin/{INIT}")
        desk.describe(GROUP)
        desk.run(f"{earlier}/bin/holdfast deploy {old}")
        desk.active_on("alpha")
        workload = places[0].run(WORKLOAD)
        # The key folder gets other certificates than beta has, and none of the witness.
        desk.run(f"rm -r web/beta; {earlier}/bin/holdfast init --renew; rm -r web/witness")
        desk.run(f"holdfast upgrade {new}")
        for one in places:
            one.run("grep -q pinned_certs /etc/holdfast/bus/routes.conf")
            one.run("test -s /etc/holdfast/secrets/operators.json")
        desk.run(f"holdfast upgrade {old}")
        assert places[0].run(WORKLOAD) == workload


def test_a_place_in_containers_is_shut_out_and_admitted(image, tmp_path):  # noqa: F811
    with compose_site.compose_site(tmp_path, [image]) as containers:
        desk, (alpha, _, witness) = containers.desk, containers.machines.values()
        desk.run(f"holdfast init {compose_site.PLACES} --compose {image}")
        desk.describe(GROUP)
        desk.run("holdfast deploy")
        desk.active_on("alpha")
        before = alpha.docker("ps", "--quiet")
        desk.run("holdfast keys revoke witness")
        assert alpha.shell(ROUTES).split() == ["beta"]
        assert witness.runs("decider")
        desk.status(lambda now: now["silent_voters"] == ["witness"])
        desk.run("holdfast keys admit witness")
        desk.status()
        assert alpha.docker("ps", "--quiet") == before
