"""Changes of an installed cluster over ssh. The tests share it, and none may touch its workload."""

import json
import shutil

import pytest
import tomlkit

from holdfast.client.sign_in import hashed
from tests.support.balancer import GROUP_PORT, never_dropped
from tests.support.builds import NEXT, put_archive
from tests.support.web_service import PASSWORD
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(1)]
GROUP = """
[groups.work]  # the author's comment
nodes = ["alpha", "beta"]
[groups.work.resources.program]
kind = "process"
command = ["/bin/sleep", "86400"]
environment = { PASSWORD = "only-in-the-cluster-file" }
"""
WORKLOAD = "pgrep -xf '/bin/sleep 86400'"
SERVICES = "systemctl show --value -p MainPID holdfast-bus 'holdfast@*' | grep . | sort"
KEYS = "cat /etc/holdfast/secrets/*.{pem,json} | sha256sum"
KEY_FOLDER = "find web -type f ! -name 'verified.json' ! -name 'seen-*' | sort | xargs sha256sum"
REFRESH = "holdfast config show >shown; mv shown web/cluster.toml"
AHEAD = "FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 faketime -f +2h"
OVERTAKEN = """
holdfast deploy >said 2>&1 & slow=$!
until grep -q preparing said; do kill -0 $slow; sleep 0.05; done
kill -STOP $slow; holdfast config apply other.toml --yes || :; kill -CONT $slow
wait $slow || cat said
"""
WEB_SERVICE = "$(systemctl show --value -p MainPID holdfast@web)"
WEB_CERTIFICATE = """umask 077; mkdir -p /etc/pki-page; cd /etc/pki-page
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=page -addext subjectAltName=IP:10.9.0.2 \
    -keyout page.key -out page.pem"""
SIGN_IN = (
    "curl -fsS -m 20 https://10.9.0.2:8470/api/session "
    f"--json '{json.dumps({'name': 'ann', 'password': PASSWORD})}'"
)
FORGET = "rm -rf /var/lib/holdfast /var/lib/holdfast-bus"
"""A machine that was a member is no new machine."""


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    """gamma is a spare machine."""
    with opened(tmp_path_factory.mktemp("site"), "gamma") as site:
        site.on_each(lambda one: one.install("curl", "openssl", "procps"), site.places)
        site.deploy(fenced=False)
        site.desk.describe(GROUP)
        site.desk.run(f"sed -i '/^.cluster.$/a group_port = {GROUP_PORT}' web/cluster.toml")
        site.holdfast("config apply web/cluster.toml --yes")
        site.desk.active_on("alpha")
        yield site


@pytest.fixture
def site(deployed):
    deployed.desk.run(REFRESH)
    workload = deployed.alpha.run(WORKLOAD)
    yield deployed
    assert not deployed.desk.status()["marks"]
    assert deployed.alpha.run(WORKLOAD) == workload
    assert "the author's comment" in deployed.holdfast("config show")


def apply(site, change, code=0):
    file = tomlkit.parse(site.holdfast("config show"))
    change(file)
    (site.desk.home / "cluster.toml").write_text(tomlkit.dumps(file))
    return site.holdfast("config apply web/cluster.toml --yes", code=code)


def test_each_machine_and_user_has_only_its_own_keys(site):
    site.witness.run("test ! -e /etc/holdfast/secrets/operator")
    site.beta.run("test -r /etc/holdfast/secrets/recovery.nk")
    assert site.beta.does("runuser -u holdfast-bus cat /etc/holdfast/secrets/recovery.nk")[0]


def test_deploy_never_undoes_an_applied_configuration(site):
    desk = site.desk
    other = site.holdfast("config show").replace("comment\n", "comment\nmax_moves = 9\n")
    (site.folder / "other.toml").write_text(other)
    site.holdfast("deploy")
    desk.describe("[audit]\ninputs_megabytes = 64")
    assert "was changed meanwhile" in desk.run(OVERTAKEN)
    assert "not those in use" in site.holdfast("deploy", code=2)

    desk.run(REFRESH)
    desk.describe('[nodes.alpha.watchdog]\ndevice = "/dev/null"')
    assert "its watchdog would reset it" in site.holdfast("deploy", code=2)

    desk.run(REFRESH)
    desk.describe("[audit]\ninputs_megabytes = 64")
    site.holdfast("deploy")
    shown = tomlkit.parse(site.holdfast("config show"))
    assert (shown["groups"]["work"]["max_moves"], shown["audit"]["inputs_megabytes"]) == (9, 64)


def test_no_machine_gets_certificates_that_one_would_refuse(site):
    if not shutil.which("faketime"):
        pytest.skip("needs `apt-get install faketime`")
    desk, members = site.desk, site.places[:3]
    before, folder = [one.run(f"{KEYS}; {SERVICES}") for one in members], desk.run(KEY_FOLDER)
    for command in (
        "keys rotate --all --yes",
        "volume clients add backup",
        "node add gamma=10.9.0.4 archives",
        "witness replace witness=10.9.0.4 archives",
    ):
        assert "2.0 h behind" in desk.run(f"{AHEAD} holdfast {command}", code=2)
    assert desk.run(KEY_FOLDER) == folder

    desk.run(f"{AHEAD} holdfast init --renew")
    assert "2.0 h behind" in desk.run(f"{AHEAD} holdfast deploy", code=2)
    assert "would refuse" in site.holdfast("deploy", code=2)
    assert "is not valid until" in site.holdfast("status", code=2)
    site.witness.put(desk.home / "witness.tar.gz", "/root/witness.tar.gz")
    assert "would refuse the bundle's" in site.witness.does("holdfast join witness.tar.gz")[1]

    site.holdfast("init --config web/cluster.toml --out other --tls")
    desk.run("mv web/ca .; cp -r other/ca web")
    assert "another authority" in desk.run("holdfast init --renew; holdfast deploy", code=2)
    assert [one.run(f"{KEYS}; {SERVICES}") for one in members] == before

    desk.run("rm -r web/ca; mv ca web; holdfast init --renew; holdfast deploy")
    renewed = (desk.home / "alpha/server.pem").read_text()
    assert site.alpha.run("cat /etc/holdfast/secrets/server.pem") == renewed


def test_the_web_service_reaches_only_its_own_keys_and_follows_new_ones(site):
    beta = site.beta

    def await_sign_in(authority):
        site.until("ann signs in", lambda: beta.does(f"{SIGN_IN} --cacert {authority}")[0] == 0)
        assert beta.run(f"ps -o user:20= -p {WEB_SERVICE}").strip() == "holdfast-web"

    def run_as_service(command):
        user = "--setuid $(id -u holdfast-web) --setgid $(id -g holdfast-web)"
        return beta.does(f"nsenter --target {WEB_SERVICE} --mount {user} sh -c '{command}'")

    beta.run(WEB_CERTIFICATE)
    own = {"certificate": "/etc/pki-page/page.pem", "key": "/etc/pki-page/page.key"}
    users = {"ann": {"password": hashed(PASSWORD)}}
    web = {"listen": "address", "places": ["beta"], "users": users}
    apply(site, lambda file: file.update(web=tomlkit.item(web | own)))
    await_sign_in(own["certificate"])
    for denied in (
        "cat /etc/holdfast/secrets/failover_decider.nk",
        "cat /etc/holdfast/secrets/server.key",
        "cat /etc/pki-page/page.key",
        "ls /var/lib/holdfast/failover_decider",
        "touch /var/lib/holdfast/restart.json",
        "touch /run/holdfast-web/secrets/ca.pem",
    ):
        assert run_as_service(denied)[0] != 0, denied
    private = run_as_service('cd /run/holdfast-web; grep -lE "^SU|PRIVATE KEY" page.* secrets/*')
    assert sorted(private[1].split()) == ["page.key", "secrets/client.key", "secrets/web.nk"]

    process = beta.run(f"echo {WEB_SERVICE}")
    beta.run(WEB_CERTIFICATE)
    await_sign_in(own["certificate"])
    site.holdfast("keys rotate --all --yes --no-pause")
    apply(site, lambda file: file.update(web=tomlkit.item(web)))
    await_sign_in("/etc/holdfast/secrets/ca.pem")
    assert beta.run(f"echo {WEB_SERVICE}") == process
    beta.shut_down(within=300)
    beta.boot()
    await_sign_in("/etc/holdfast/secrets/ca.pem")


def test_deploy_finishes_a_revocation_that_a_machine_has_missed(site):
    desk, witness, gamma = site.desk, site.witness, site["gamma"]

    def routes(machine):
        found = json.loads(machine.run("curl -fsS http://127.0.0.1:8222/routez"))["routes"]
        return {route["remote_name"] for route in found}

    def with_old_keys():
        lines = json.loads(site.holdfast("doctor --json", code=None))["lines"]
        return [one["places"] for one in lines if (one["check"], one["result"]) == ("keys", "fail")]

    desk.run("holdfast node add gamma=10.9.0.4 archives; cp -a web older")
    services = site.alpha.run(SERVICES)
    witness.run("systemctl stop ssh")
    assert "environment.PASSWORD" in site.holdfast("keys revoke gamma", code=1)
    assert ("gamma" in routes(site.alpha), "gamma" in routes(witness)) == (False, True)
    assert with_old_keys() == [["witness"]]

    witness.run("systemctl start ssh")
    assert "newer list of keys" in site.holdfast("deploy --state older", code=2)
    site.holdfast("deploy")
    assert ("gamma" in routes(witness), with_old_keys()) == (False, [])
    assert gamma.does("test -e /etc/holdfast/secrets/system.token")[0]

    apply(site, lambda file: file["groups"]["work"].update(failback="automatic"))
    site.holdfast("keys admit gamma")
    assert "failback" in gamma.run("cat /etc/holdfast/cluster.toml")
    assert site.alpha.run(SERVICES) == services


def test_a_host_takes_the_vote_of_the_witness_and_leaves_without_a_secret(site):
    desk, witness, gamma = site.desk, site.witness, site["gamma"]
    site.holdfast("node add gamma=10.9.0.4 archives")
    assert "even number" in site.holdfast("voters set alpha beta gamma witness", code=2)
    desk.run("holdfast voters set alpha beta gamma; holdfast witness remove witness")
    assert witness.does("pgrep nats-server")[0]
    site.beta.cut_power()  # of the old voters only alpha is left
    desk.status(lambda now: now["nodes"][1]["state"] != "alive")
    apply(site, lambda file: file["groups"]["work"].update(max_moves=8), code=None)
    assert "max_moves = 8" in site.holdfast("config show")
    site.beta.boot()
    desk.status()

    assert "holdfast voters set" in site.holdfast("node remove gamma", code=2)
    witness.run(FORGET)
    site.holdfast("witness add witness=10.9.0.3 archives")
    site.holdfast("voters set alpha,beta,witness")
    site.holdfast("lead witness")

    assert "still heard" in site.holdfast("node remove gamma --gone", code=2)
    search = "grep -rl only-in-the-cluster-file /etc/holdfast /var/lib/holdfast* || true"
    assert gamma.run(search)
    holders = json.loads(site.holdfast("keys list --json"))["holders"]
    (keys,) = [{*one["keys"], *one["pins"]} for one in holders if one["name"] == "gamma"]
    site.holdfast("node remove gamma")
    assert keys <= {*json.loads(site.alpha.run("cat /etc/holdfast/secrets/pins.json"))["revoked"]}
    assert not gamma.run(search)
    gamma.run("! pgrep nats-server && test ! -e /etc/holdfast/secrets")
    assert not gamma.run("find /usr/local/lib/systemd /etc/needrestart -path '*holdfast*'")
    site.holdfast("audit verify")


def test_the_witness_is_replaced_while_it_runs_and_when_it_is_gone(site):
    first, second = site.witness, site["gamma"]
    second.run(FORGET)
    assert "holdfast voters set" in site.holdfast("witness replace other=10.9.0.4 archives", code=2)
    site.holdfast("witness replace witness=10.9.0.4 archives")
    assert first.does("pgrep nats-server")[0]
    site.beta.run("grep -qF 10.9.0.4 /etc/holdfast/bus/routes.conf")

    first.run(FORGET)
    second.cut_power()
    assert "give --gone" in site.holdfast("witness replace witness=10.9.0.3 archives", code=2)
    site.holdfast("witness replace witness=10.9.0.3 archives --gone")


def test_an_upgrade_spares_the_workload_though_recovery_fails_or_is_slow(site):
    alpha = site.alpha

    def run_before_recovery(command):
        folder = "/etc/systemd/system/holdfast@recovery.service.d"
        lines = f"[Service]\nExecStartPre={command}"
        alpha.run(f"mkdir -p {folder}; echo '{lines}' >{folder}/t.conf; systemctl daemon-reload")

    put_archive(site.folder / "next", NEXT)
    with never_dropped(site.folder, "work", alpha.address(), alpha.namespace):
        alpha.run("systemctl restart holdfast-bus holdfast-workloads 'holdfast@*'")
        site.desk.status()
        run_before_recovery(f'sh -c "! grep -rqF {NEXT} /usr/local/lib/systemd/system"')
        assert "alpha: going back" in site.holdfast("upgrade next", code=2)
        run_before_recovery("sleep 15")  # two leases
        assert "beta: restarting" not in site.holdfast("upgrade next")
    run_before_recovery("true")
    for machine in site.places[:3]:
        programs = machine.run(f"ps -ww -o args= -p $({SERVICES} | paste -sd,)").splitlines()
        assert len(programs) >= 3
        assert all(NEXT in program for program in programs), programs


def test_a_second_network_and_a_longer_lease_are_applied(site):
    desk, tables = site.desk, ("nodes.alpha", "nodes.beta", "witnesses.witness")
    addresses = [f'[{one}.addresses]\nsecond = "10.9.3.{n}"' for n, one in enumerate(tables, 1)]
    desk.describe("\n".join(["[networks.second]", *addresses]))
    site.holdfast("config apply web/cluster.toml --yes")
    desk.status(lambda now: not now["wrong"] and len(now["paths"]) == 4)

    apply(site, lambda file: file["cluster"].update(profile="tolerant"))
    desk.status(lambda now: all(node["lease_lasts"] > 10 for node in now["nodes"]))
    before = site.alpha.run(SERVICES)
    site.holdfast("deploy")
    assert site.alpha.run(SERVICES) == before
