"""The example with `memory_dir`, as the kind's page has it."""

import re

import pytest

from tests.hosts.host import need
from tests.system.guests import guest
from tests.system.guests.office import example, opened
from tests.system.storage.cluster import KEPT

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(3)]
VOLUME = f"""
[volumes.erp-memory]
driver = "replicated"
size = "32MiB"
members.alpha = {{ path = "{KEPT}/memory.raw", port = 7802 }}
members.beta = {{ path = "{KEPT}/memory.raw", port = 7802 }}
"""


def test_a_switchover_resumes_the_guest_and_a_stop_shuts_it_down(tmp_path, record_property):
    need("nbd-client")
    page = (guest.ROOT / "shared/holdfast/kinds/vm/README.md").read_text()
    resources = re.search(r"\[groups.erp.resources]\n[^`]*memory_dir[^`]*", page)[0]
    text = example().partition("[groups.erp.resources]")[0] + resources + VOLUME
    with opened(tmp_path, text) as office:
        owner, other = office.settled()
        office.holdfast(f"switchover erp --to {other.name}")
        record_property("outage", office.outage(owner, other))
        assert office.console.story(office.mark) == []
        office.holdfast("stop erp")
        office.holdfast(f"start erp --on {owner.name}")
        office.boots_with_every_write(owner)
        assert office.console.story(office.mark) == ["halted", "began"]
