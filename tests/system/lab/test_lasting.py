"""After `holdfast protect`: data outside the volume, a standby that differs, and timed jobs."""

import json
import re

import pytest

from tests.support.debian import POSTGRESQL, adapted
from tests.support.documents import ROOT
from tests.system.lab.machines import need
from tests.system.lab.moving_site import PACKAGE, UNIT, running
from tests.system.lab.test_move_data import DATA, TOOLS

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

GROUP = f"postgresql-{POSTGRESQL}-main"
TIMER, JOB = f"pg_dump@{POSTGRESQL}-main.timer", f"pg_dump@{POSTGRESQL}-main.service"
GIVEN_TIMER = f"pg_basebackup@{POSTGRESQL}-main.timer"
CONF = f"/etc/postgresql/{POSTGRESQL}/main/postgresql.conf"
SETUP = f"""{PACKAGE}
echo "cluster_name = '$(cat /etc/machine-id)'" >>{CONF}
systemctl enable {TIMER} {GIVEN_TIMER}
"""
TABLESPACE = """install -d -o postgres /srv/space
runuser -u postgres -- psql -c "create tablespace s location '/srv/space'" \\
    -c "create table far (n int) tablespace s" -c "insert into far values (1)" -c checkpoint
"""
NEWER = (
    f"sed -i '/^Package: postgresql-{POSTGRESQL}$/,/^$/s/^Version: .*/&+1/' /var/lib/dpkg/status"
)
PAGE = adapted((ROOT / "docs/protect-data.md").read_text())


def warnings(site, check):
    """What a check of the doctor says, unless it passes."""
    lines = json.loads(site.cluster.holdfast("doctor --json", within=180)[1])["lines"]
    lines = [one for one in lines if "fanotify" not in one["text"]]  # these roots are overlays
    return " ".join(
        one["text"] for one in lines if one["check"] == check and one["result"] != "pass"
    )


def status(site):
    return " ".join(site.cluster.holdfast("status")[1].split())


def holdfast(site, arguments, editor=""):
    keys = site.command.partition(" protect ")[0]
    site.alpha.run(f"EDITOR='{editor}' {keys} {arguments}", within=300)


def edit(site, script):
    site.alpha.run(f"cat >/run/editor <<'END'\n{script}\nEND")
    holdfast(site, "config edit --yes", editor="sh /run/editor")


def differences_are_reported(site):
    assert warnings(site, "setup") == warnings(site, "try") == ""
    site.alpha.run(f"echo 'work_mem = 8MB' >>{CONF}")
    assert f"beta differs from alpha in {CONF}" in warnings(site, "setup")
    site.until("status says so", lambda: f"beta differs from alpha in {CONF}" in status(site))
    site.beta.run(f"echo 'work_mem = 8MB' >>{CONF}; {NEWER}")
    said = warnings(site, "setup")
    assert (f"the package postgresql-{POSTGRESQL} (" in said, CONF in said) == (True, False), said
    holdfast(site, f"group clear {GROUP}")
    site.until("it is accepted", lambda: "differs" not in status(site))


def jobs_follow(site, owner, standby):
    site.until("the timer runs", lambda: owner.does(f"systemctl is-active {TIMER}")[0] == 0)
    owner.run(f"systemctl is-active {GIVEN_TIMER}")
    standby.run(f"systemctl start {TIMER}; systemctl start {JOB} || true")
    assert standby.does(f"systemctl is-active {TIMER} {GIVEN_TIMER} {UNIT}")[0] != 0
    user, command = re.search(r"\* \* \* (\w+) (.*)", PAGE).groups()
    as_cron = f"cd /; runuser -u {user} -- sh -c '{command}'"
    assert (owner.does(as_cron), standby.does(as_cron)) == ((0, ""), (3, ""))


def test_what_changes_after_protect_is_reported_and_jobs_follow(tmp_path):
    need(*TOOLS)
    with running(tmp_path, SETUP) as site:
        alpha, beta = site.alpha, site.beta
        alpha.run(f"systemctl start {UNIT}")
        site.fill(1)
        said = site.protect(f"{UNIT} --data {DATA} --with {GIVEN_TIMER}", 0, "is protected")
        assert f"timers that move with it: {GIVEN_TIMER}, {TIMER}" in " ".join(said.split())
        differences_are_reported(site)

        alpha.run(f"systemctl start {JOB}")
        # The doctor has just searched. The next search is due in an hour, or soon after an edit.
        own = 'local_data = ["/var/backups/other"]'
        edit(site, f"""sed -i '/^unit = "{UNIT}/a {own}' "$1" """)
        jobs_follow(site, alpha, beta)
        site.until("the periodic search", lambda: "/var/backups/postgresql/" in status(site))
        edit(site, 'sed -i s,/var/backups/other,/var/backups/postgresql, "$1"')
        assert warnings(site, "try") == ""

        holdfast(site, f"switchover {GROUP}")
        site.writes_on("beta")
        jobs_follow(site, beta, alpha)
        assert beta.does(f"ls /var/backups/postgresql/{POSTGRESQL}-main")[0] != 0
        beta.run(f"systemctl start {JOB}; ls /var/backups/postgresql/{POSTGRESQL}-main/*.dump")
        assert warnings(site, "setup") == ""
        beta.run(TABLESPACE)
        assert "keeps data in /srv/space/" in warnings(site, "try")
        assert "keeps data in /srv/space/" in status(site)
        events = site.cluster.holdfast("events --since all --json")[1]
        assert all(f'"probe":"{one}"' in events.replace(" ", "") for one in ("setup", "local-data"))
