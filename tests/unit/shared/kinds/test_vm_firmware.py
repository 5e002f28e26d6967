"""Firmware state on a volume of Holdfast's NBD server. Each node is a folder."""

import asyncio
import random
import shutil
from pathlib import Path
from secrets import token_hex
from types import SimpleNamespace

import pytest

from holdfast.kinds.base import ActionFailed, ResourceState, RunAction
from holdfast.kinds.vm import clone, clone_files, definition, firmware_files, firmware_state
from holdfast.kinds.vm.firmware_state import FirmwareState
from holdfast.kinds.vm.firmware_volume import BLOCK, SLOT
from holdfast.kinds.vm.section import STATE_VOLUME_SIZE, VmResource
from holdfast.storage_replication.nbd.options import Export
from holdfast.storage_replication.nbd.server import Server
from holdfast.structs import replace
from tests.support.memory_volume import MemoryVolume
from tests.support.waiting import until

XML = """<domain><name>erp</name><uuid>1</uuid><os firmware="efi"/>
<seclabel model="dac"><label>+0:+0</label></seclabel>
<devices><tpm><backend type="emulator" version="2.0"/></tpm></devices></domain>"""
RUNNING = ResourceState(state="running", instance="epoch:1.1")
STOP = RunAction(1, "stop", "erp", "guest", 1, RUNNING, 5.0, "incident", "cause")


class Nodes:
    def __init__(self, folder, monkeypatch):
        self.folder, self.patch, self.xml = folder, monkeypatch, XML
        self.volume = MemoryVolume(STATE_VOLUME_SIZE)

    def at(self, node, domain="erp"):
        """What follows happens on that node. The one before is lost as it is."""
        FirmwareState(VmResource(domain="erp"), "", {}).leave()
        self.patch.setattr(firmware_files, "NVRAM", self.folder / node / "nvram")
        self.patch.setattr(firmware_files, "TPM_STATES", self.folder / node / "swtpm")
        self.patch.setattr(firmware_state, "NOTES", self.folder / node / "notes")
        self.paths = firmware_files.paths(definition.parse(self.xml))
        config = VmResource(domain=domain, state_volume="state")
        self.state = FirmwareState(config, node, {"state": str(self.folder / "s")})
        return self

    async def read(self, *_):
        return definition.parse(self.xml)

    def change(self, variables=None, tpm=None):
        """As QEMU and swtpm write."""
        for file in self.paths.values():
            file.parent.mkdir(parents=True, exist_ok=True)
        if variables is not None:
            self.paths["nvram"].write_bytes(variables)
        if tpm is not None:
            (new := self.paths["tpm2"].with_name("TMP2-00.permall")).write_bytes(tpm)
            new.rename(self.paths["tpm2"])

    async def boot(self):
        await self.state.restore(await self.read())
        return tuple(file.read_bytes() for file in self.paths.values())

    async def rehearse(self, domain="erp"):
        """The state of a clone. No file of a node changes, and the real volume is not asked."""
        before = {one: one.read_bytes() for one in self.folder.rglob("*") if one.is_file()}
        run = token_hex(4)
        (folder := self.folder / run).mkdir()
        copy, calls = MemoryVolume(STATE_VOLUME_SIZE), len(self.volume.calls)
        copy.data[:] = self.volume.data
        server = Server(Export(name="view", size=STATE_VOLUME_SIZE), copy)
        await server.listen_unix(socket := self.folder / "v")
        stage = SimpleNamespace(
            node="standby",
            folder=folder,
            sockets={"state": str(self.folder / "s")},
            views={"state": SimpleNamespace(socket=str(socket), export="view")},
            outside=Path,
            on_volume=lambda _: False,
        )
        original, config = await self.read(), VmResource(domain=domain, state_volume="state")
        made = clone.make(original, run, folder, {})
        try:
            await clone_files.provide(made, original, stage, config)
        finally:
            await server.close(1.0)
        paths = firmware_files.paths(made.definition).values()
        assert not {*paths} & {*self.paths.values()}
        assert {one: one.read_bytes() for one in before} == before
        assert len(self.volume.calls) == calls
        return tuple(file.read_bytes() for file in paths)

    async def follow(self):
        self.state.follow(SimpleNamespace(ended=False))
        await until(lambda: firmware_state.saved("erp"))

    async def copied(self, **change):
        before = self.volume.calls.count("flush")
        self.change(**change)
        await until(
            lambda: self.volume.calls.count("flush") > before and firmware_state.saved("erp")
        )


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    made = Nodes(tmp_path, monkeypatch)
    monkeypatch.setattr(definition, "read", made.read)
    monkeypatch.setattr(firmware_state, "SETTLE", 0.01)
    server = Server(Export(name="state", size=STATE_VOLUME_SIZE), made.volume)
    await server.listen_unix(tmp_path / "s")
    made.server = server
    made.at("alpha").change(b"v1", b"t1")
    yield made
    made.at("alpha")
    await server.close(1.0)


async def test_each_change_of_an_adopted_guest_survives_its_host(nodes):
    await nodes.follow()
    await nodes.copied(variables=b"v2")
    await nodes.copied(tpm=b"t2")
    assert await nodes.at("beta").boot() == (b"v2", b"t2")
    assert nodes.paths["tpm2"].stat().st_mode & 0o777 == 0o600


async def test_an_uncopied_change_counts_until_another_node_has_run_the_guest(nodes):
    await nodes.boot()
    nodes.change(tpm=b"t2")
    assert await nodes.at("alpha").boot() == (b"v1", b"t2")
    nodes.change(tpm=b"t3")
    assert await nodes.at("beta").boot() == (b"v1", b"t2")
    await nodes.at("alpha").state.finish(STOP)
    assert await nodes.boot() == (b"v1", b"t2")
    assert (nodes.folder / "alpha/notes/erp/replaced-tpm2").read_bytes() == b"t3"


async def test_files_that_were_lost_come_back_from_the_volume(nodes):
    await nodes.boot()
    nodes.change(tpm=b"")
    nodes.paths["nvram"].unlink()
    assert await nodes.boot() == (b"v1", b"t1")


async def test_a_restored_volume_takes_the_state_back_with_the_disks(nodes):
    await nodes.follow()
    snapshot = bytes(nodes.volume.data)
    await nodes.copied(tpm=b"t2")
    nodes.at("alpha").volume.data[:] = snapshot
    assert await nodes.boot() == (b"v1", b"t1")


@pytest.mark.parametrize("restarted", [False, True])
async def test_a_stop_copies_what_is_left(nodes, restarted):
    await nodes.follow()
    if restarted:
        nodes.at("alpha")
    nodes.change(b"v2")
    await nodes.state.finish(STOP)
    assert await nodes.at("beta").boot() == (b"v2", b"t1")


async def test_the_stop_after_a_migration_neither_waits_nor_holds_the_volume(nodes):
    await nodes.follow()
    nodes.volume.at_once = False
    nodes.change(b"v2")
    await until(lambda: nodes.volume.waiting)
    with pytest.raises(StopIteration):
        nodes.state.finish(replace(STOP, move="1")).send(None)
    await asyncio.sleep(0)
    nodes.volume.answer()
    await until(lambda: not nodes.server.connections)


async def test_a_failing_volume_is_reported_until_the_change_is_copied(nodes):
    await nodes.follow()
    nodes.volume.failing = 5
    nodes.change(b"v2")
    await until(lambda: "volume state" in firmware_state.trouble("erp"))
    nodes.volume.failing = 0
    await until(lambda: not firmware_state.trouble("erp"))
    assert await nodes.at("beta").boot() == (b"v2", b"t1")


async def test_a_node_without_the_tpm_keeps_its_state_for_the_others(nodes):
    await nodes.boot()
    nodes.xml = XML.replace("emulator", "passthrough")
    assert await nodes.at("beta").boot() == (b"v1",)
    nodes.xml = XML
    assert await nodes.at("gamma").boot() == (b"v1", b"t1")


async def test_no_boot_with_blank_state_or_that_of_another_guest(nodes):
    with pytest.raises(ActionFailed, match="node where it last ran"):
        await nodes.at("beta").boot()
    await nodes.at("alpha").boot()
    nodes.xml = XML.replace("<uuid>1", "<uuid>2")
    with pytest.raises(ActionFailed, match="another guest"):
        await nodes.at("beta", "crm").boot()


async def test_a_rehearsal_gets_what_a_boot_would_in_files_of_its_own(nodes):
    assert await nodes.rehearse() == (b"v1", b"t1")
    with pytest.raises(ActionFailed, match="node where it last ran"):
        await nodes.at("beta").rehearse()
    await nodes.at("alpha").boot()
    nodes.change(tpm=b"t2")
    assert await nodes.rehearse() == (b"v1", b"t2")
    assert await nodes.at("beta").rehearse() == (b"v1", b"t1")
    assert not any(one.exists() for one in nodes.paths.values())
    nodes.change(b"old", b"old")
    assert await nodes.rehearse() == (b"v1", b"t1")
    nodes.xml = XML.replace("<uuid>1", "<uuid>2")
    with pytest.raises(ActionFailed, match="another guest"):
        await nodes.at("beta").rehearse("crm")


async def test_other_data_is_never_overwritten_and_no_link_is_followed(nodes):
    nodes.volume.data[70_000] = 1
    with pytest.raises(ActionFailed, match="other data"):
        await nodes.boot()
    nodes.volume.data[70_000] = 0
    nodes.paths["tpm2"].unlink()
    nodes.paths["tpm2"].symlink_to(nodes.paths["nvram"])
    with pytest.raises(ActionFailed, match="symbolic links"):
        await nodes.boot()
    assert "write" not in nodes.volume.calls


async def test_a_damaged_slot_leaves_the_state_before_it(nodes):
    await nodes.boot()
    nodes.change(tpm=b"t2")
    await nodes.boot()
    whole, chance = bytes(nodes.volume.data[BLOCK : BLOCK + SLOT]), random.Random(1)
    for _ in range(10):
        second = bytes(nodes.volume.data[BLOCK + SLOT :])
        nodes.volume.data[BLOCK : BLOCK + SLOT] = whole
        nodes.volume.data[BLOCK + chance.randrange(100)] ^= chance.randrange(1, 256)
        shutil.rmtree(nodes.folder / "beta", ignore_errors=True)
        assert await nodes.at("beta").boot() == (b"v1", b"t1")
        assert nodes.volume.data[BLOCK + SLOT :] == second
