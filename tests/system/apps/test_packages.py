"""The deb on booted hosts: the first installation, and the upgrades of Holdfast and of Debian."""

import shutil

import pytest

from tests.hosts import power
from tests.support.debian import SUITE
from tests.support.documents import DOCS, blocks
from tests.system.apps import manual, software
from tests.system.apps.applications.postgresql import PostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario
from tests.system.apps.site import OWN_VALUES, opened
from tests.system.year import builds

pytestmark = [
    pytest.mark.apps,
    pytest.mark.timeout(5400),
    pytest.mark.skipif(SUITE != "bookworm", reason="the manual's hosts have Debian 12"),
]

HOME, GROUP = "/root/shop", "postgresql-15-main"
YES = "export DEBIAN_FRONTEND=noninteractive; yes '' | "
"""The operator takes each question's default."""
SERVICES = "systemctl show --property InvocationID 'holdfast*' 'postgresql@15-main'"


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    return software.deb(tmp_path_factory.mktemp("deb"))


def seat_operator(site, deb):
    """alpha gets the package's file, and the operator's ssh key."""
    home = site.alpha.files / "root"
    shutil.copy(deb, home)
    shutil.copy(site.folder / "ssh/user", home / ".ssh/id_ed25519")
    shutil.copy(site.folder / "ssh/known", home / ".ssh/known_hosts")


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
        said = alpha.run(deploy, within=1800)
        assert "witness: installing with apt-get what it lacks for python\n" in said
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


def test_a_cluster_from_wheels_changes_to_the_package_and_then_to_debian_13(tmp_path, deb):
    old = builds.build([*builds.RELEASED][-1])
    with opened(tmp_path) as site:
        alpha, beta, command = site.alpha, site.beta, tmp_path / "ssh/holdfast"
        beta.run("adduser --system --group past")
        site.on_each(lambda one: one.install("python3-venv"), site.places)
        command.symlink_to(old.environment / "bin/holdfast")
        site.init()
        site.holdfast(f"deploy {old.wheels}")
        command.unlink()
        scenario = Scenario(site, PostgreSQL(), Result())
        scenario.install()
        with scenario.client.writing():
            scenario.protect()
            seat_operator(site, deb)
            shutil.copytree(site.desk.home, alpha.files / HOME[1:])
            with scenario.step("change to the package"):
                database = alpha.run("systemctl show -P InvocationID postgresql@15-main")
                alpha.install(f"./{deb.name}")
                as_operator(site, manual.command("upgrading.md", "holdfast upgrade"))
                assert alpha.run("systemctl show -P InvocationID postgresql@15-main") == database
            for place in site.places:
                assert f"/{deb.name.split('_')[1].partition('-')[0]}-" in program(place)

            upgrade_debian(scenario, site.witness)
            upgrade_debian(scenario, beta, remove_python_early=True)
            upgrade_debian(scenario, alpha, remove_python_early=True)
            assert "the system may remove" not in site.holdfast("doctor", code=None)
            scenario.cut_power()


def as_operator(site, command, *, within=1800):
    return site.alpha.run(f"export HOLDFAST_HOME={HOME}; {command}", within=within)


def program(place):
    """The command line and the file of a running service's Python."""
    pid = "$(systemctl show -P MainPID holdfast@failover_decider)"
    return place.run(f"tr '\\0' ' ' </proc/{pid}/cmdline; readlink /proc/{pid}/exe")


def upgrade_debian(scenario, place, *, remove_python_early=False):
    site, page = scenario.site, (DOCS / "upgrading.md")
    drain, system, again, rehearse = (
        [line.strip().replace("beta", place.name) for line in one.splitlines()]
        for one in blocks(page, "text")
    )
    host = place in site.hosts
    with scenario.step(f"Debian 13 on {place.name}"):
        if host:
            as_operator(site, *drain)
            scenario.owner = site.beta if place is site.alpha else site.alpha
        assert system.pop() == "reboot"
        for line in [*system, *["apt-get autoremove"] * remove_python_early]:
            place.run(YES + line, within=2400)
        place.shut_down(within=300)
        place.boot()
        if remove_python_early and place is site.beta:  # alpha does not serve the page
            site.until(
                "the page's unit is at its start limit",
                lambda: place.does("systemctl is-failed holdfast@web")[0] == 0,
                within=180,
            )
        if not remove_python_early:
            site.until(
                "the doctor warns", lambda: "may remove" in site.holdfast("doctor", code=None)
            )
        for line in again if host else again[-1:]:
            as_operator(site, line)
        place.run(f"{YES}apt-get autoremove; test ! -e /usr/bin/python3.11", within=600)
        assert program(place).endswith(" /usr/bin/python3.13\n")
        site.desk.status()
        if host:
            assert "passed: " in as_operator(site, rehearse[0].replace("GROUP", GROUP))
