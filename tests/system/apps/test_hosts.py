"""The installation on hosts that lack what it needs."""

import pytest

from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400), pytest.mark.part(1)]

UNCHANGED = "! ls -d /etc/holdfast /var/lib/holdfast* /usr/local/bin/* 2>/dev/null | grep ."
NO_PYTHON = "! ls /usr/bin/python* 2>/dev/null"


def test_deploy_names_what_is_missing_and_the_first_example_fails_over(tmp_path):
    with opened(tmp_path) as site:
        site.init()
        assert "alpha, beta, witness: has no release" in site.holdfast("deploy", code=2)
        site.desk.run("mkdir old; touch old/holdfast-1.1.0-py3-none-any.whl")
        assert "PROCESSOR.tar.gz" in site.holdfast("deploy old", code=2)
        site.witness.run("mv /usr/bin/tar /root")
        site.beta.run("mount -t tmpfs -o size=100M small /opt")
        assert "beta: a release needs" in site.holdfast("deploy archives", code=2)
        site.beta.run("test ! -e /opt/holdfast-releases; umount /opt")
        assert "witness: lacks tar" in site.holdfast("deploy archives", code=2)
        site.witness.run("mv /root/tar /usr/bin")
        site.on_each(lambda one: one.run(UNCHANGED), site.places)
        site.holdfast("deploy archives")
        site.on_each(lambda one: one.run(NO_PYTHON), site.places)

        site.on_each(lambda one: one.install("nginx"), site.hosts)
        site.on_each(lambda one: one.run("hostname >/var/www/html/index.html"), site.hosts)
        site.beta.run("systemctl stop nginx")
        site.desk.run(manual.command("packages.md", "ssh root@10", {"10.0.0.": "10.9.0."}))

        def served_by():
            return site.desk.run("curl -s --max-time 2 http://10.9.0.10/", code=None).strip()

        assert served_by() == "alpha"
        site.alpha.cut_power()
        site.until("beta serves", lambda: served_by() == "beta")
        site.alpha.boot()
        site.desk.status()
