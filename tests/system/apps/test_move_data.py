"""PostgreSQL's data moves onto a volume and back, whatever interrupts that, under a client.

The tests share one cluster. Each begins and ends with an unprotected database.
"""

import json

import pytest

from tests.support.debian import POSTGRESQL
from tests.support.originals import original_of
from tests.system.apps.applications.postgresql import TABLESPACE
from tests.system.apps.heavy_days import LargePostgreSQL
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(2400), pytest.mark.part(1)]
UNIT, GROUP = f"postgresql@{POSTGRESQL}-main", f"postgresql-{POSTGRESQL}-main"
DATA, CONF = f"/var/lib/postgresql/{POSTGRESQL}/main", f"/etc/postgresql/{POSTGRESQL}/main"
ADDRESS = "10.9.0.10"
PROTECT = f"holdfast protect {UNIT} --yes --move-data --address {ADDRESS}/24"
UNPROTECT = f"holdfast unprotect {GROUP} --yes"
RULE = f"pref 1 to {ADDRESS} ipproto tcp unreachable"
WALL = f"ip rule add pref 2 table local && ip rule del pref 0 && ip rule add {RULE}"
LINKED_LOG = f"""systemctl stop {UNIT}
cd /var/lib/postgresql; mv {DATA}/pg_wal wal; ln -s $PWD/wal {DATA}/pg_wal
systemctl start {UNIT}
"""
# Only the last pass runs while the folders have no note that they are started.
HELD_RSYNC = """cat >/usr/local/bin/rsync <<'END'
#!/bin/sh
/usr/bin/rsync "$@" || exit
ls /run/holdfast/folders/*/Started >/dev/null 2>&1 && pass=live || pass=last
while [ -e /run/hold-$pass ]; do touch /run/held; sleep 0.1; done
END
chmod +x /usr/local/bin/rsync
"""
TRACES = (
    "shopt -s nullglob; echo /etc/systemd/system/*/50-holdfast* /run/holdfast/{units,folders}/* "
    "/var/lib/holdfast-mount[s]; grep -o 'holdfast-mounts\\S*' /proc/1/mountinfo || :; "
    "pgrep -af 'storage_replication[.]data_path|nbd[f]use' || :"
)
NEWER_PACKAGE = (
    f"sed -i '/^Package: postgresql-{POSTGRESQL}$/,/^$/s/^Version: .*/&+1/' /var/lib/dpkg/status"
)


class PlainPostgreSQL(LargePostgreSQL):
    populate = "\n".join(
        line.replace(" tablespace fast", "")
        for line in LargePostgreSQL.populate.splitlines()
        if TABLESPACE not in line
    )


class Shop(Scenario):
    def __init__(self, site):
        super().__init__(site, PlainPostgreSQL(), Result())
        self.alpha, self.beta = site.hosts

    def type(self, command, code=0, host=None):
        """Return the output of a command on `host`, by default alpha, with single spaces."""
        ended, said = (host or self.alpha).does(command, within=900)
        assert ended == code, said
        return " ".join(said.split())

    def check_served(self, host, address=ADDRESS):
        """The database takes writes on this host, and has all earlier ones."""
        self.site.until(f"it runs on {host.name}", lambda: runs(host))
        self.client.address = address
        with self.step(f"on {host.name}"):
            assert not runs(self.beta if host is self.alpha else self.alpha)

    def check_data_on(self, side):
        self.site.desk.active_on("alpha")
        self.check_served(self.alpha)
        assert (self.alpha.does(f"mountpoint {DATA}")[0] == 0) == (side == "volume")

    def check_released(self, host):
        self.check_served(host, host.address())
        assert ADDRESS not in host.run("ip -o address")
        for one in self.site.hosts:
            self.site.until(f"{one.name} is clean", lambda one=one: not one.run(TRACES).strip())
        assert not self.site.desk.status()["groups"]

    def begin(self, command, until):
        """Start the command on alpha, and return its process id once the condition holds."""
        # Started in the background, it would ignore SIGINT.
        started = f"env --default-signal=INT {command} --timeout 2m >/run/said 2>&1 &"
        pid = self.alpha.run(f"rm -f /run/held /run/said; {started} echo $!").strip()
        wait = f"until {until} || ! kill -0 {pid}; do sleep 0.02; done"
        self.alpha.run(f"{wait}; cat /run/said; {until}")
        return pid

    def end(self, pid, signal):
        self.alpha.run(f"kill -{signal} {pid}")
        self.site.until("the command ends", lambda: self.alpha.does(f"kill -0 {pid}")[0])

    def interrupt(self, command, during, how):
        """Send a signal or cut the power, while rsync is held in a `live` pass or the `last`."""
        self.alpha.run(f"touch /run/hold-{during}")
        pid = self.begin(command, "test -e /run/held")
        if how == "power":
            self.cycle_power(self.alpha)
        else:
            self.end(pid, how)
            self.alpha.run(f"rm /run/hold-{during}")

    def cycle_power(self, host):
        host.cut_power()
        self._boot(host)

    def reboot_hosts(self):
        self.site.on_each(lambda host: host.shut_down(within=300), self.site.hosts)
        self.site.on_each(self._boot, self.site.hosts)

    def _boot(self, host):
        """For some seconds after a boot, the status still shows the lease of the boot before."""
        host.boot()
        boot = host.run("cat /proc/sys/kernel/random/boot_id").strip()
        self.site.desk.status(
            lambda now: any(n["lease_valid"] and boot in str(n["boot"]) for n in now["nodes"])
        )

    def fail_start(self, command, condition):
        """The command must move the data back, since the unit starts only on this condition."""
        file = f"/etc/systemd/system/{UNIT}.service.d/broken.conf"
        lines = f'[Service]\\nExecStartPre=sh -c "{condition}"\\n'
        self.alpha.run(f"printf '{lines}' >{file}; systemctl daemon-reload")
        assert "moving the data back" in self.type(f"{command} --timeout 2m", 2)
        self.alpha.run(f"rm {file}; systemctl daemon-reload")

    def warnings(self, check):
        lines = json.loads(self.site.holdfast("doctor --json", code=None))["lines"]
        return " ".join(x["text"] for x in lines if x["check"] == check and x["result"] != "pass")


def runs(host):
    return host.does(f"systemctl is-active {UNIT}")[0] == 0


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    # Without fence devices, since a host that boots again at once would be switched off.
    with opened(tmp_path_factory.mktemp("site")) as site:
        site.beta.run("adduser --system --group past")
        site.on_each(lambda host: host.install("iproute2", "procps"), site.hosts)
        site.deploy(fenced=False)
        made = Shop(site)
        made.install()
        site.alpha.run(f"{LINKED_LOG}{HELD_RSYNC}sync -f /")
        with made.client.writing():
            yield made


def test_the_service_runs_on_whole_data_whatever_interrupts_the_move_or_the_return(shop):
    site, alpha, beta = shop.site, shop.alpha, shop.beta
    protect = f"{PROTECT} --size 512MiB"
    beta.run(f"cp -a {CONF}/pg_hba.conf /root; echo >>{CONF}/pg_hba.conf")
    said = shop.type(f"{PROTECT} --size 40MiB --verbose", 1)
    for words in ("pg_hba.conf differs", "gets /var/lib/postgresql/wal", "give `--size"):
        assert words in said
    assert "are free" in shop.type(f"{PROTECT} --size 900TiB", 1)
    beta.run(f"cp -a /root/pg_hba.conf {CONF}")

    # The first step is undone, and the next attempt uses the volume that it has left.
    alpha.run(WALL)
    shop.end(shop.begin(protect, "findmnt /var/lib/holdfast-mounts/*"), "INT")
    alpha.run(f"grep undoing /run/said; ip rule del {RULE}; systemctl is-active {UNIT}")
    assert "[groups." not in site.holdfast("config show")

    for signal in ("INT", "KILL"):
        shop.interrupt(protect, "live", signal)
        shop.check_data_on("local")
    alpha.run(f"yes | head -c 600M >{DATA}/large")
    assert "No space" in shop.type(protect, 2)
    alpha.run(f"rm {DATA}/large")
    shop.check_data_on("local")
    shop.interrupt(protect, "last", "power")
    shop.check_data_on("local")
    shop.fail_start(protect, f"! mountpoint -q {DATA}")
    shop.check_data_on("local")
    shop.interrupt(protect, "last", "KILL")
    shop.check_data_on("volume")
    shop.cycle_power(alpha)
    shop.check_data_on("volume")
    assert "is resumed" in shop.type(f"{protect} --timeout 2m")

    alpha.run(f"rm -r {original_of(alpha, DATA)}")
    shop.interrupt(UNPROTECT, "live", "INT")
    shop.check_data_on("volume")
    shop.interrupt(UNPROTECT, "last", "power")
    shop.check_data_on("volume")
    shop.fail_start(UNPROTECT, f"mountpoint -q {DATA}")
    shop.check_data_on("volume")
    shop.interrupt(UNPROTECT, "last", "KILL")
    shop.check_data_on("local")
    shop.cycle_power(alpha)
    shop.check_data_on("local")
    shop.begin(UNPROTECT, "grep -qs 'managed = false' /var/lib/holdfast/recovery/cluster.toml")
    shop.cycle_power(alpha)
    assert "does not manage it now" in shop.type(UNPROTECT)
    shop.check_released(alpha)


def test_differences_are_reported_and_the_data_returns_to_the_other_host(shop):
    site, alpha, beta = shop.site, shop.alpha, shop.beta
    shop.type(f"{PROTECT} --size 512MiB")
    assert shop.warnings("setup") == ""
    alpha.run(f"echo 'work_mem = 8MB' >>{CONF}/postgresql.conf")
    assert f"{CONF}/postgresql.conf" in shop.warnings("setup")
    beta.run(f"echo 'work_mem = 8MB' >>{CONF}/postgresql.conf; {NEWER_PACKAGE}")
    said = shop.warnings("setup")
    assert (f"the package postgresql-{POSTGRESQL} (" in said, CONF in said) == (True, False), said
    site.until("status shows it", lambda: "differs" in site.holdfast("status", code=None))
    site.holdfast(f"group clear {GROUP}")
    site.until("it is accepted", lambda: "differs" not in site.holdfast("status", code=None))
    alpha.run(NEWER_PACKAGE)

    beta.run(f"touch {DATA}/own")
    shop.type(UNPROTECT, host=beta)
    shop.check_released(beta)
    replaced = original_of(beta, DATA, ".holdfast-replaced-*")
    beta.run(f"test -e {replaced}/own; test ! -e {DATA}/own")
    assert not beta.run(f"find {DATA} ! -user postgres").strip()
    alpha.run(f"test -e {original_of(alpha, DATA)}/PG_VERSION; test ! -e {DATA}")
    shop.reboot_hosts()
    shop.check_released(beta)


def test_a_failed_rehearsal_is_disproved_and_a_host_that_was_down_is_released(shop):
    site = shop.site
    owner, standby = sorted(site.hosts, key=runs, reverse=True)
    standby.run(f"echo 'no_such_key = 1' >{CONF}/conf.d/typo.conf")
    assert "no_such_key" in shop.type(f"{PROTECT} --size 512MiB", 1, owner)
    standby.run(f"rm {CONF}/conf.d/typo.conf")
    switchover = f"holdfast switchover {GROUP} --to {standby.name}"
    site.until("it has moved", lambda: owner.does(switchover)[0] == 0)
    shop.check_served(standby)
    site.desk.status(lambda now: [one["outcome"] for one in now["rehearsals"]] == [""])

    standby.cut_power()
    site.desk.active_on(owner.name)
    assert f"{standby.name} is down" in shop.type(UNPROTECT, host=owner)
    standby.boot()
    shop.check_released(owner)
    shop.type(UNPROTECT, host=owner)
    assert GROUP not in site.holdfast("config show")
    shop.reboot_hosts()
    shop.check_released(owner)
