"""A standby gets PostgreSQL after Holdfast, and its empty database never meets the real one."""

import re

import pytest

from tests.support.debian import POSTGRESQL
from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(3)]
UNIT = f"postgresql@{POSTGRESQL}-main.service"
DROP_INS = f"/etc/systemd/system/{UNIT}.d"
AS_A_NEW_HOST = f"""
DEBIAN_FRONTEND=noninteractive apt-get purge -y -q 'postgresql*'
rm -rf {DROP_INS} /var/lib/postgresql /etc/postgresql
systemctl daemon-reload
systemctl restart holdfast@recovery
"""
UNGUARDED_START = f"rm -r {DROP_INS}; systemctl daemon-reload; systemctl start {UNIT}"
START_WITHOUT_SYSTEMD = f"""
systemd-run --unit=by-hand --service-type=forking \
    pg_ctlcluster --skip-systemctl-redirect {POSTGRESQL} main start
"""


def cure(site):
    """The command that a failing `status` names for the stray on beta."""

    def named():
        code, said = site.alpha.does("COLUMNS=500 holdfast status")
        return code == 1 and re.search(r"runs on beta .*? run `([^`]*)` there", said)

    return site.until("status names the stray", named, within=90)[1]


def test_the_package_is_installed_on_the_standby_after_holdfast(tmp_path):
    with opened(tmp_path) as site:
        prepare(site)
        beta, shop = site.beta, Scenario(site, APPLICATIONS["postgresql"](), Result())
        shop.install()
        with shop.client.writing():
            shop.protect()
            beta.run(AS_A_NEW_HOST)
            site.until("the guard", lambda: beta.does(f"test -d {DROP_INS}")[0] == 0)
            beta.install(*shop.application.packages)
            beta.run(shop.application.configure)
            assert beta.run(f"systemctl show -P ActiveEnterTimestampMonotonic {UNIT}") == "0\n"
            assert " down " in beta.run("pg_lsclusters")
            site.desk.status()

            for start in (START_WITHOUT_SYSTEMD, UNGUARDED_START):
                beta.run(start)
                beta.run(cure(site))
                site.until("it has ended", lambda: " down " in beta.run("pg_lsclusters"))
                site.desk.status()

            beta.run(UNGUARDED_START)
            assert " online " in beta.run("pg_lsclusters")
            shop.switch_over()
            with shop.step("stop and start"):
                site.holdfast(f"stop {shop.group}")
                site.holdfast(f"start {shop.group} --on beta")
            shop.switch_over()
