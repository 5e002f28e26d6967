"""What happens to the guest of docs/examples/vm.toml."""

import re

import pytest

from tests.hosts.network import OUT
from tests.system.guests.office import example, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(1)]


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), example()) as made:
        yield made


def test_a_guest_whose_volume_breaks_away_is_restarted(office):
    owner, _ = office.settled()
    listener = re.search(r"pid=(\d+)", owner.run("ss -xlp src /run/holdfast-erp.sock"))
    owner.run(f"kill -9 {listener[1]}")
    office.cluster.until(lambda _: "began" in office.console.story(office.mark), "booted again")
    host = office.console.told[-1].host
    office.boots_with_every_write(next(one for one in office.hosts if one.address(OUT) == host))


def test_a_switchover_shuts_it_down_in_order(office, record_property):
    owner, other = office.settled()
    office.holdfast(f"switchover erp --to {other.name}")
    office.boots_with_every_write(other)
    assert office.console.story(office.mark) == ["halted", "began"]
    record_property("outage", office.outage(owner, other))


def test_it_survives_its_host(office, record_property):
    owner, other = office.settled()
    owner.cut_power()
    record_property("acknowledged", office.console.told[-1].number)
    office.boots_with_every_write(other)
    record_property("outage", office.outage(owner, other))
