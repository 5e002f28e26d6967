"""The services of first_attempts.toml, each as a new user tries it: `make apps ONLY=first`."""

import re
import sys
import tomllib
from pathlib import Path

import pytest

from tests.system.apps import manual
from tests.system.apps.scenario import prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(4)]
SERVICES = tomllib.loads(Path(__file__).with_name("first_attempts.toml").read_text())


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        prepare(made)
        tools = manual.packages(manual.command("applications.md", "apt-get install"))
        made.on_each(lambda host: host.install("curl", *tools), made.hosts)
        yield made


def client(site, host, unit, verb, address, word):
    def done():
        code, said = host.does(f"A={address} W={word}\n{SERVICES[unit][verb]}")
        return not code and (verb == "put" or word in said)

    site.until(f"{unit}: {verb} {word}", done, within=30)


def install(site, unit):
    def on(host):
        host.install("--no-install-recommends", *SERVICES[unit]["packages"].split())
        verb = "restart" if host is site.alpha else "stop"
        host.run(f"{SERVICES[unit]['configure']}\nsystemctl {verb} {unit}")

    site.on_each(on, site.hosts)
    for verb in ("put", "get"):
        client(site, site.alpha, unit, verb, site.alpha.address(), "earlier")


def attempt(site, unit):
    """No client writes during `protect`, which is the harder case."""
    address, group = site.free_address(), unit.replace(".", "-")
    line = f"holdfast protect {unit} --move-data --address {address}/24 --yes"
    code, said = site.alpha.does(line)
    sys.stdout.write(said)
    if code and (second := SERVICES[unit].get("second")):
        sys.stdout.write(site.alpha.run(f"{line} {second}"))
    elif code:
        printed = re.search(r"(?m)^with these options: (.*)", said)
        assert printed, said
        sys.stdout.write(site.alpha.run(printed[1]))
    assert "answer of" not in said
    client(site, site.alpha, unit, "put", address, "later")
    client(site, site.alpha, unit, "get", address, "later")
    assert "keeps data in" not in site.holdfast(f"try {group}")
    site.holdfast(f"switchover {group}")
    for word in ("earlier", "later"):
        client(site, site.beta, unit, "get", address, word)
    return group


def give_back(site, unit, group):
    """Unprotect the service and delete its volume, since the disks cannot hold all of the list."""
    said = site.beta.run(f"holdfast unprotect {group} --yes", within=300)
    sys.stdout.write(said)
    for word in ("earlier", "later"):
        client(site, site.beta, unit, "get", site.beta.address(), word)
    site.beta.run(f"systemctl stop {unit}")
    removals = dict(re.findall(r"stays on (\w+); to delete it afterwards: (.*)", said))
    for host in site.hosts:
        host.run(removals[host.name])


@pytest.mark.draw(6)
@pytest.mark.parametrize("unit", SERVICES)
def test_a_service_moves_with_all_its_data(unit, site):
    install(site, unit)
    group = attempt(site, unit)
    give_back(site, unit, group)
