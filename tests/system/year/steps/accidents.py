"""What happens to machines."""

import itertools
import time
from dataclasses import replace

from tests.hosts.network import LAN, SAN
from tests.system.year.drawing import Arguments
from tests.system.year.model import (
    HOSTS,
    WITNESS,
    Model,
)
from tests.system.year.site import CLEAR, WITHIN, Site
from tests.system.year.table import each, step

SLOW = 20
"""Seconds for which a slow boot waits for a remote file system: three leases."""


def _slow_down(site: Site, place: str) -> None:
    with site.machines[place].disk_mounted() as root:
        (root / "etc/slow-boot").write_text(f"{SLOW}\n")


def lose(site: Site, place: str) -> None:
    site.loses(place)
    told = len(site.outside.notifications)
    site.machines[place].cut_power()
    _bear(site, place, told)


def _bear(site: Site, place: str, told: int, person: str = CLEAR) -> None:
    """The others serve every group, `status` does not say healthy, and somebody is notified."""
    site.check(replace(site.model, away=place), person=person)
    site.until(
        f"a notification names {place}",
        lambda: any(place in one["text"] for one in site.outside.notifications[told:]),
    )


@step(3, lambda model: each(place=model.places, slow=(False, False, False, True)))
def reboot(site: Site, place: str, slow: bool) -> None:
    site.loses(place)
    if slow:
        _slow_down(site, place)
    site.machines[place].shut_down(within=WITHIN)
    site.boot(place)


@step(3, lambda model: each(host=model.hosts, back=("soon", "later")), planned=False)
def power_cut(site: Site, host: str, back: str) -> None:
    if back == "later":
        lose(site, host)
        site.boot(host)
        return

    def boot_id() -> str | None:
        nodes = site.status()[1].get("nodes", ())
        return next((one["boot"] for one in nodes if one["node"] == host), None)

    machine, before = site.machines[host], boot_id()
    site.loses(host)
    # A host that is not heard again within its lease is rightly switched off while it boots.
    site.outside.unhealthy.add(host)
    machine.cut_power()
    machine.switch_on()
    site.until(
        f"{host} is back or switched off",
        lambda: not machine.powered or (boot_id() not in (before, None) and site.healthy()),
    )
    site.outside.unhealthy.clear()
    (site.booted if machine.powered else site.boot)(host)


@step(1, lambda model: each(group=model.running), planned=False)
def power_cut_with_device(site: Site, group: str) -> None:
    """The fence device is dead with its host, so a person must confirm that the host is off."""
    host, told = site.owner(group).name, len(site.outside.notifications)
    site.loses(host)
    site.machines[host].board_works = False
    site.machines[host].cut_power()
    confirm, typed = f"holdfast fence confirm {host}", len(site.typed)
    _bear(site, host, told, f"{confirm}|{CLEAR}")
    assert confirm in site.typed[typed:], f"{group} moved without a proof that {host} is off"
    site.machines[host].board_works = True
    site.boot(host)


@step(1, lambda model: each(group=model.running), planned=False)
def cut_off(site: Site, group: str) -> None:
    """The group's host loses its network, and must be switched off."""
    machine, told = site.owner(group), len(site.outside.notifications)
    site.loses(machine.name)
    site.outside.unhealthy.add(machine.name)
    machine.unplug(LAN, SAN)
    site.until(f"{machine.name} is switched off", lambda: not machine.powered)
    site.outside.unhealthy.clear()
    _bear(site, machine.name, told)
    site.boot(machine.name)


def _boot_orders(model: Model) -> list[Arguments]:
    orders = [",".join(one) for one in itertools.permutations(model.places)]
    return each(order=orders, apart=(0, 2, 8), slow=("nobody", *HOSTS))


@step(3, _boot_orders, planned=False)
def room_off(site: Site, order: str, apart: int, slow: str) -> None:
    """`apart`: seconds between two machines' power."""
    places = order.split(",")
    site.loses(*places)
    for place in places:
        site.machines[place].unplug(LAN, SAN)
    for place in places:
        site.machines[place].cut_power()
    if slow in places:
        _slow_down(site, slow)
    for place in places:
        time.sleep(0 if place == places[0] else apart)
        site.machines[place].switch_on()
    site.booted(*places)


@step(2, lambda model: each(moved=model.running), planned=False)
def witness_away(site: Site, moved: str) -> None:
    lose(site, WITNESS)
    site.disturbs(groups=[moved])
    site.desk.run(f"holdfast switchover {moved}")
    site.check(replace(site.model, away=WITNESS))
    site.boot(WITNESS)
