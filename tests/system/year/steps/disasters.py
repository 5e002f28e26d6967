"""Machines that are lost for good, as docs/disaster.md describes."""

import itertools
import time

from holdfast.timing import PROFILES
from tests.system.disasters import advice
from tests.system.year.drawing import Arguments
from tests.system.year.model import HOSTS, THIRD, UNITS, VOTERS, WITNESS, Model
from tests.system.year.site import WITHIN, Site
from tests.system.year.steps.accidents import lose
from tests.system.year.steps.changes import fence_flag, prepare_for_database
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
    site.desk.run(f"holdfast replace {place} package --yes --reason 'a fire'")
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
    site.desk.run("holdfast rebuild --from alpha --package package --yes")
    for disks in (site.lost_disks, site.restored_disks, site.acknowledged_disks):
        disks.clear()


class _Operator(advice.Operator):
    def does(self, line):
        said, _, code = self.site.desk.run(f"{line} && echo :0 || echo :$?").rpartition(":")
        return int(code), said

    def boot(self, place, *, blank):
        place.board_works = True
        if blank:
            _blank(self.site, place.name)
        else:
            self.site.boot(place.name)


_FAULTS = ("lost-standby", "lost-witness", "standby-tls-key-gone", "witness-decider-key-gone")


@step(
    1,
    lambda model: each(
        fault=_FAULTS if model.size else (), mishap=("", "interrupted", "no-machine")
    ),
    planned=False,
)
def follow_advice(site: Site, fault: str, mishap: str) -> None:
    """The operator does only what `status` and the last command say."""
    operator = _Operator(site, advice.Situation([fault], mishap.replace("-", " ")))
    site.loses("beta" if "standby" in fault else WITNESS)
    operator.play()
    site.typed += operator.typed
    site.lost_disks -= operator.lost
    site.restored_disks -= operator.lost
    site.acknowledged_disks |= operator.lost


def _boot_orders(model: Model) -> list[Arguments]:
    possible = "nginx" in model.running and not model.third_host
    return each(order=map(",".join, itertools.permutations(VOTERS)) if possible else ())


@step(1, _boot_orders, lambda model, **_: model.configured(), planned=False)
def main_site_work(site: Site, order: str) -> None:
    """nginx runs on a distant host while the main site is off. The other groups are stopped."""
    gamma, others = site.machines[THIRD], [name for name in site.model.running if name != "nginx"]
    site.install_system(THIRD)
    site.boot(THIRD)
    site.loses(*VOTERS)
    site.disturbs(groups=site.model.groups)
    site.desk.run(f"holdfast node add {THIRD}={gamma.address()} --distant {fence_flag(THIRD)}")
    site.reread()
    site.apply(lambda file: file["groups"]["nginx"]["nodes"].append(THIRD))
    for group in others:
        site.desk.run(f"holdfast stop {group}")
    site.desk.run("holdfast maintenance on --main-site --for 10m --reason 'new power supply'")
    serving = f"systemctl is-active nginx && systemctl show -P InvocationID {UNITS['nginx']}"
    invocation = gamma.run(serving)
    for place in VOTERS:
        site.machines[place].shut_down(within=WITHIN)
    for place in order.split(","):
        time.sleep(PROFILES[site.model.profile].ttl)
        site.boot(place)
    site.until("a leader", lambda: "leader" in site.status()[1])
    assert gamma.run(serving) == invocation
    site.desk.run("holdfast maintenance off --main-site")
    for group in others:
        site.desk.run(f"holdfast start {group}")
    site.desk.run(f"holdfast node remove {THIRD}")
    site.reread()
    site.keep_journal(THIRD)
    gamma.discard()
