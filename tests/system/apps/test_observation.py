"""What is only seen in a running service: later data, and a standby that behaves differently."""

import re

import pytest

from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(3)]
UPLOAD = (
    """echo '<?php file_put_contents("/srv/$_GET[to]/letter", "dear");' >/var/www/html/up.php"""
)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        prepare(made)
        yield made


def protected(site, name):
    scenario = Scenario(site, APPLICATIONS[name](), Result())
    scenario.install()
    with scenario.client.writing():
        scenario.protect()
    return scenario


@pytest.fixture(scope="module")
def apache(site):
    return protected(site, "apache")


def said(site, arguments, code=None):
    return " ".join(site.holdfast(arguments, code=code).split())


def test_a_missing_module_differs_and_fails_the_rehearsal(site, apache):
    site.beta.run("phpdismod mysqli")
    assert "20-mysqli.ini (missing on beta)" in said(site, "try apache2")
    assert "status 500" in said(site, "rehearse apache2", 1)
    site.beta.run("phpenmod mysqli")
    site.holdfast("rehearse apache2")


def test_another_answer_than_productions_fails_the_rehearsal(site, apache):
    site.beta.run("mv /var/www/html /var/www/away")
    assert "status 404, and production with HTTP status 200" in said(site, "rehearse apache2", 1)
    site.beta.run("mv /var/www/away /var/www/html")
    site.holdfast("rehearse apache2")


def test_a_write_just_before_a_restart_of_recovery_is_reported(site, apache):
    site.alpha.run(f"{UPLOAD}; install -d -o www-data /srv/early")
    assert "cannot all be observed" not in said(site, "try apache2 --json")
    site.desk.run(f"curl -fsS --noproxy '*' {apache.address}/up.php?to=early")
    # The search of the disks leaves out the files of root.
    site.alpha.run("chown -R root /srv/early; systemctl restart holdfast@recovery")
    site.until("reported", lambda: "/srv/early" in said(site, "status --json"), within=60)
    site.alpha.run("rm -r /srv/early")
    site.until("withdrawn", lambda: "/srv/early" not in said(site, "status --json"), within=60)


def test_an_old_file_is_reported_unless_the_standby_has_it_too(site, apache):
    old = "install -d -o mysql {0}; echo x >{0}/f; chown mysql {0}/f; touch -d 2001-01-01 {0}/f"
    site.on_each(lambda host: host.run(old.format("/opt/code")), site.hosts)
    site.alpha.run(old.format("/opt/archive"))
    site.holdfast("try apache2")
    site.until("reported", lambda: "/opt/archive" in said(site, "status --json"), within=120)
    assert "/opt/code" not in said(site, "status --json")
    assert site.alpha.does("holdfast protect apache2 --yes")[0] == 1
    site.alpha.run("holdfast protect apache2 --leave /opt/archive --yes")
    site.desk.status()


def test_a_later_write_is_reported_with_the_command_that_moves_it(site, apache):
    def reported(folder):
        site.alpha.run(f"{UPLOAD}; install -d -o www-data -g mysql /srv/{folder}")
        site.desk.run(f"curl -fsS --noproxy '*' {apache.address}/up.php?to={folder}")
        pattern = rf"`(holdfast protect [^`]*/srv/{folder})`"
        return site.until("reported", lambda: re.search(pattern, said(site, "status")), within=60)[
            1
        ]

    site.alpha.run(reported("own").replace("--data", "--leave") + " --yes")
    site.desk.status()
    command = reported("uploads")
    site.alpha.run("systemctl restart holdfast@recovery")
    site.until("it is still known", lambda: command in said(site, "try apache2 --json"))
    with apache.client.writing():
        with apache.step("add the folder"):
            site.alpha.run(f"{command} --yes")
        assert "nothing is changed" in site.alpha.run(f"{command} --yes")
        apache.cut_power()
    assert site.beta.run("cat /srv/uploads/letter; stat -c %G /srv/uploads") == "dearmysql\n"
    site.holdfast("stop apache2")


def test_another_data_path_on_the_standby_fails_the_rehearsal(site):
    protected(site, "bind")
    site.beta.run("sed -i s/shop.zone/other.zone/ /etc/bind/named.conf.local")
    assert "does not use /var/lib/bind/shop.zone" in said(site, "rehearse named", 1)
    site.beta.run("sed -i s/other.zone/shop.zone/ /etc/bind/named.conf.local")
    site.holdfast("rehearse named")


def test_a_new_database_beside_the_real_one_fails_the_rehearsal(site):
    protected(site, "rabbitmq")
    site.alpha.run("EDITOR='sed -i /^host_name/d' holdfast config edit --yes")
    assert "uses /var/lib/rabbitmq/mnesia/rabbit@beta" in said(site, "rehearse rabbitmq-server", 1)
