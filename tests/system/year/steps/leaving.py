"""A service leaves the cluster, and is protected again."""

import re
import tomllib
from dataclasses import replace

from tests.system.year.drawing import Arguments
from tests.system.year.model import ADDRESSES, HOSTS, MOVED_SIZE, UNITS, Model
from tests.system.year.site import WITHIN, Site
from tests.system.year.steps.accidents import reboot
from tests.system.year.steps.changes import protect_database
from tests.system.year.table import each, step

_TRACES = "ls -d /etc/systemd/system/{unit}.d/50-holdfast* /run/holdfast/units/{unit} 2>&- || :"


def _groups(model: Model) -> list[Arguments]:
    return each(group=sorted(UNITS.keys() & model.running) if model.shared_key else ())


def _after(model: Model, group: str) -> Model:
    model = replace(model, unprotected_once=True)
    if group != "database":
        return model.configured()
    return model.configured(size=MOVED_SIZE) if model.moved else model


@step(0, after=lambda model: model.configured())
def add_folder(site: Site) -> None:
    """After `move_database`: a new tablespace is reported, and the printed command moves it."""
    alpha, there = site.machines["alpha"], f"ssh root@{site.machines['alpha'].address()}"
    folder = alpha.run("mktemp -d /srv/spaceXXXX").strip()
    name = folder.rpartition("/")[2]
    alpha.run(
        f"chown postgres {folder}; cd /; runuser -u postgres -- psql"
        f" -c \"create tablespace {name} location '{folder}'\""
        f" -c 'create table {name} tablespace {name} as select 1' -c checkpoint"
    )
    said = site.desk.run("holdfast try database --json")
    site.disturbs(groups=["database"])
    site.desk.run(f"{there} {re.search('`(holdfast protect .*?)`', said)[1]} --yes")
    alpha.run(f"mountpoint {folder}")
    site.reread()


@step(2, _groups, _after)
def unprotect(site: Site, group: str) -> None:
    """Both hosts reboot before the service is protected again."""
    host = "alpha"  # the only host with the operator's key
    unit, there = UNITS[group], f"ssh root@{site.machines[host].address()} holdfast"
    if group == "database" and not site.model.moved:
        said = site.desk.run(f"{there} unprotect {group} --yes", code=1)
        assert "has not moved" in said, f"a group that was written by hand is refused: {said}"
        return
    nodes = tomllib.loads(site.applied)["groups"][group]["nodes"]
    site.disturbs(groups=[group])
    site.desk.run(f"{there} unprotect {group} --yes")

    def runs_there_alone() -> bool:
        found = [n for n in nodes if not site.machines[n].does(f"systemctl is-active {unit}")[0]]
        assert set(found) <= {host}, f"{unit} runs on {found}"
        return bool(found)

    assert runs_there_alone()
    for node in nodes:
        assert not site.machines[node].run(_TRACES.format(unit=unit)).strip(), node
    for node in HOSTS:
        reboot(site, node, slow=False)
        site.machines[node].does("systemctl is-system-running --wait", within=WITHIN)
        site.until("healthy", site.healthy)
        assert runs_there_alone(), f"{unit} does not run after the reboot of {node}"
    if group == "database":
        protect_database(site, host)
        return
    flags = f"--address {ADDRESSES[group]}/24 --nodes {','.join(nodes)} --local-data --yes"
    site.desk.run(f"{there} protect {unit} {flags}")
    site.reread()
