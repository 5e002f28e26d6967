"""What happens to the guest of docs/examples/vm.toml."""

import re
import time

import pytest

from tests.hosts.network import OUT
from tests.system.guests import guest
from tests.system.guests.office import WITHIN, example, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), example()) as made:
        yield made


def test_no_second_copy_and_no_needless_start(office):
    owner, other = office.settled()
    started = len(office.console.links)
    assert "Holdfast protects erp" in other.does("virsh start erp")[1]
    owner.run("pid=$(cat /run/libvirtd.pid); kill $pid; tail --pid $pid -f /dev/null")
    owner.run(guest.LIBVIRTD)
    office.console.press(b"r")
    office.boots_with_every_write(owner)
    assert office.settled()[0] is owner
    assert len(office.console.links) == started


def test_try_names_what_the_other_host_lacks(office):
    _, other = office.settled()
    other.run("ip link set br0 down; ip link set br0 name spare")
    try:
        # A node that is slow to look says that it could not.
        deadline = time.monotonic() + WITHIN
        while "no bridge br0" not in (said := office.cluster.holdfast("try erp")[1]):
            assert time.monotonic() < deadline, said
    finally:
        other.run("ip link set spare name br0 up")
    office.holdfast("try erp")


def test_a_guest_that_panics_is_restarted(office):
    owner, _ = office.settled()
    office.console.press(b"p")
    office.boots_with_every_write(owner)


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
