"""A cluster that the released version has installed is upgraded while a client commits."""

import pytest

from tests.support.debian import WHOLE
from tests.system.apps import software
from tests.system.apps.site import opened
from tests.system.whole.cluster import GROUP, Cluster, command

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(not WHOLE, reason="needs WHOLE=trixie or WHOLE=bookworm"),
]

RELEASED = "239e8530"
"""The commit of version 1.0.0."""


def test_an_upgrade_cures_the_attached_device_and_restarts_no_database(tmp_path, tmp_path_factory):
    old = software.deb_of_commit(RELEASED)
    new = software.deb(tmp_path_factory.mktemp("deb"))
    with opened(tmp_path, wheels=False) as site:
        cluster = Cluster(site)
        cluster.prepare()
        cluster.install_package(old)
        cluster.init()
        cluster.deploy()
        with cluster.client.writing():
            cluster.protect()
            upgrade(cluster, new)
            cluster.write_under_signals()
            with cluster.step("switchover"):
                cluster.type(f"holdfast switchover {GROUP}")
                cluster.await_takeover()
            cluster.healthy()
            cluster.type("holdfast audit verify")


def upgrade(cluster, deb):
    scheduler = f"cat /sys/block/{cluster.mount()[0].removeprefix('/dev/')}/queue/scheduler"
    assert "[none]" not in cluster.owner.run(scheduler)
    started = cluster.database_started()
    with cluster.step("upgrade"):
        cluster.install_package(deb)
        cluster.type(command("upgrading.md", "holdfast upgrade --state"))
    assert cluster.database_started() == started
    assert "Installation of Holdfast" in cluster.standby.run("journalctl _PID=1 --grep [.]scope")
    assert "[none]" in cluster.owner.run(scheduler)
    log = cluster.owner.run("journalctl --unit holdfast@recovery --grep /dev/nbd")
    assert "That is corrected" in log
    assert "cannot be corrected" not in log
    cluster.healthy()
