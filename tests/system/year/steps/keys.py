"""Keys that are given, replaced and taken back, as docs/keys.md describes."""

import json
from dataclasses import replace

from tests.system.year.model import WITNESS
from tests.system.year.site import Site
from tests.system.year.steps.accidents import lose
from tests.system.year.table import each, step, when


def _server_key(site: Site, place: str) -> str:
    return (site.machines[place].files / "etc/holdfast/secrets/server.key").read_text()


@step(1, lambda model: each(place=("beta", WITNESS)), planned=False)
def revoke(site: Site, place: str) -> None:
    """The place is stolen, runs on with its keys, and is admitted again."""
    was = _server_key(site, place)
    if place != WITNESS:
        lose(site, place)
    site.loses(place)
    site.desk.run(f"holdfast keys revoke {place}")
    if place != WITNESS:
        site.boot(place)
    site.check(replace(site.model, away=place))
    site.disturbs(places=[place])
    site.desk.run(f"holdfast keys admit {place}")
    assert _server_key(site, place) != was


@step(2, lambda model: each(what=("all", "token", *model.places)))
def rotate(site: Site, what: str) -> None:
    """Nothing may be restarted."""
    places = site.model.places
    was = {place: _server_key(site, place) for place in places}
    named = what if what in places else f"--{what}"
    site.desk.run(f"holdfast keys rotate {named} --yes --no-pause")
    replaced = {place for place in places if _server_key(site, place) != was[place]}
    assert replaced == {"all": set(places), "token": set()}.get(what, {what})


@step(1)
def personal_key(site: Site) -> None:
    """A person gets a key, works with it, and leaves."""
    site.desk.run("holdfast operator add anna")
    site.desk.run(f"rm -rf anna; cp -a {site.desk.home}/operator@anna anna")
    site.desk.run("holdfast maintenance on --for 10m --reason work --state anna")
    site.desk.run("holdfast maintenance off --state anna")

    def recorded() -> bool:
        return "anna asks" in site.desk.run("holdfast events --since 1m")

    site.until("the request is recorded under her name", recorded)
    site.desk.run("holdfast operator remove anna")
    site.desk.run("! holdfast maintenance on --for 10m --reason work --state anna")


@step(
    1,
    # `protect` and `unprotect` are run on a host, with the shared key.
    lambda model: when(
        model.shared_key
        and len(model.protected) == 2
        and model.unprotected_once
        and model.adopted_once
    ),
    lambda model: replace(model, shared_key=False),
)
def remove_shared_key(site: Site) -> None:
    site.desk.run("holdfast operator add bob; holdfast operator remove shared")
    assert not json.loads(site.desk.run("holdfast operator list --json"))["unsigned_requests"]
    assert not list(site.machines["alpha"].files.glob("etc/holdfast/**/operator.nk"))
