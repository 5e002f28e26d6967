"""A guest in the checks of a standby. libvirt's answers are given."""

import dataclasses

import pytest

from holdfast.config.model import ProcessResource, VolumeResource
from holdfast.kinds.vm import definition, requirements
from holdfast.kinds.vm.section import VmResource
from holdfast.recovery.shell.readiness import inspection, settings
from holdfast.recovery.shell.readiness.guests import LiveMoves
from tests.unit.recovery.test_ability import plan

XML = """<domain type="qemu"><name>erp</name><memory>1024</memory><devices>
<disk type="file"><source file="/srv/absent/a"/><target dev="vda"/><readonly/></disk>
<disk type="network"><source protocol="nbd" name="data"><host transport="unix"/></source></disk>
</devices></domain>"""
GUEST = VmResource(domain="erp", live_migration=True)


@pytest.fixture(autouse=True)
def libvirt(monkeypatch):
    async def read(*_):
        return definition.parse(XML)

    async def sendable(_):
        return ""

    monkeypatch.setattr(definition, "read", read)
    monkeypatch.setattr(requirements, "unsendable", sendable)
    monkeypatch.setattr(requirements, "unprivileged", str)
    monkeypatch.setattr(requirements, "in_container", bool)


def group(moving=(), **before):
    return dataclasses.replace(plan(**before, guest=GUEST), moving=moving)


async def test_only_a_file_that_nothing_brings_is_an_obstacle():
    (found,) = await inspection.obstacles(group(), idle=False)
    assert "guest: this node lacks the disk vda" in found
    for brings in group(("/srv",)), group(mounter=ProcessResource(command=["true"])):
        assert not await inspection.obstacles(brings, idle=False)


async def test_its_definition_is_compared_without_reading_the_disks(tmp_path, monkeypatch):
    monkeypatch.setattr(settings.reader, "run", None)
    described = await settings.describe(group(), tmp_path)
    assert "<memory> of the domain erp" in described.resources["guest"].named


@pytest.mark.parametrize(("volume", "live"), [("data", True), ("other", False)])
async def test_it_migrates_only_on_the_volumes_before_it(volume, live):
    moves = LiveMoves(group(disk=VolumeResource(volume=volume)))
    assert (await moves.not_live(None, owner=True, within=30) == "") is live
