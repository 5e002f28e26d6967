"""`holdfast unprotect` on installed hosts, while a client writes."""

import time

import pytest

from tests.support import lab
from tests.support.debian import POSTGRESQL
from tests.support.originals import original_of
from tests.system.lab.container_host import ContainerHost
from tests.system.lab.machines import need
from tests.system.lab.moving_site import ADDRESS, PACKAGE, PROJECT, UNIT, Site, running
from tests.system.lab.test_move_data import DATA, HELD_RSYNC, TOOLS

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400)]

GROUP = f"postgresql-{POSTGRESQL}-main"
CLEAN_WITHIN = 90.0
VOLUME = "/var/lib/docker/volumes/shop_db/_data"
TYPO = f"/etc/postgresql/{POSTGRESQL}/main/conf.d/typo.conf"
TRACES = (
    "shopt -s nullglob; echo /etc/systemd/system/*/50-holdfast* /run/holdfast/{units,folders}/* "
    "/var/lib/holdfast-mount[s]; grep -o 'holdfast-mounts\\S*' /proc/1/mountinfo; "
    "pgrep -af 'storage_replication[.]data_path|nbd[f]use'; true"
)
POLICIES = "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' $(docker ps -aq) | sort -u"
ONLY_ON_A_MOUNT = f"""set -e
mkdir -p /etc/systemd/system/{UNIT}.service.d; cd /etc/systemd/system/{UNIT}.service.d
printf '[Service]\\nExecStartPre=mountpoint -q {DATA}\\n' >broken.conf
systemctl daemon-reload
"""


def command(site: Site, arguments: str) -> str:
    return f"{site.command.partition(' protect ')[0]} {arguments}"


def holdfast(site: Site, host: ContainerHost, arguments: str, code: int, *words: str) -> str:
    ended, said = host.does(command(site, arguments), within=900)
    print(said)  # noqa: T201
    assert ended == code, f"{said}\n{site.cluster.logs()}"
    assert all(word in said for word in words), said
    return said


def has_every_write(site: Site, host: ContainerHost) -> None:
    """The client knows only the service address, so the operator gives that to the host."""
    assert ADDRESS not in host.run("ip -o address")
    device = host.run(f"ip -o route get {ADDRESS} | grep -oP 'dev \\K\\S+'").strip()
    host.run(f"ip address add {ADDRESS}/24 dev {device}")
    lab.run("ip", "neighbour", "flush", "to", ADDRESS)
    site.writes_on(host.name)
    host.run(f"ip address del {ADDRESS}/24 dev {device}")


def is_clean(site: Site, *hosts: ContainerHost) -> None:
    for host in hosts:
        deadline = time.monotonic() + CLEAN_WITHIN
        while left := host.run(TRACES).strip():
            assert time.monotonic() < deadline, f"{host.name} has {left}\n{site.cluster.logs()}"
            time.sleep(0.5)


def is_healthy(site: Site) -> None:
    site.until("healthy", lambda: not site.cluster.holdfast("status")[0])


def reboot(*hosts: ContainerHost) -> None:
    for host in hosts:
        host.cut_power()
        host.boot()
        host.does("systemctl is-system-running --wait")


def has_rejoined(site: Site, host: ContainerHost) -> None:
    """For some seconds after a reboot, the status still shows the lease of the boot before."""
    boot = host.run("cat /proc/sys/kernel/random/boot_id").strip()
    site.cluster.until(
        lambda status: (
            all(one.lease_valid for one in status.nodes)
            and any(str(one.boot).startswith(boot) for one in status.nodes)
        ),
        "leased",
    )


def runs(host: ContainerHost) -> bool:
    return not host.does(f"systemctl is-active {UNIT}")[0]


def test_a_unit_returns_to_another_node_and_is_protected_again(tmp_path):
    need(*TOOLS)
    with running(tmp_path, PACKAGE) as site:
        alpha, beta = site.alpha, site.beta
        beta.run("usermod -u 4711 postgres; chown -R postgres /var/l*/postgresql /etc/postgresql")
        beta.run(f"chown -R postgres /run/postgresql; touch {DATA}/own")
        alpha.run(f"systemctl start {UNIT}")
        site.fill(15)
        site.protect(UNIT, 0, "is protected", f"passed: {GROUP} on beta", "to see it move")
        before = site.cluster.holdfast("config show")[1]
        assert 'rehearse_every = "7d"' in before
        plan = ("switchover to beta", ADDRESS, "unblocked and disabled", f"{GROUP}.raw")
        holdfast(site, beta, f"unprotect {GROUP} --dry-run", 0, *plan, "nothing is changed")
        assert site.cluster.holdfast("config show")[1] == before

        holdfast(site, beta, f"unprotect {GROUP} --yes", 0, "no longer protected", "replaced-")
        has_every_write(site, beta)
        is_clean(site, alpha, beta)
        is_healthy(site)
        assert GROUP not in site.cluster.holdfast("config show")[1]
        replaced = original_of(beta, DATA, ".holdfast-replaced-*")
        beta.run(f"test -e {replaced}/own && test ! -e {DATA}/own")
        assert not beta.run(f"find {DATA} ! -user postgres").strip()
        alpha.run(f"test -e {original_of(alpha, DATA)}/PG_VERSION && test ! -e {DATA}")
        reboot(alpha, beta)
        site.until("started at boot", lambda: runs(beta))
        assert alpha.run(f"systemctl show -P ActiveState {UNIT}").strip() == "inactive"

        has_rejoined(site, beta)
        again = f"protect {UNIT} --yes --move-data --address {ADDRESS}/24"
        holdfast(site, beta, again, 0, "is protected")
        site.writes_on("beta")

        # The first `unprotect` has disabled the unit on alpha.
        holdfast(site, alpha, f"unprotect {GROUP} --yes", 0)
        reboot(alpha)
        site.until("started at boot", lambda: runs(alpha))
        has_every_write(site, alpha)


def test_a_node_that_was_down_is_released_when_it_returns(tmp_path):
    need(*TOOLS)
    with running(tmp_path, PACKAGE) as site:
        alpha, beta = site.alpha, site.beta
        alpha.run(f"systemctl start {UNIT}")
        site.fill(15)

        # A failed rehearsal leaves the group in place, and a real start there disproves it.
        beta.run(f"echo 'no_such_key = 1' >{TYPO}")
        said = site.protect(
            UNIT, 1, "not protected yet", "failed:", "no_such_key", "cure:", "each week"
        )
        assert "to see it move" not in said
        assert "on beta failed" in " ".join(site.cluster.holdfast("status")[1].split())
        beta.run(f"rm {TYPO}")
        site.until("moved", lambda: not site.cluster.holdfast(f"switchover {GROUP} --to beta")[0])
        site.writes_on("beta")
        site.cluster.until(lambda s: [one.outcome for one in s.rehearsals] == [""], "scheduled")
        beta.cut_power()
        site.writes_on("alpha")
        holdfast(site, alpha, f"unprotect {GROUP} --yes", 0, "beta is down")
        has_every_write(site, alpha)
        beta.boot()
        is_clean(site, alpha, beta)
        is_healthy(site)
        holdfast(site, alpha, f"unprotect {GROUP} --yes", 0, "removed already")
        assert GROUP not in site.cluster.holdfast("config show")[1]
        reboot(alpha, beta)
        site.until("started at boot", lambda: runs(alpha))
        assert beta.run(f"systemctl show -P ActiveState {UNIT}").strip() == "inactive"
        has_every_write(site, alpha)


def test_a_compose_project_gets_its_data_and_its_restart_policy_back(tmp_path):
    need(*TOOLS, "dockerd", "docker-compose", "busybox")
    with running(tmp_path, PROJECT) as site:
        alpha, beta = site.alpha, site.beta
        alpha.run("cd /srv/shop && docker-compose start")
        site.fill(15)
        site.protect("shop", 0, "is protected")
        for node in ("beta", "alpha"):  # docker starts at boot only what has run before
            site.until(
                "moved", lambda n=node: not site.cluster.holdfast(f"switchover shop --to {n}")[0]
            )
        # As after a released version, which kept the policy only in its log.
        alpha.run("rm /var/lib/holdfast/recovery/changed/*web*")
        holdfast(site, alpha, "unprotect shop --yes", 0, "restart policy back: always")
        has_every_write(site, alpha)
        is_clean(site, alpha, beta)
        assert [host.run(POLICIES).split() for host in (alpha, beta)] == [["always"], ["no"]]
        alpha.run(f"test -e {original_of(alpha, VOLUME, '.holdfast-original-*')}/PG_VERSION")

        beta.run("docker start $(docker ps -aqf name=web)")
        reboot(alpha)
        has_every_write(site, alpha)
        assert len(beta.run("docker ps -q").split()) == 1, "what is started by hand runs on"
        reboot(beta)
        assert not beta.run("docker ps -q").strip()


def test_a_group_without_a_volume_is_not_restarted(tmp_path):
    need(*TOOLS)
    with running(tmp_path, PACKAGE) as site:
        alpha, beta = site.alpha, site.beta
        # On beta, postgresql.service also starts a database that is not protected.
        beta.run(
            f"pg_createcluster {POSTGRESQL} other -p 5433 -- --no-sync; systemctl daemon-reload"
        )
        invocation = f"systemctl show -P InvocationID {UNIT}"
        first = alpha.run(f"systemctl start {UNIT}; {invocation}")
        for _ in range(2):
            holdfast(site, alpha, f"protect {UNIT} --yes --local-data --address {ADDRESS}/24", 0)
            holdfast(site, alpha, f"unprotect {GROUP} --yes", 0, "no downtime")
            assert alpha.run(invocation) == first
            is_clean(site, alpha, beta)
        holdfast(site, alpha, f"unprotect {GROUP} --yes", 0, "no longer protected")
        reboot(beta)
        site.until(
            "started",
            lambda: not beta.does(f"systemctl is-active postgresql@{POSTGRESQL}-other")[0],
        )
        assert not runs(beta)
        beta.run(f"systemctl start {UNIT}")
        assert runs(beta)


def test_the_service_runs_on_whole_data_whatever_interrupts_its_return(tmp_path):
    need(*TOOLS)
    with running(tmp_path, PACKAGE) as site:
        alpha, unprotect = site.alpha, f"unprotect {GROUP} --yes --timeout 2m"
        alpha.run(f"{HELD_RSYNC}systemctl start {UNIT}")
        site.fill(15)
        site.protect(UNIT, 0, "is protected")
        alpha.run(f"rm -r {original_of(alpha, DATA)}")

        def begin(until: str) -> str:
            # Started in the background, it would ignore SIGINT.
            started = f"env --default-signal=INT {command(site, unprotect)} >/run/said 2>&1 &"
            pid = alpha.run(f"rm -f /run/held /run/said; {started} echo $!").strip()
            wait = f"until {until} || ! kill -0 {pid}; do sleep 0.02; done; cat /run/said; {until}"
            alpha.run(wait, within=300)
            return pid

        def interrupt(during: str, signal: str) -> None:
            alpha.run(f"touch /run/hold-{during}")
            pid = begin("test -e /run/held")
            if signal:
                alpha.run(f"kill -{signal} {pid}")
                site.until("ended", lambda: alpha.does(f"kill -0 {pid}")[0])
                alpha.run(f"rm /run/hold-{during}")

        def runs_on(side: str) -> None:
            site.writes_on("alpha")
            site.cluster.until(lambda status: status.groups[0].runs, "started")
            assert (alpha.does(f"mountpoint {DATA}")[0] == 0) == (side == "volume")

        interrupt("live", "INT")
        runs_on("volume")
        interrupt("last", "")
        reboot(alpha)
        runs_on("volume")

        alpha.run(ONLY_ON_A_MOUNT)
        holdfast(site, alpha, unprotect, 2, "moving the data back")
        runs_on("volume")
        alpha.run(f"rm /etc/systemd/system/{UNIT}.service.d/broken.conf; systemctl daemon-reload")

        interrupt("last", "KILL")
        runs_on("local")
        reboot(alpha)
        runs_on("local")

        begin("grep -qs 'managed = false' /var/lib/holdfast/recovery/cluster.toml")
        reboot(alpha)
        has_rejoined(site, alpha)
        holdfast(site, alpha, unprotect, 0, "does not manage it now", "no longer protected")
        has_every_write(site, alpha)
        is_clean(site, alpha, site.beta)
