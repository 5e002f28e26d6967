"""A channel whose receiver the places reach only through a proxy."""

from tests.hosts.network import OBSERVER
from tests.support.proxy import chat_behind_a_proxy
from tests.system.year.site import Site
from tests.system.year.table import step, when


@step(1, lambda model: when(not model.away), lambda model: model.configured())
def use_proxy(site: Site) -> None:
    with chat_behind_a_proxy(site.desk, OBSERVER) as keys:
        site.apply(lambda file: file["notifications"]["channels"].update(chat=keys))
        assert site.desk.run("holdfast notify test chat").count("accepted the test") == 2
        site.apply(lambda file: file["notifications"]["channels"].pop("chat"))
