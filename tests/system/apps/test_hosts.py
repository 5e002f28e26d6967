"""The installation on hosts that lack what it needs."""

import pytest

from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400)]

UNCHANGED = "! ls -d /opt/* /etc/holdfast /var/lib/holdfast* /usr/local/bin/* 2>/dev/null | grep ."


def test_deploy_names_what_is_missing_and_the_first_example_fails_over(tmp_path):
    with opened(tmp_path) as site:
        site.init()
        said = site.holdfast("deploy wheels", code=2)
        assert "alpha, beta, witness: has no Python" in said
        site.alpha.install(*manual.packages(said))
        site.on_each(lambda one: one.install("python3"), [site.beta, site.witness])
        said = site.holdfast("deploy wheels", code=2)
        python = site.beta.run("readlink /usr/bin/python3").strip()
        assert f"beta, witness: {python} cannot make an environment" in said
        site.on_each(lambda one: one.run(UNCHANGED), site.places)
        site.on_each(lambda one: one.install(*manual.packages(said)), [site.beta, site.witness])
        site.holdfast("deploy wheels")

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
