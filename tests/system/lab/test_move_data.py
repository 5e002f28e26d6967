"""`holdfast protect --move-data` on installed hosts, while a client writes.

MOVE_MIB is the size of the database, and MOVE_RATE pgbench's transactions a second. With `-s` the
first test prints the figures of docs/design/protect.md.
"""

import os

import pytest

from tests.support.debian import POSTGRESQL
from tests.support.originals import original_of
from tests.system.lab.machines import need
from tests.system.lab.moving_site import (
    ADDRESS,
    CONTAINER,
    PACKAGE,
    PROJECT,
    UNIT,
    running,
    seconds,
)

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400)]

MEBIBYTES, RATE = int(os.environ.get("MOVE_MIB", 30)), int(os.environ.get("MOVE_RATE", 200))
TOOLS = ("systemd-nspawn", "pgbench", "pg_createcluster", "rsync", "nbdfuse", "fusermount3")
DATA = f"/var/lib/postgresql/{POSTGRESQL}/main"
KINDS = {
    "unit": (PACKAGE, f"systemctl start {UNIT}"),
    "compose": (PROJECT, "cd /srv/shop && docker-compose start"),
    "container": (CONTAINER, "docker start shop"),
}
RULE = f"pref 1 to {ADDRESS} ipproto tcp unreachable"
WALL = f"ip rule add pref 2 table local && ip rule del pref 0 && ip rule add {RULE}"
LINKED_LOG = f"""set -e
cd /var/lib/postgresql; mv {POSTGRESQL}/main/pg_wal wal; ln -s $PWD/wal {POSTGRESQL}/main/pg_wal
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
OTHER_ID = """set -e
old=$(id -u postgres); usermod -u 4711 postgres
chown -R --from=$old postgres /etc/postgresql /var/log/postgresql /run/postgresql
"""
NOT_ON_A_MOUNT = f"""set -e
mkdir -p /etc/systemd/system/{UNIT}.service.d; cd /etc/systemd/system/{UNIT}.service.d
printf '[Service]\\nExecStartPre=sh -c "! mountpoint -q {DATA}"\\n' >broken.conf
systemctl daemon-reload
"""


@pytest.mark.parametrize("kind", KINDS)
def test_a_database_moves_under_load_and_outlives_its_host(tmp_path, kind):
    unit = kind == "unit"
    need(*TOOLS, *([] if unit else ["dockerd", "docker-compose", "busybox"]))
    setup, start = KINDS[kind]
    with running(tmp_path, setup) as site:
        alpha = site.alpha
        alpha.run(start)
        site.fill(MEBIBYTES)
        with site.load(RATE, alpha.address()):
            said = site.protect(UNIT if unit else "shop", 0, "is protected")
            load = os.getloadavg()[0]
            site.writes_on("alpha")
            pause = site.client.longest_pause
            alpha.cut_power()
        site.writes_on("beta")
        estimate, written = seconds(said, "estimated downtime:"), len(site.client.acknowledged)
        print(  # noqa: T201
            f"{said}\n{kind}, {MEBIBYTES} MiB, {RATE} transactions a second, load {load:.1f}: "
            f"estimated {estimate:g} s, no write for {pause:.1f} s; {written} writes, none lost"
        )

        # The old host returns, and gets the volume's data, not its original.
        switchover = f"switchover {f'postgresql-{POSTGRESQL}-main' if unit else 'shop'} --to alpha"
        with site.load(RATE, ADDRESS):
            alpha.boot()
            site.until("moved", lambda: not site.cluster.holdfast(switchover)[0])
        site.writes_on("alpha")
        original = DATA if unit else "/var/lib/docker/volumes/shop_db/_data"
        alpha.run(f"test -e {original_of(alpha, original)}/PG_VERSION && mountpoint {original}")


def begin(site):
    # Started in the background, it would ignore SIGINT.
    command = f"env --default-signal=INT {site.command} {UNIT} --timeout 2m"
    return site.alpha.run(f"{command} >/run/said 2>&1 & echo $!").strip()


def end(site, pid, signal):
    site.alpha.run(f"kill -{signal} {pid}")
    site.until("ended", lambda: site.alpha.does(f"kill -0 {pid}")[0])


def interrupt(site, during, signal):
    """Send a signal to the command while rsync is held in a `live` pass or in the `last` one."""
    alpha = site.alpha
    alpha.run(f"rm -f /run/held; touch /run/hold-{during}")
    pid = begin(site)
    site.until("held", lambda: not alpha.does(f"test -e /run/held || ! kill -0 {pid}")[0])
    alpha.run("cat /run/said; test -e /run/held")
    if signal:
        end(site, pid, signal)
        alpha.run(f"rm /run/hold-{during}")


def test_the_service_runs_on_whole_data_whatever_interrupts_the_move(tmp_path):
    need(*TOOLS)
    with running(tmp_path, PACKAGE) as site:
        alpha, beta = site.alpha, site.beta
        alpha.run(f"{LINKED_LOG}{HELD_RSYNC}systemctl start {UNIT}")
        site.fill(15)

        def runs_on(side):
            site.writes_on("alpha")
            site.cluster.until(lambda status: status.groups[0].runs, "started")
            assert (alpha.does(f"mountpoint {DATA}")[0] == 0) == (side == "volume")

        beta.run(OTHER_ID + f"echo >>/etc/postgresql/{POSTGRESQL}/main/pg_hba.conf")
        plan = ("gets /var/lib/postgresql/wal", f"beta has files in {DATA}", "give `--size")
        site.protect(f"{UNIT} --size 40MiB --verbose", 1, "pg_hba.conf differs", *plan)
        site.protect(f"{UNIT} --size 900TiB", 1, "are free")

        # The first step is undone, and the next attempt uses the volume that it has left.
        alpha.run(WALL)
        pid = begin(site)
        site.until("mounted", lambda: not alpha.does("findmnt /var/lib/holdfast-mounts/*")[0])
        end(site, pid, "INT")
        alpha.run(f"grep undoing /run/said && ip rule del {RULE} && systemctl is-active {UNIT}")
        assert "[groups." not in site.cluster.holdfast("config show")[1]

        for signal in ("INT", "KILL"):
            interrupt(site, "live", signal)
            runs_on("local")

        alpha.run(f"yes | head -c 1G >{DATA}/large")
        site.protect(UNIT, 2, "No space", "still on the local disk")
        alpha.run(f"rm {DATA}/large")
        runs_on("local")

        interrupt(site, "last", "")
        alpha.cut_power()
        alpha.boot()
        runs_on("local")

        alpha.run(NOT_ON_A_MOUNT)
        site.protect(f"{UNIT} --timeout 2m", 2, "moving the data back")
        runs_on("local")
        alpha.run(f"rm /etc/systemd/system/{UNIT}.service.d/broken.conf; systemctl daemon-reload")

        interrupt(site, "last", "KILL")
        runs_on("volume")
        alpha.cut_power()
        alpha.boot()
        runs_on("volume")

        site.protect(f"{UNIT} --timeout 2m", 0, "is resumed", "is protected")
        site.protect(UNIT, 0, "already")
        alpha.cut_power()
        site.writes_on("beta")
