"""Machines that are lost for good, as docs/disaster.md describes."""

from tests.system.year.model import HOSTS, WITNESS
from tests.system.year.site import WITHIN, Site
from tests.system.year.steps.accidents import lose
from tests.system.year.steps.changes import prepare_for_database
from tests.system.year.table import each, step, when


def _blank(site: Site, place: str) -> None:
    site.keep_journal(place)
    site.install_system(place)
    site.boot(place)
    if place in HOSTS:
        prepare_for_database(site, place)


@step(1, lambda model: each(place=("beta", WITNESS) if model.size else ()), planned=False)
def replace_machine(site: Site, place: str) -> None:
    lose(site, place)
    _blank(site, place)
    site.desk.run(f"holdfast replace {place} wheels --yes --reason 'a fire'")
    site.lost_disks.discard(place)
    site.restored_disks.discard(place)
    site.acknowledged_disks.add(place)


@step(
    1,
    lambda model: when("database" in model.running),
    lambda model: model.configured(stopped=frozenset()),
    planned=False,
)
def rescue(site: Site) -> None:
    """alpha alone survives, runs the database, and the cluster is rebuilt around it."""
    alpha, others = site.machines["alpha"], [one for one in site.model.places if one != "alpha"]
    site.loses(*site.model.places)
    site.disturbs(groups=site.model.groups)
    for place in reversed(others):
        site.machines[place].cut_power()
    alpha.run("/usr/local/bin/holdfast rescue database --yes --reason 'a flood'", within=WITHIN)
    assert not site.outside.lost()
    for place in others:
        _blank(site, place)
    site.desk.run("holdfast rebuild --from alpha --package wheels --yes")
    for disks in (site.lost_disks, site.restored_disks, site.acknowledged_disks):
        disks.clear()
