"""What rests on a view of the database's volume: rehearsals, snapshots and the way back."""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor

from tests.system.year.drawing import Arguments
from tests.system.year.model import Model
from tests.system.year.site import WITHIN, Site
from tests.system.year.steps.accidents import lose, reboot
from tests.system.year.steps.copies import owner_and_standby, served
from tests.system.year.steps.routine import switchover
from tests.system.year.table import each, step

IMAGE = "/var/tmp/database.tar"
_LEFT = """set +e
findmnt -rno TARGET | grep rehearsal
grep -l holdfast_rehearsal /proc/[0-9]*/cgroup
find /run/holdfast-rehearsal -mindepth 1 -maxdepth 1 2>&-
true
"""


def _commits(site: Site) -> int:
    """Wait for new commits, and return how many there are then."""
    wanted = len(site.outside.acknowledged) + 3
    site.until("new commits", lambda: len(site.outside.acknowledged) >= wanted)
    return wanted


def _rehearse(site: Site, command: str, code: int) -> str:
    return site.desk.run(f"holdfast rehearse database --run {shlex.quote(command)}", code=code)


@step(1, lambda model: each(group=model.running))
def rehearse(site: Site, group: str) -> None:
    """A group passes on a standby. The database has the last commit there."""
    if group != "database":
        site.desk.run(f"holdfast rehearse {group}")
        return
    standby = site.machines[owner_and_standby(site)[1]]
    last = site.outside.acknowledged[-1]
    query = f"delete from writes where n = {last} returning 'found ' || n"
    assert f"found {last}" in _rehearse(site, f'runuser -u postgres -- psql -Atc "{query}"', 0)
    site.until("nothing of the rehearsal is left", lambda: not standby.run(_LEFT))


@step(1, lambda model: each(on=("owner", "standby") if served(model) else ()), planned=False)
def power_cut_in_rehearsal(site: Site, on: str) -> None:
    """A failover pre-empts the rehearsal, or the standby boots without it."""
    owner, standby = owner_and_standby(site)
    machine = site.machines[standby]
    with ThreadPoolExecutor() as threads:
        asked = threads.submit(_rehearse, site, "exec sleep 601", 2)
        site.until("it runs", lambda: asked.done() or not machine.does("pgrep -xf 'sleep 601'")[0])
        assert not asked.done(), asked.result()
        lose(site, lost := owner if on == "owner" else standby)
        asked.result(WITHIN)
    site.boot(lost)
    site.until("nothing of the rehearsal is left", lambda: not machine.run(_LEFT))


def _sources(model: Model) -> list[Arguments]:
    """A file is restored on a node, and alpha has an operator's key while there is a shared one."""
    return each(source=("snapshot", "export")[: 1 + model.shared_key] if served(model) else ())


@step(1, _sources)
def go_back(site: Site, source: str) -> None:
    """The database returns to an image that has outlived a reboot. Only later commits are gone."""
    if source == "export" and site.owner("database").name == "alpha":
        switchover(site, "database")
    host = owner_and_standby(site)[1]
    acknowledged, there = site.outside.acknowledged, f"ssh root@{site.machines[host].address()}"
    before = _commits(site)
    if source == "snapshot":
        site.desk.run("holdfast volume snapshot create database monday")
    else:
        site.desk.run(f"{there} holdfast volume export database {IMAGE}")
    after = _commits(site)
    reboot(site, host, slow=False)
    site.check()
    site.disturbs(groups=["database"])
    if source == "snapshot":
        site.desk.run("holdfast volume restore database --snapshot monday --yes")
        site.desk.run("holdfast volume snapshot delete database monday")
        assert not json.loads(site.desk.run("holdfast volume snapshot list --json"))["snapshots"]
    else:
        site.desk.run(f"{there} holdfast volume restore database --from {IMAGE} --yes")
        site.machines[host].run(f"rm {IMAGE}")
    resumed = len(acknowledged)
    _commits(site)
    gone = site.outside.lost()
    first = acknowledged.index(gone[0])
    assert before <= first < after, f"the image ends at commit {first}, not in {before} to {after}"
    assert gone == acknowledged[first:resumed][: len(gone)], f"other commits are lost: {gone}"
    del acknowledged[first : first + len(gone)]
