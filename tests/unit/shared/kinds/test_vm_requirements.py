"""What a node lacks for a guest, and how definitions differ, as far as that needs no libvirt."""

import random

import pytest

from holdfast.failover_decider.core import differences
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import comparison, definition, requirements
from holdfast.kinds.vm.requirements import Brought
from holdfast.local import mounts
from holdfast.wire.comparisons import Described, Setting, Settings, with_cure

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
    monkeypatch.setattr(requirements, "virsh", None)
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
        ("<emulator>/bin/true</emulator>", "", ""),
    ],
)
async def test_what_a_node_lacks(devices, lacks, not_live):
    wanted = definition.parse(XML.format(devices))
    fit = await requirements.examine(wanted, Brought(["/copied"], {"erp"}))
    for found, expected in (fit.lacks, lacks), (fit.not_live, not_live):
        assert [expected in one for one in found] == [True] * bool(expected), found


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
