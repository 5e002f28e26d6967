"""The first installation on machines that find a hypervisor below them, and have a watchdog."""

import pytest

from holdfast.console.deploy.bundle import read_package
from holdfast.console.deploy.machine import RELEASES
from holdfast.local.machine import is_virtual
from tests.system.lab.test_deploy import INIT, PLACES, site, software  # noqa: F401

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not is_virtual(), reason="containers are virtual only if this machine is"),
]


def test_a_watchdog_needs_a_choice_before_anything_starts(tmp_path, software):  # noqa: F811
    wheels = software.preinstalled(software.present())
    join = f"{RELEASES}/{read_package(wheels)['release']}-host/bin/holdfast join"
    with site(tmp_path, software, *PLACES) as (desk, *places):
        for one in places:
            one.run("ln -s null /dev/watchdog")  # only its presence is checked, and no group runs
        desk.run(INIT.replace("--lease-only", "--watchdog"))
        assert "is a virtual machine" in desk.run(f"holdfast deploy {wheels}", code=2)
        assert "is a virtual machine" in places[0].does(f"{join} {desk.home}/alpha.tar.gz")[1]
        for one in places:
            one.run("test ! -e /etc/holdfast/cluster.toml")

        desk.run(r"sed -i -E '/^\[nodes\.\w+\]/a never_paused = true' web/cluster.toml")
        desk.run(f"holdfast deploy {wheels}")
        assert "virtual machine" not in desk.run("holdfast status")
