"""What a node lacks for a guest, and how definitions differ, as far as that needs no libvirt."""

import contextlib
import json
import os
import random

import pytest

from holdfast.failover_decider.core import differences
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.site import Site
from holdfast.kinds.vm import comparison, definition, hypervisor, requirements, virsh
from holdfast.kinds.vm.kind import VmKind
from holdfast.kinds.vm.requirements import Brought
from holdfast.kinds.vm.section import VmResource
from holdfast.local import mounts
from holdfast.wire.comparisons import Described, Setting, Settings, with_cure
from tests.unit.shared.config.test_volume_changes import cluster

XML = """<domain type="qemu"><name>my erp</name><uuid>1</uuid><memory>1024</memory>
<os><type machine="pc-q35-7.2">hvm</type></os><devices>{}</devices></domain>"""
FILE = '<disk type="file"><driver {}/><source file="{}"/><target dev="vda"/></disk>'
NBD = """<disk type="network"><source protocol="nbd" name="{}"><host transport="unix"/></source>
<target dev="vda"/></disk>"""
ISO = '<disk type="file" device="cdrom"><source file="{}" {}/><target dev="sda"/><readonly/></disk>'
PCI = (
    '<hostdev type="pci"><source><address bus="0xfe" slot="0x1e" function="7"/></source></hostdev>'
)
SHARE = "40 1 0:50 / /share rw - nfs4 nas:/guests rw"


@pytest.fixture(autouse=True)
def node(tmp_path, monkeypatch):
    """libvirt must not be asked: it would execute the emulator that a definition names."""
    monkeypatch.setattr(virsh, "clean_environment", None)
    monkeypatch.setattr(requirements, "SYS", tmp_path)
    monkeypatch.setattr(mounts, "read", lambda: mounts.parse(SHARE))


@pytest.mark.parametrize(
    ("devices", "lacks", "not_live"),
    [
        (NBD.format("erp"), "", ""),
        (NBD.format("crm"), "", "names no volume of the group"),
        (FILE.format("", "/copied/a.qcow2"), "", ""),
        (FILE.format("", __file__), "", "neither a volume"),
        (FILE.format("", "/share/a"), "lacks the disk vda", 'cache="none"'),
        (FILE.format('cache="none"', "/share/a"), "lacks the disk vda", ""),
        (ISO.format("/absent.iso", ""), "change-media 'my erp' sda --eject", ""),
        (ISO.format("/absent.iso", 'startupPolicy="optional"'), "", ""),
        (ISO.format(__file__, ""), "", ""),
        (PCI, "PCI device 0000:fe:1e.7", "passed-through device"),
        ('<interface type="bridge"><source bridge="br7"/></interface>', "no bridge br7", ""),
        ('<interface type="direct"><source dev="eno1"/></interface>', "no network card eno1", ""),
        ("<emulator>/bin/true</emulator>", "", ""),
    ],
)
async def test_what_a_node_lacks(devices, lacks, not_live):
    wanted = definition.parse(XML.format(devices))
    fit = await requirements.examine(wanted, Brought(["/copied"], {"erp"}))
    for found, expected in (fit.lacks, lacks), (fit.not_live, not_live):
        assert [expected in one for one in found] == [True] * bool(expected), found


@pytest.fixture
def answering(tmp_path, monkeypatch):
    """Sets the branches of a `case` over the arguments of virsh."""
    monkeypatch.setattr(hypervisor, "_offers", {})
    monkeypatch.setattr(os, "access", lambda *_: True)
    monkeypatch.setattr(virsh, "clean_environment", lambda: {"PATH": str(tmp_path)})

    def answer(branches):
        script = f'#!/bin/sh\ncase "$*" in {branches};; *) echo "<a/>"; exit;; esac; exit 1'
        (tmp_path / "virsh").write_text(script)
        (tmp_path / "virsh").chmod(0o755)

    return answer


def compared(error):
    verdict = "CPU described in a is incompatible with the CPU provided by hypervisor on the host"
    return f'*--error*) echo "error: {error}" >&2;; *compare*) echo {verdict}'


@pytest.mark.parametrize(
    ("branches", "said"),
    [
        (compared("the CPU is incompatible with host CPU: " + "vmx-ept, " * 80), "vmx-ept"),
        (compared("CPU はホスト CPU と互換性がありません: avx2"), "(avx2)"),
        ("*compare*) echo error: Modelo de CPU EPYC desconocido >&2", "EPYC desconocido"),
        ("*compare*) echo error: not supported >&2", ""),
        (
            "*domcapabilities*) echo \"error: マシン 'pc-q35-7.2' は\" >&2",
            "machine type pc-q35-7.2",
        ),
    ],
)
async def test_a_lack_is_seen_in_a_long_error_and_in_any_language(answering, branches, said):
    answering(branches)
    wanted = definition.parse(XML.format("<emulator>/usr/libexec/qemu-kvm</emulator>"))
    fit = await requirements.examine(wanted, Brought(), "<cpu><model>EPYC</model></cpu>")
    assert [said in one for one in fit.lacks + fit.not_live] == [True] * bool(said)


async def test_a_processor_with_too_many_features_is_compared_by_the_others(answering):
    names = ["avx2", *(f"vmx-entry-load-{number}" for number in range(200))]
    features = "".join(f'<feature policy="require" name="{one}"/>' for one in names)
    text = XML.format("<emulator>/usr/libexec/qemu-kvm</emulator>")
    text = text.replace("<os>", f"<cpu><model>EPYC</model>{features}</cpu><os>")
    answering(f"*dumpxml*) echo '{text}'; exit")
    processor = definition.parse((await requirements.needs(virsh.Domain("erp"))).processor)
    assert [one.text or one.get("name") for one in processor] == ["EPYC", "avx2"]


async def test_a_pool_must_know_the_volume(answering):
    answering("*--vol=new*) echo error: failed to get vol >&2")
    disk = '<disk type="volume"><source pool="nas" volume="{}"/></disk>'
    wanted = definition.parse(XML.format(disk.format("old") + disk.format("new")))
    (lack,) = (await requirements.examine(wanted, Brought())).lacks
    assert "volume new" in lack
    assert "`virsh pool-refresh nas`" in lack


async def test_a_network_filter_needs_those_that_it_refers_to(answering):
    office = '<filter><filterref filter="office"/><filterref filter="printers"/></filter>'
    answering(f"*=office) echo '{office}'; exit;; *=printers) echo error: no such filter >&2")
    wanted = definition.parse(XML.format('<interface><filterref filter="office"/></interface>'))
    assert "network filter printers" in await requirements.lacking(wanted)


async def test_a_running_guest_needs_its_network_and_not_the_bridge_behind_it(answering):
    card = '<interface type="bridge"><source network="lan" bridge="br7"/></interface>'
    running = definition.parse(XML.format(card))
    answering("*net-list*) echo lan; exit")
    assert not await requirements.lacking(running)
    answering("*net-list*) exit")
    assert "network lan is not active" in await requirements.lacking(running)


async def test_tight_memory_is_only_a_doubt():
    wanted = definition.parse(XML.format("").replace("1024", str(1 << 40)))
    fit = await requirements.examine(wanted, Brought())
    assert "MiB of memory available" in fit.doubts[0]
    assert not fit.lacks
    assert not await requirements.lacking(wanted)


async def test_any_definition_gets_an_answer():
    chance = random.Random(1)
    whole = XML.format(PCI + NBD.format("erp") + FILE.format("", "/a") + ISO.format("/b", ""))
    for _ in range(150):
        start = chance.randrange(len(whole))
        text = (
            whole[:start]
            + chance.choice(["", "x", "é", "-"])
            + whole[start + chance.randrange(9) :]
        )
        try:
            parsed = definition.parse(text)
        except ActionFailed:
            continue
        await requirements.examine(parsed, Brought())
        comparison.settings(parsed)
    with pytest.raises(ActionFailed, match="DOCTYPE"):
        definition.parse('<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>')


def differs(owner, standby, accepted=()):
    def described(xml):
        named = comparison.settings(definition.parse(xml))
        settings = Settings({what: Setting(one) for what, one in named.items()})
        return Described(resources={"guest": settings}, accepted=list(accepted))

    nodes = {"alpha": described(owner), "beta": described(standby)}
    accepted = differences.accepted(nodes, everything=False)
    return differences.of_standby(nodes, "alpha", "beta", accepted), accepted


def test_an_edit_differs_but_not_what_libvirt_fills_in():
    plain = XML.format(NBD.format("erp"))
    added = '<controller type="pci"/><watchdog model="itco" action="reset"/>'
    filled = XML.format(
        NBD.format("erp").replace("<target", '<address slot="2"/>\n <target') + added
    )
    filled = filled.replace("<uuid>1", "<uuid>2").replace("7.2", "9.0")
    said, accepted = differs(plain, filled)
    assert said == ""
    assert "the machine type" in differs(plain.replace("q35", "i440fx"), filled, accepted)[0]
    said, _ = differs(plain.replace("1024", "2048"), filled)
    assert said == "beta differs from alpha in <memory> of the domain my erp"
    assert "run `holdfast protect 'my erp'` on the owner" in with_cure("erp", said)
    said, _ = differs(XML.format(NBD.format("erp") + ISO.format("/a", "")), plain)
    assert "<disk> sda of the domain my erp (missing on beta)" in said


@pytest.mark.parametrize(("disk", "refused"), [("link", True), ("copy", True), ("other", False)])
async def test_a_guest_is_not_started_on_the_file_of_a_copy(tmp_path, disk, refused):
    (tmp_path / "link").symlink_to("copy")
    file = cluster("/srv/data.raw", str(tmp_path / "copy"))
    site = Site("alpha", "boot", tmp_path, None, None, None, {}, cluster=lambda: file)
    defined = definition.parse(XML.format(FILE.format("", tmp_path / disk)))
    with pytest.raises(ActionFailed) if refused else contextlib.nullcontext():
        await VmKind(VmResource(domain="erp"), site)._refuse_unreplicated_disk(defined)


@pytest.mark.parametrize(
    ("type", "major", "kib", "refused"),
    [
        ("qemu", 8, 1024, True),
        ("qemu", 9, 1024, False),
        ("qemu", 7, 8, False),
        ("kvm", 7, 0, False),
    ],
)
async def test_an_emulated_guest_of_an_old_qemu_is_not_sent(answering, type, major, kib, refused):
    said = {
        "domstate": "running (booted)",
        "snapshot-list": "",
        "dumpxml": f'<domain type="{type}"/>',
        "query-version": json.dumps({"return": {"qemu": {"major": major}}}),
        "query-memory": json.dumps({"return": {"base-memory": kib << 10}}),
    }
    answering(";; ".join(f"*{word}*) echo '{text}'; exit" for word, text in said.items()))
    assert bool(await requirements.unsendable(virsh.Domain("erp"))) is refused
