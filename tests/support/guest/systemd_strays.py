"""I17 under a real systemd: units that appear after Holdfast, and one that runs without it."""

import shutil

import pytest

from holdfast.kinds.systemd import kind
from holdfast.kinds.systemd.guard import UNITS
from holdfast.kinds.systemd.section import SystemdResource
from tests.support.guest.systemd_units import action, install, state, systemctl
from tests.support.recovery_host import PATIENCE
from tests.support.strays import Shop, run
from tests.support.waiting import until

SERVER = """
[groups.web.resources.server]
kind = "systemd"
unit = "shop.service"
"""


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path)


async def test_a_later_unit_is_blocked_and_a_stray_ends_before_the_mount(
    shop, make_bus, nats_server
):
    async with shop.recovery(make_bus, nats_server, SERVER) as made:
        install(f"ExecStart=/bin/sh {shop.server}", "shop.service")
        assert systemctl("start", "shop") == 0, "a package's script goes on"
        assert state("shop") == "inactive"

        shutil.rmtree(UNITS / "shop.service.d")
        systemctl("daemon-reload")
        systemctl("start", "shop")
        await until(lambda: shop.serves() == "empty", within=PATIENCE)
        await until(lambda: made.pulses[-1].groups[0].stray, within=PATIENCE)
        assert "`systemctl stop shop.service`" in made.pulses[-1].groups[0].obstacle

        assert (await made.done("start", 1, "a")).error == ""
        await until(lambda: shop.serves() == "production", within=PATIENCE)
        assert (await made.done("stop", 1, "b")).error == ""
        assert shop.intact()


async def test_a_part_that_appears_later_is_named_and_blocked():
    config = SystemdResource(unit="whole")
    await kind.SystemdKind(config).stop(action("stop"))
    install("ExecStart=/bin/sleep 1000\n[Unit]\nPartOf=whole.service", "part.service")
    idle = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true"
    install(f"{idle}\n[Unit]\nWants=part.service", "whole.service")
    systemctl("start", "whole", "part")
    run(*await kind.stray(config))
    assert state("part") == "inactive"
    systemctl("start", "part")
    assert await kind.stray(config) == []
