"""Installing, upgrading and changing a cluster, on machines with systemd and sshd."""

import contextlib
import re

import pytest

from holdfast.console.deploy.bundle import read_package
from holdfast.console.deploy.machine import NEEDRESTART, RELEASES, UNITS
from holdfast.ledger.client import LedgerClient
from tests.support import lab
from tests.support.balancer import GROUP_PORT, never_dropped
from tests.support.deployed_site import DeployedSite
from tests.support.documents import DOCS, blocks
from tests.system.lab.machines import machines, need
from tests.system.lab.software import Software
from tests.system.lab.system_container import SystemContainer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
PLACES = ("alpha", "beta", "witness")
INIT = (
    "holdfast init --node alpha=10.9.0.1 --node beta=10.9.0.2 --witness witness=10.9.0.3 "
    "--lease-only"
)
FORGETS = "d95c622"
"""A release whose places forget an applied volume when they restart."""
GROUP = """
[groups.work]  # the author's comment
nodes = ["alpha", "beta"]
resources.program = { kind = "process", command = ["/bin/sleep", "86400"] }
"""
LEDGER = """
[volumes.ledger]
driver = "replicated"
size = "256MiB"
members.alpha = { path = "/var/lib/holdfast/ledger.raw", port = 7100 }
members.beta = { path = "/var/lib/holdfast/ledger.raw", port = 7100 }
[groups.ledger]
nodes = ["alpha", "beta"]
max_moves = 20
[groups.ledger.resources.store]
kind = "volume"
volume = "ledger"
[groups.ledger.resources.web]
kind = "process"
after = ["store"]
command = ["RELEASE/bin/python", "-m", "holdfast.ledger", "--listen", "0.0.0.0:8080", "--epoch",
  "{epoch}", "--nbd", "unix:/var/lib/holdfast/storage_replication/ledger/nbd.sock?export=ledger"]
"""
WORKLOAD = "pgrep -xf '/bin/sleep 86400'"
SERVICES = "systemctl show --value -p MainPID holdfast-bus 'holdfast@*' | grep . | sort"


@pytest.fixture
def software(tmp_path_factory):
    need("sshd", "ssh", "sudo", "nginx", "curl", "fence_dummy", "systemd-nspawn", "dbus-daemon")
    return Software(tmp_path_factory.getbasetemp())


@contextlib.contextmanager
def site(folder, software, *names):
    """The operator's workstation, and machines that it can log in to."""
    with machines(folder, *names, kind=SystemContainer) as made:
        opened = DeployedSite(folder, made, made[0].namespace)

        def boot(one):
            one.boot()
            one.run(f"mkdir {RELEASES} && mount --bind {software.releases} {RELEASES}")
            # Only what its role needs, or some would be pruned. As a host, gamma runs pip itself.
            unneeded = "*[!t]" if one.name in (*PLACES[:2], "delta") else "*-host"
            one.run(f"rm {RELEASES}/{unneeded}/complete && {opened.desk.sshd}")

        with opened.in_use():
            opened.on_each(boot, made)
            yield opened.desk, *made


def runs_from(machine, wheels):
    programs = machine.run(f"ps -ww -o args= -p $({SERVICES} | paste -sd,)").splitlines()
    release = read_package(wheels)["release"]
    return len(programs) >= 3 and all(release in one for one in programs)


def before_recovery(machine, command):
    folder = "/etc/systemd/system/holdfast@recovery.service.d"
    lines = f"[Service]\nExecStartPre={command}"
    machine.run(f"mkdir -p {folder}; echo '{lines}' >{folder}/test.conf; systemctl daemon-reload")


def test_the_install_page_leads_to_a_protected_service(tmp_path, software):
    page = blocks(DOCS / "packages.md", "text")[0].replace("\\\n", "").replace("10.0.0.", "10.9.0.")
    dummy = r"\1=fence_dummy,status_file=/run/\1,accept_unproven_off=true"
    commands = re.sub(r"(\w+)=fence_\S+", dummy, page).splitlines()
    assert len(commands) <= 8
    (tmp_path / "wheels").symlink_to(software.preinstalled(software.present()))
    with site(tmp_path, software, *PLACES) as (desk, alpha, beta, witness):
        for one in (alpha, beta, witness):
            one.run("printf on | tee /run/alpha /run/beta; hostname >/var/www/html/index.html")
        alpha.run("systemctl start nginx")
        for command in commands:
            if not re.search(r"\b(venv|pip)\b", command):  # the fixture has done these
                desk.run(command)
        assert desk.run("curl -sS -m 30 http://10.9.0.10") == "alpha\n"
        alpha.run("systemctl is-enabled holdfast@recovery")
        beta.run("holdfast status")
        witness.run("test ! -e /etc/holdfast/secrets/operator")
        assert beta.does("sudo -u holdfast-bus cat /etc/holdfast/secrets/recovery.nk")[0]

        desk.describe("[audit]\ninputs_megabytes = 64")
        assert "not those in use" in desk.run("holdfast deploy", code=2)
        desk.run("holdfast config show >shown; mv shown web/cluster.toml")
        desk.describe('[nodes.alpha.watchdog]\ndevice = "/dev/null"')
        assert "its watchdog would reset it" in desk.run("holdfast deploy", code=2)

        alpha.cut_power()
        desk.active_on("beta")
        assert desk.run("curl -sS -m 30 http://10.9.0.10") == "beta\n"


def test_places_join_by_themselves_and_get_new_certificates(tmp_path, software):
    release = read_package(software.preinstalled(software.present()))["release"]
    with site(tmp_path, software, *PLACES) as (desk, *places):
        desk.run(f"{INIT} --ssh-user admin; {INIT} --out other")
        join, witness = f"{RELEASES}/{release}-host/bin/holdfast join", places[-1]
        assert "is not this machine's" in witness.does(f"{join} {desk.home}/alpha.tar.gz")[1]
        witness.run("test ! -e /etc/holdfast")
        for one in places:
            one.run(f"{join} {desk.home}/{one.name}.tar.gz", within=300)
            one.run("useradd -m -p '*' admin; echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin")
        assert "another cluster's" in witness.does(f"{join} {tmp_path}/other/witness.tar.gz")[1]
        desk.status()
        before = [one.run(SERVICES) for one in places]
        desk.run("holdfast init --renew; holdfast deploy")
        witness.run(f"cmp /etc/holdfast/secrets/server.pem {desk.home}/witness/server.pem")
        witness.run("journalctl --unit holdfast-bus | grep 'Reloaded server configuration'")
        assert [one.run(SERVICES) for one in places] == before


def test_an_upgrade_spares_the_workload_though_recovery_fails_or_is_slow(tmp_path, software):
    old, new = map(software.preinstalled, (software.present(), software.next()))
    with site(tmp_path, software, *PLACES) as (desk, alpha, beta, witness):
        desk.run(INIT)
        desk.run(f"sed -i '/^.cluster.$/a group_port = {GROUP_PORT}' web/cluster.toml")
        desk.run(f"holdfast deploy {old}")
        desk.describe(GROUP)
        desk.run("holdfast config apply web/cluster.toml --yes")
        desk.active_on("alpha")
        workload, release = alpha.run(WORKLOAD), read_package(old)["release"]

        with never_dropped(tmp_path, "work", "10.9.0.1", witness.namespace):
            alpha.run("systemctl restart holdfast-bus holdfast-workloads 'holdfast@*'")
            desk.status()
            before_recovery(alpha, f"grep -rq {release} /usr/local/lib/systemd/system")
            assert "alpha: going back" in desk.run(f"holdfast upgrade {new}", code=2)
            assert alpha.run(WORKLOAD) == workload

            before_recovery(alpha, "sleep 15")  # two leases
            assert "beta: restarting" not in desk.run(f"holdfast upgrade {new}")
        assert alpha.run(WORKLOAD) == workload
        assert all(runs_from(one, new) for one in (alpha, beta, witness))
        assert not desk.status()["marks"]
        alpha.cut_power()
        desk.active_on("beta")


@contextlib.contextmanager
def written_to(namespace):
    """A client writes to the ledger all the time, and finds every acknowledged entry in the end."""
    client = LedgerClient([f"http://10.9.0.{octet}:8080" for octet in (1, 2)], request_timeout=5)
    with lab.inside(namespace):
        client.start()
    try:
        assert client.wait_acknowledged(10, 120)
        yield
        assert client.wait_acknowledged(10, 120)
    finally:
        with lab.inside(namespace):
            report = client.finish()
    assert report.ok, report


def test_from_the_released_version_to_this_one_and_back_under_load(tmp_path, software):
    old, new = (software.preinstalled(one) for one in (software.released(), software.present()))
    with site(tmp_path, software, *PLACES) as (desk, *places):
        desk.run(INIT)
        desk.describe(LEDGER.replace("RELEASE", f"{RELEASES}/{read_package(old)['release']}-host"))
        desk.run(f"holdfast deploy {old} --timeout 1", code=None)  # that version makes no volume
        desk.status(lambda now: len(now["volumes"]) == 2)
        desk.run("holdfast volume create ledger")
        desk.run("holdfast start ledger", code=None)
        desk.status()
        with written_to(places[0].namespace):
            assert "give --move-if-needed" in desk.run(f"holdfast upgrade {new}", code=2)
            assert all(runs_from(one, old) for one in places)
            desk.run(f"holdfast upgrade {new} --move-if-needed")
            assert all(runs_from(one, new) for one in places)

            desk.describe(GROUP)  # the released version knows nothing of applied configurations
            desk.run("holdfast config apply web/cluster.toml --yes")
            desk.status()
            desk.run(f"holdfast upgrade {old} --move")
            assert all(runs_from(one, old) for one in places)
        owners = [one["owner"] for one in desk.status()["groups"] if one["group"] == "work"]
        assert [one.name for one in places if not one.does(WORKLOAD)[0]] == owners != []
        desk.run("holdfast audit verify --no-signed")  # the old version may sign nothing


@contextlib.contextmanager
def undisturbed(folder, software, fourth="gamma", flags=""):
    """A cluster and a fourth machine. Its workload and the author's comment must last."""
    wheels = software.preinstalled(software.present())
    with site(folder, software, *PLACES, fourth) as (desk, *places):
        desk.run(f"ln -s {wheels} wheels; {INIT} {flags}; holdfast deploy wheels")
        desk.describe(GROUP)
        desk.run("holdfast config apply web/cluster.toml --yes")
        desk.active_on("alpha")
        workload = places[0].run(WORKLOAD)
        yield desk, *places
        assert places[0].run(WORKLOAD) == workload
        assert not desk.status(bool)["marks"]
        assert "the author's comment" in desk.run("holdfast config show")


def lose_leases(desk, hosts):
    for one in hosts:
        one.run("systemctl stop holdfast@recovery")
    desk.status(lambda now: all(n["recovery_silent_for"] > n["lease_lasts"] for n in now["nodes"]))
    for one in hosts:
        one.run("systemctl start holdfast@recovery")


@pytest.mark.parametrize(
    ("restarted", "down"),
    [(["beta"], False), (PLACES, False), (PLACES, True)],
    ids=["standby", "all", "down"],
)
def test_an_upgrade_brings_back_what_an_earlier_version_forgot(tmp_path, software, restarted, down):
    old, new = map(software.preinstalled, (software.released(FORGETS), software.present()))
    earlier = (
        f"unshare --mount sh -ec 'mount --bind {software.releases.parent} /opt; exec \"$@\"' sh"
    )
    release = f"{RELEASES}/{read_package(old)['release']}-host"
    with site(tmp_path, software, *PLACES) as (desk, *places):
        desk.run(f"{INIT}; {earlier} {release}/bin/holdfast deploy {old}")
        desk.describe(LEDGER.replace("RELEASE", release).replace("256MiB", "16MiB"))
        desk.run("holdfast config apply web/cluster.toml --yes")
        for one in places:
            if one.name in restarted:
                one.run("systemctl restart 'holdfast@*'")
        desk.status(lambda now: not now["nodes"][1]["configuration"])
        if down:  # the owner has to stop the group, and cannot stop a volume that it forgot
            lose_leases(desk, places[:2])
        desk.run(f"holdfast upgrade {new}")
        status = desk.status()
        assert [one["configuration"] for one in status["nodes"]] == [2, 2]
        assert [(one["group"], one["reported"]) for one in status["groups"]] == [
            ("ledger", "active")
        ]
        desk.run("holdfast switchover ledger")


def test_a_second_network_and_a_longer_lease_are_applied(tmp_path, software):
    with undisturbed(tmp_path, software) as (desk, alpha, *_):
        tables = ("nodes.alpha", "nodes.beta", "witnesses.witness")
        addresses = [f'[{one}.addresses]\nsecond = "10.9.3.{n}"' for n, one in enumerate(tables, 1)]
        desk.describe("\n".join(["[networks.second]", *addresses]))
        assert "over ssh" in desk.run("holdfast config apply web/cluster.toml --yes")
        desk.status(lambda now: not now["wrong"] and len(now["paths"]) == 4)

        desk.run("""sed -i '/^.cluster.$/a profile = "tolerant"' web/cluster.toml""")
        assert "which keeps work" in desk.run("holdfast config apply web/cluster.toml --yes")
        desk.status(lambda now: all(one["lease_lasts"] > 10 for one in now["nodes"]))
        before = alpha.run(SERVICES)
        desk.run("holdfast deploy")
        assert alpha.run(SERVICES) == before


def test_a_host_is_added_and_removed(tmp_path, software):
    with undisturbed(tmp_path, software) as (desk, *_, gamma):
        desk.run("holdfast node add gamma=10.9.0.4 wheels")
        assert [one["node"] for one in desk.status()["nodes"]] == ["alpha", "beta", "gamma"]
        desk.run("""sed -i 's/"beta"]/"beta", "gamma"]/' web/cluster.toml""")
        desk.run("holdfast config apply web/cluster.toml --yes")

        assert "holdfast voters set" in desk.run("holdfast node remove beta", code=2)
        assert "still heard" in desk.run("holdfast node remove gamma --gone", code=2)
        desk.run("holdfast node remove gamma")
        assert "gamma" not in desk.run("holdfast config show")
        gamma.run("! pgrep nats-server && test ! -e /etc/holdfast/secrets")
        assert not gamma.run(f"find {UNITS} {NEEDRESTART.parent} -path '*holdfast*'")


@pytest.mark.parametrize("moved", [False, True], ids=["wheels kept", "wheels moved"])
def test_deploy_repairs_a_host_whose_python_has_changed(tmp_path, software, moved):
    wheels, named = software.preinstalled(software.present()), tmp_path / "wheels"
    named.symlink_to(wheels)
    with site(tmp_path, software, *PLACES) as (desk, alpha, beta, _):
        desk.run(INIT)
        desk.describe(GROUP)
        desk.run(f"holdfast deploy {named}")
        desk.active_on("alpha")
        workload = alpha.run(WORKLOAD)
        beta.run(f"test -s {NEEDRESTART}")

        # Another Python looks for packages in another folder.
        beta.run(f"rm -r {RELEASES}/{read_package(wheels)['release']}-host/lib")
        beta.does("systemctl restart 'holdfast@*'")
        if moved:
            named.unlink()
            assert "has its Python changed" in desk.run("holdfast deploy", code=2)
        assert "beta: installing" in desk.run(f"holdfast deploy {wheels if moved else ''}")
        beta.run("holdfast --version")
        assert alpha.run(WORKLOAD) == workload
        desk.run("holdfast switchover work")
        desk.active_on("beta")


@pytest.mark.parametrize("flag", ["", "--gone"], ids=["alive", "gone"])
def test_the_witness_is_replaced(tmp_path, software, flag):
    with undisturbed(tmp_path, software) as (desk, _, beta, old, _):
        replace = "holdfast witness replace witness=10.9.0.4 wheels"
        if flag:
            old.cut_power()
            assert "give --gone" in desk.run(replace, code=2)
        else:
            assert "holdfast voters set" in desk.run(replace.replace("witness=", "other="), code=2)
        desk.run(f"{replace} {flag}")
        assert flag or old.does("pgrep nats-server")[0]
        beta.run("grep -q 10.9.0.4 /etc/holdfast/bus/routes.conf")


def test_a_host_takes_the_vote_of_the_witness(tmp_path, software):
    with undisturbed(tmp_path, software, "delta", "--node delta=10.9.0.4") as (
        desk,
        _,
        beta,
        witness,
        delta,
    ):
        assert "even number" in desk.run("holdfast voters set alpha beta delta witness", code=2)
        desk.run("holdfast voters set alpha beta delta")
        assert "next_voters" not in desk.run("holdfast config show")
        desk.run("holdfast witness remove witness")
        assert witness.does("pgrep nats-server")[0]
        desk.run("holdfast audit verify")

        beta.cut_power()  # of the old voters only alpha is left
        desk.status(lambda now: now["nodes"][1]["state"] != "alive")
        desk.describe(GROUP.replace("work", "more").replace('"alpha", "beta"', '"delta"'))
        desk.run("holdfast config apply web/cluster.toml --yes", code=None)  # beta is away
        desk.status(lambda now: [one["reported"] for one in now["groups"]] == ["active"] * 2)
        delta.run(WORKLOAD)


def test_a_new_witness_takes_a_vote(tmp_path, software):
    with undisturbed(tmp_path, software) as (desk, *_, old, _):
        desk.run("holdfast witness add gamma=10.9.0.4 wheels")
        desk.run("holdfast voters set alpha,beta,gamma")
        old.cut_power()
        desk.run("holdfast lead gamma")
        desk.status()
