"""A cluster of the previous release is upgraded while a client commits, and goes back."""

import pytest

from tests.support.builds import PREVIOUS, PREVIOUS_COMMIT, THIS
from tests.support.debian import WHOLE
from tests.system.apps import software
from tests.system.apps.site import opened
from tests.system.whole.cluster import GROUP, Cluster, command

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(not WHOLE, reason="needs WHOLE=trixie or WHOLE=bookworm"),
    pytest.mark.part(1),
]


def test_an_upgrade_and_the_way_back_lose_nothing(tmp_path, tmp_path_factory):
    old = software.deb_of_commit(PREVIOUS_COMMIT)
    new = software.deb(tmp_path_factory.mktemp("deb"))
    with opened(tmp_path, archives=False) as site:
        cluster = Cluster(site)
        cluster.prepare()
        cluster.install_package(old)
        cluster.init()
        cluster.deploy()
        with cluster.client.writing():
            cluster.protect()
            cluster.install_package(new)
            change_version(cluster, "holdfast upgrade --state", THIS)
            assert "Installation of Holdfast" in cluster.standby.run(
                "journalctl _PID=1 --grep [.]scope"
            )
            switch_over(cluster)
            change_version(cluster, "/usr/bin/holdfast upgrade --to", PREVIOUS)
            switch_over(cluster)
            cluster.type("holdfast audit verify")


def change_version(cluster, beginning, version):
    started = cluster.database_started()
    with cluster.step(f"change to {version}"):
        cluster.type(command("upgrading.md", beginning))
    assert cluster.database_started() == started
    for place in cluster.site.places:
        pid = "$(systemctl show -P MainPID holdfast@failover_decider)"
        assert f"/holdfast-releases/{version}-" in place.run(f"cat /proc/{pid}/cmdline")
    cluster.healthy()


def switch_over(cluster):
    """The step compares the database with what the client has committed."""
    with cluster.step("switchover"):
        cluster.type(f"holdfast switchover {GROUP}")
        cluster.await_takeover()
    cluster.healthy()
