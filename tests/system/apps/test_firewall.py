"""A firewall on the standby: each command names what is closed, and its cure is typed."""

import json
import re

import pytest

from tests.system.apps import manual
from tests.system.apps.applications.postgresql import PostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]

RULES = """nft -f - <<'END'
flush ruleset
table inet filter {
    chain input {
        type filter hook input priority 0
        iif lo accept
        ct state established,related accept
        tcp dport { %s } accept
        reject
    }
}
END"""


def cure_of(said):
    (command,) = re.findall(r"on beta, run `([^`]+)`", " ".join(said.split()))
    return command


def test_deploy_protect_status_and_doctor_name_the_closed_ports(tmp_path):
    with opened(tmp_path) as site:
        site.beta.install("nftables")
        site.beta.run("adduser --system --group past")  # as `prepare` does for every scenario
        site.beta.run(RULES % "22, 4222")
        site.init()
        deploy = manual.command("packages.md", "holdfast deploy archives")
        said = site.desk.run(deploy, code=2)
        assert "{ 6222, 8476 }" in cure_of(said)
        site.on_each(lambda place: place.run("test ! -e /etc/holdfast/cluster.toml"), site.places)
        site.beta.run(cure_of(said))
        site.desk.run(deploy)

        scenario = Scenario(site, PostgreSQL(), Result())
        scenario.install()
        site.beta.run(RULES % "22, 4222, 6222, 8476")
        protect = f"holdfast protect {PostgreSQL.units[0]} --move-data"
        said = site.alpha.run(f"{protect} --yes 2>&1 || echo refused")
        assert said.strip().endswith("refused")
        assert "{ 5432, 7801 }" in cure_of(said)
        site.beta.run(RULES % "22, 4222, 6222, 8476, 7801")
        assert "--any-firewall" in site.alpha.run(f"{protect} --dry-run 2>&1 || :")
        assert "client_ports = []" in site.alpha.run(f"{protect} --dry-run --any-firewall")
        site.beta.run(cure_of(said))
        with scenario.client.writing():
            scenario.protect()

        site.beta.run(RULES % "22, 4222, 6222")
        (wrong,) = site.desk.status(lambda now: now["wrong"])["wrong"]
        assert "{ 5432, 7801, 8476 }" in cure_of(wrong)
        lines = json.loads(site.holdfast("doctor --json", code=1))["lines"]
        (line,) = [each for each in lines if (each["check"], each["result"]) == ("ports", "fail")]
        assert cure_of(line["cure"]) == cure_of(wrong)
        site.beta.run(cure_of(wrong))
        site.desk.status()

        site.witness.cut_power()
        site.desk.status(lambda now: now["wrong"] and "groups" in now)
        assert "cannot reach" not in site.holdfast("doctor --json", code=1)
