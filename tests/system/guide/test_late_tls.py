"""A cluster of 1.1.0 without TLS gets it as docs/upgrading.md says, while its group runs."""

import pytest

from tests.support import builds
from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(1)]

GROUPS = """
[groups.web]
nodes = ["alpha", "beta"]
resources.server = { kind = "process", command = ["sleep", "7777"] }
"""
PROCESS = "grep -las '^sleep.7777' /proc/[0-9]*/cmdline || true"


def test_a_cluster_without_tls_is_refused_until_it_has_it(tmp_path):
    old = builds.previous()
    with opened(tmp_path) as site:
        desk, released = site.desk, old.holdfast

        def follow(start):
            return desk.run(manual.command("upgrading.md", start))

        def find_processes():
            return [host.run(PROCESS).split() for host in site.hosts]

        site.on_each(lambda one: one.install("python3-venv"), site.places)
        site.init()
        text = (desk.home / "cluster.toml").read_text() + GROUPS
        (tmp_path / "own.toml").write_text(text)
        desk.run(f"rm -r {desk.home}; {released} init --config {tmp_path}/own.toml")
        desk.run(f"{released} init --config {tmp_path}/own.toml --bundles")
        desk.run(f"{released} deploy {old.package}")
        assert not (desk.home / "operator/ca.pem").exists()
        before = find_processes()
        assert sum(map(len, before)) == 1

        (tmp_path / "own.toml").write_text(text.replace("7777", "7778"))
        assert "Switch TLS on" in site.holdfast("status", code=1)
        for refused in ("upgrade archives", "deploy", f"config apply {tmp_path}/own.toml --yes"):
            assert "Switch TLS on" in site.holdfast(refused, code=2)

        follow("holdfast maintenance on --network")
        stop = manual.command("upgrading.md", "systemctl stop")
        site.on_each(lambda one: one.run(stop), site.places)
        for start in ("holdfast init --tls", "holdfast deploy", "holdfast maintenance off"):
            follow(start)
        site.holdfast("upgrade archives")
        site.holdfast("keys rotate --all --yes")
        site.until("it is healthy", lambda: "healthy" in site.holdfast("status", code=None))
        assert "tls {" in site.witness.run("cat /etc/holdfast/bus/routes.conf")
        assert find_processes() == before
