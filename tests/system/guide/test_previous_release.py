"""A cluster of 1.0.0 is refused, and reaches this version by the way that the refusals name."""

import json
import re

import pytest

from holdfast.console.deploy.machine import UNITS
from tests.support import builds
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400), pytest.mark.part(1)]

GROUPS = """
[volumes.data]
driver = "replicated"
size = "16MiB"
members.alpha = { path = "/srv/data.raw", port = 7801 }
members.beta = { path = "/srv/data.raw", port = 7801 }
[groups.web]
nodes = ["alpha", "beta"]
resources.store = { kind = "volume", volume = "data" }
resources.server = { kind = "process", command = ["sleep", "7777"] }
"""
FILE = "/etc/holdfast/cluster.toml"
STATE = f"""systemctl show -P InvocationID holdfast-bus holdfast@failover_decider
find {FILE} /etc/holdfast/secrets {UNITS} -type f -exec sha256sum {{}} + | sort"""


def test_an_older_cluster_is_refused_until_it_has_gone_through_the_previous_release(tmp_path):
    older, previous = builds.previous("1.0.0", "239e8530"), builds.previous()
    with opened(tmp_path) as site:
        desk, alpha, beta = site.desk, site.alpha, site.beta

        def refusal(command):
            """Return the error of a command, which must have changed nothing."""
            before = site.on_each(lambda one: one.run(STATE), site.places)
            said = site.holdfast(f"{command} --json 2>>refusals", code=2)
            (error,) = json.loads(said)["errors"]
            assert site.on_each(lambda one: one.run(STATE), site.places) == before
            return error

        def save_configuration(error):
            desk.run(re.search("`(holdfast config show .*?)`", error["cure"])[1])

        def owner():
            return json.loads(site.holdfast("status --json", code=None))["groups"][0]["owner"]

        site.on_each(lambda one: one.install("python3-venv"), site.places)
        site.init()
        (tmp_path / "own.toml").write_text((desk.home / "cluster.toml").read_text() + GROUPS)
        command = older.holdfast
        desk.run(f"rm -r {desk.home}; {command} init --config {tmp_path}/own.toml --tls --bundles")
        desk.run(f"{command} deploy {older.package}")

        site.witness.run("systemctl stop 'holdfast@*' holdfast-bus")
        for refused in ("upgrade archives", "deploy"):
            error = refusal(refused)
            assert error["place"] == "alpha, beta, witness"
            assert ("1.0.0" in error["problem"], "1.1.0" in error["cure"]) == (True, True)
        beta.put(desk.home / "beta.tar.gz", "/root/beta.tar.gz")
        code, said = beta.does("/opt/holdfast-releases/[2-9]*/bin/holdfast join /root/beta.tar.gz")
        assert (code, "runs 1.0.0" in said) == (2, True), said
        desk.run(f"{command} deploy")

        command = previous.holdfast
        desk.run(f"{command} upgrade {previous.package}")
        first = owner()
        error = refusal("upgrade archives")
        assert (error["place"], "volume data" in error["problem"]) == (first, True)
        desk.run(f"{command} node drain {first}")
        site.until(
            "nothing of 1.0.0 runs",
            lambda: not site[first].run("grep -las 'releases/1[.]0[.]0' /proc/*/cmdline || true"),
        )
        desk.run(f"{command} node ready {first}")

        desk.run(f"{command} config apply {tmp_path}/own.toml --yes")
        for host, line in ((alpha, "fence_window = 90"), (beta, "fence_limit = 2")):
            host.run(f"sed -i '/^.cluster.$/a {line}' {FILE}")
        error = refusal("upgrade archives")
        assert (error["place"], "cluster.fence_window = 90" in error["problem"]) == ("alpha", True)
        save_configuration(error)
        desk.run("sed -i '/^.cluster.$/a fence_window = 90' FILE; holdfast config apply FILE --yes")
        error = refusal("upgrade archives")
        assert (error["place"], "cluster.fence_limit = 2" in error["problem"]) == ("beta", True)
        save_configuration(error)
        desk.run(f"ssh root@{beta.address()} 'cat >{FILE}' <FILE")

        site.holdfast("upgrade archives")
        shown = site.holdfast("config show")
        assert ("fence_window = 90" in shown, "fence_limit" in shown) == (True, False)
        assert refusal("upgrade --to 1.0.0")["place"] == "--to"

        beta.run(f"sed -i '/^.cluster.$/a fence_limit = 2' {FILE}")
        site.until(
            "status names the edit",
            lambda: "cluster.fence_limit" in site.holdfast("status", code=None),
        )
