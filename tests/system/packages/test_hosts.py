"""The deb on booted hosts: the first installation, and the upgrade of Debian."""

import shutil

import pytest

from tests.hosts import power
from tests.support.debian import SUITE
from tests.system.apps import manual
from tests.system.apps.applications.postgresql import PostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario
from tests.system.apps.site import OWN_VALUES, opened

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(5400),
    pytest.mark.skipif(SUITE != "bookworm", reason="the manual's hosts have Debian 12"),
]

HOME, GROUP = "/root/shop", "postgresql-15-main"
STEPS = ("node drain", "full-upgrade", "node ready", "holdfast rehearse")
YES = "export DEBIAN_FRONTEND=noninteractive; yes '' | "
"""The operator takes each question's default."""
SERVICES = "systemctl show --property InvocationID 'holdfast*' 'postgresql@15-main'"


def seat_operator(site, deb):
    """alpha gets the package's file, and the operator's ssh key."""
    home = site.alpha.files / "root"
    shutil.copy(deb, home)
    shutil.copy(site.folder / "ssh/user", home / ".ssh/id_ed25519")
    shutil.copy(site.folder / "ssh/known", home / ".ssh/known_hosts")


@pytest.mark.part(2)
def test_four_commands_protect_a_database_on_blank_hosts(tmp_path, deb):
    starts = ("apt-get", "holdfast init --name", "holdfast deploy --state", "holdfast protect")
    page = "\n".join(manual.command("install.md", start) for start in starts)
    for example, own in (OWN_VALUES | manual.WITHOUT_MAIL).items():
        page = page.replace(example, own)
    install, init, deploy, protect = page.splitlines()
    with opened(tmp_path) as site:
        alpha, beta, database = site.alpha, site.beta, PostgreSQL()
        site.on_each(lambda one: one.install("sudo", *database.packages), site.hosts)
        site.on_each(lambda one: one.run(database.configure), site.hosts)
        alpha.run(database.populate)
        beta.run(database.standby)
        for one in site.places:
            one.run("! command -v python3 && ! command -v nbdfuse")
            shutil.copy(power.AGENT, one.files / "usr/sbin")
        seat_operator(site, deb)

        before = alpha.run(SERVICES)
        alpha.run(YES + install, within=1200)
        assert alpha.run(SERVICES) == before
        alpha.run(init)
        alpha.run(deploy, within=1800)
        site.on_each(lambda one: one.run("ls /etc/ssl/certs/ca-certificates.crt"), site.places)
        shutil.copytree(alpha.files / HOME[1:], site.desk.home)  # for the test to watch
        scenario = Scenario(site, database, Result())
        scenario.group = GROUP
        with scenario.client.writing():
            with scenario.step("protect"):
                assert "\npassed: " in alpha.run(f"{protect} --yes", within=900)
                scenario.client.address = scenario.address
            scenario.cut_power()
            scenario.switch_over()
            with scenario.step("reinstall and remove the package"):
                before = alpha.run(SERVICES)
                alpha.run(f"{YES}{install} --reinstall", within=1200)
                code, said = alpha.does("apt-get purge -y holdfast")
                assert (code, "is a place of a cluster" in said) == (100, True), said
                assert alpha.run(SERVICES) == before
        # As on RHEL, whose sudo does not search /usr/local/bin.
        alpha.run("sudo env PATH=/usr/sbin:/usr/bin holdfast status")
        site.on_each(lambda host: host.run("command -v nbd-client"), site.hosts)


@pytest.mark.part(1)
def test_debian_13_needs_no_repair(tmp_path):
    with opened(tmp_path) as site:
        site.beta.run("adduser --system --group past")
        site.deploy()
        scenario = Scenario(site, PostgreSQL(), Result())
        scenario.install()
        with scenario.client.writing():
            scenario.protect()
            shutil.copytree(site.desk.home, site.alpha.files / HOME[1:])
            upgrade_debian(scenario, site.beta)
            scenario.cut_power()


def as_operator(site, command, *, within=1800):
    return site.alpha.run(f"export HOLDFAST_HOME={HOME}; {command}", within=within)


def program(place):
    """The command line and the file of a running service's Python."""
    pid = "$(systemctl show -P MainPID holdfast@failover_decider)"
    return place.run(f"tr '\\0' ' ' </proc/{pid}/cmdline; readlink /proc/{pid}/exe")


def upgrade_debian(scenario, place):
    site, before = scenario.site, program(place)
    drain, system, again, rehearse = (
        [line.strip().replace("beta", place.name) for line in one.splitlines()]
        for one in (manual.block("upgrading.md", word) for word in STEPS)
    )
    with scenario.step(f"Debian 13 on {place.name}"):
        as_operator(site, *drain)
        scenario.owner = site.alpha
        assert system.pop() == "reboot"
        for line in [*system, "apt-get autoremove"]:
            place.run(YES + line, within=2400)
        place.shut_down(within=300)
        place.boot()
        as_operator(site, *again)
        site.desk.status()
        assert program(place) == before
        assert "passed: " in as_operator(site, rehearse[0].replace("GROUP", GROUP))
