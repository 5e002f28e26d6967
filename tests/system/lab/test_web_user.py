"""The shipped unit of the web service under systemd: its own user, and what that user can reach."""

import json
from dataclasses import replace

import pytest
import tomlkit

from holdfast.client.sign_in import hashed
from tests.support.web_service import PASSWORD
from tests.system.lab.machines import need
from tests.system.year import builds, plans
from tests.system.year.site import opened
from tests.system.year.steps import TABLE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
MAIN = "$(systemctl show --value -p MainPID holdfast@web)"
CERTIFICATE = """umask 077; mkdir -p /etc/pki-page; cd /etc/pki-page
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=page -addext subjectAltName=IP:10.9.0.2 \
    -keyout page.key -out page.pem 2>&1"""
SIGN_IN = (
    "curl --noproxy '*' -fsS -m 20 https://10.9.0.2:8470/api/session "
    f"--json '{json.dumps({'name': 'ann', 'password': PASSWORD})}'"
)


def as_the_service(machine, command):
    enter = f"nsenter --target {MAIN} --mount --setuid $(id -u holdfast-web)"
    return machine.does(f"{enter} --setgid $(id -g holdfast-web) sh -c '{command}'")


def test_the_page_keeps_its_users_through_an_upgrade_new_keys_a_reboot_and_the_way_back(tmp_path):
    need("sshd", "ssh", "curl", "openssl", "systemd-nspawn", "dbus-daemon")
    software = {"released": builds.build("0.4.0"), "present": builds.build("present")}
    deploy, upgrade = plans.typed("upgrade")
    with opened(tmp_path, software, deploy.after) as site:
        beta = site.machines["beta"]

        def serves(user, ca="/etc/pki-page/page.pem"):
            site.until("ann signs in", lambda: beta.does(f"{SIGN_IN} --cacert {ca}")[0] == 0)
            assert beta.run(f"ps -o user:20= -p {MAIN}").strip() == user
            site.until("the service is on the bus", lambda: "10.9.0.2:8470" in asked())

        def asked():
            return site.desk.run("holdfast web --json", code=None)

        TABLE["deploy"].act(site)
        site.check()
        beta.run(CERTIFICATE)
        own = {"certificate": "/etc/pki-page/page.pem", "key": "/etc/pki-page/page.key"}
        users = {"ann": {"password": hashed(PASSWORD)}}
        web = {"listen": "address", "places": ["beta"], "users": users}
        site.apply(lambda file: file.update(web=tomlkit.item(web | own)))
        serves("root")

        site.model = replace(site.model, version=upgrade.after.version)
        site.use("present")
        site.desk.run("holdfast upgrade wheels")
        serves("holdfast-web")
        for denied in (
            "cat /etc/holdfast/secrets/failover_decider.nk",
            "cat /etc/holdfast/secrets/server.key",
            "cat /etc/pki-page/page.key",
            "ls /var/lib/holdfast/failover_decider",
            "touch /var/lib/holdfast/restart.json",
            "touch /run/holdfast-web/secrets/ca.pem",
        ):
            assert as_the_service(beta, denied)[0] != 0, denied
        private = 'cd /run/holdfast-web; grep -lE "^SU|PRIVATE KEY" page.* secrets/*'
        found = as_the_service(beta, private)[1].split()
        assert sorted(found) == ["page.key", "secrets/client.key", "secrets/web.nk"]

        process = beta.run(f"echo {MAIN}")
        beta.run(CERTIFICATE)
        serves("holdfast-web")
        site.desk.run("holdfast keys rotate --all --yes --no-pause")
        site.apply(lambda file: file.update(web=tomlkit.item(web)))
        serves("holdfast-web", ca="/etc/holdfast/secrets/ca.pem")
        assert beta.run(f"echo {MAIN}") == process
        loaded = "cat /var/lib/holdfast/{}.loaded.json"
        numbers = {json.loads(beta.run(loaded.format(one)))["number"] for one in ("web", "monitor")}
        assert len(numbers) == 1

        site.loses("beta")
        beta.cut_power()
        site.boot("beta")
        serves("holdfast-web", ca="/etc/holdfast/secrets/ca.pem")

        site.until("the cluster is healthy", site.healthy)
        site.desk.run(f"holdfast upgrade {software['released'].wheels}")
        serves("root", ca="/etc/holdfast/secrets/ca.pem")
        assert beta.does("systemctl is-active holdfast@web.files")[1].strip() == "inactive"
