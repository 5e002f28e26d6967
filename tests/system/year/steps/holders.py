"""Somebody on the owner holds the database's file system, and then the group is switched over."""

from tests.system.year.model import DATA
from tests.system.year.site import Site
from tests.system.year.steps.routine import switchover
from tests.system.year.table import step, when

ROOTLESS = "setpriv --reuid=65534 --regid=65534 --clear-groups unshare --user --map-root-user -m"
WAITS = "systemctl show --value -p MainPID {0} | xargs ps -o comm= -p | grep -qx {1}"


@step(1, lambda model: when("database" in model.running and not model.away))
def switchover_held(site: Site) -> None:
    """A session that is never killed stands in its folder, and an idle user has a copy of it."""
    owner = site.owner("database")
    owner.run(f"""set -e; ln -sf /bin/sleep /var/tmp/sshd
        systemd-run --collect --unit session --working-directory {DATA} /var/tmp/sshd 900
        systemd-run --collect --unit rootless {ROOTLESS} sleep 900""")
    for unit, name in ("session", "sshd"), ("rootless", "sleep"):
        there = WAITS.format(unit, name)
        site.until(f"{unit} runs", lambda there=there: owner.does(there)[0] == 0)
    for command in ("switchover", "stop", "try", "whatif switchover"):
        said = site.desk.run(f"holdfast {command} database", code=0 if "whatif" in command else 1)
        assert "is held: sshd" in said, said
    site.check()
    owner.run("systemctl stop session")
    switchover(site, "database")
    owner.run(f"{WAITS.format('rootless', 'sleep')} && systemctl stop rootless")
