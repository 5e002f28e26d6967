"""The clone of a domain for a rehearsal, as far as it needs no libvirt."""

import re
import struct
from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path
from xml.etree import ElementTree

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.kinds.base import Unable
from holdfast.kinds.vm import clone, dhcp
from holdfast.kinds.vm.clone_network import Link, assign
from holdfast.wire.views import View
from tests.support.documents import ROOT

EXAMPLE = (ROOT / "docs/examples/vm.xml").read_text()
VIEW = View(volume="erp", socket="/run/view", export="v", size=1, uuid="", epoch=1, cut_at="")
MAC = bytes.fromhex("5254004e5201")


def made(devices="", settings="", text=EXAMPLE, run="one"):
    text = text.replace("</devices>", f"{devices}</devices>{settings}")
    views = {"/run/holdfast-erp.sock": VIEW}
    return clone.make(ElementTree.fromstring(text), run, Path("/run/own"), views)


def shown(one):
    return ElementTree.tostring(one.definition, encoding="unicode")


def test_the_example_keeps_its_mac_and_shares_nothing():
    one, other = made(), made(run="other")
    assert not re.search("holdfast-erp|br0|5d1c7a52|>erp<", shown(one))
    assert one.definition.find("devices/disk/source[@name='v']/host").get("socket") == "/run/view"
    assert one.definition.find("devices/interface").get("type") == "ethernet"
    (card,) = one.cards
    assert (card.mac, card.link) == ("52:54:00:4e:52:01", "br0")
    assert card.mac in shown(one)
    assert one.name[:20] != other.name[:20]
    assert card.tap != other.cards[0].tap
    assert one.definition.findtext("uuid").startswith(clone.uuid_prefix("one"))


@pytest.mark.parametrize(
    "device",
    [
        '<serial type="tcp"><source mode="connect" host="node"/><log file="/node"/></serial>',
        '<console type="dev"><source path="/dev/node"/></console>',
        '<parallel type="file"><source path="/node"/></parallel>',
        '<channel type="unix"><source path="/node"/><target type="virtio" name="x"/></channel>',
        '<graphics type="spice" port="node"><listen type="socket" socket="/node"/></graphics>',
        '<audio id="1" type="file" path="/node"/>',
        '<interface type="ethernet"><script path="/node"/><target dev="node"/></interface>',
        '<interface type="network"><source network="node"/><filterref filter="node"/></interface>',
        '<interface type="direct"><source dev="node"/><virtualport type="node"/></interface>',
    ],
)
def test_paths_and_ports_of_the_node_are_led_elsewhere(device):
    assert "node" not in shown(made(device))


def test_a_network_filter_is_named_as_not_tried():
    card = '<interface type="bridge"><filterref filter="office"/></interface>'
    assert made(card).not_tried == ["the rules of the network filters"]


def test_nothing_is_dumped_and_no_reserved_memory_is_taken():
    more = "<on_crash>coredump-restart</on_crash><memoryBacking><hugepages/></memoryBacking>"
    one = made('<watchdog model="i6300esb" action="dump"/>', more)
    assert not re.search("dump|hugepages", shown(one))
    assert one.not_tried


@pytest.mark.parametrize(
    ("device", "reason"),
    [
        ('<hostdev type="pci"/>', '<hostdev type="pci">'),
        ('<interface type="hostdev"/>', '<interface type="hostdev">'),
        ('<interface type="user"/>', '<interface type="user">'),
        ('<interface type="bridge"><vlan trunk="yes"/></interface>', "trunk"),
        ('<filesystem type="mount"/>', "<filesystem"),
        ('<tpm><backend type="passthrough"/></tpm>', "<tpm>"),
        ('<tpm><backend type="emulator"><source path="/x"/></backend></tpm>', "<tpm>"),
        ('<rng><backend model="egd" type="tcp"/></rng>', "<rng>"),
        ('<channel type="unix"><target type="guestfwd"/></channel>', "<channel"),
        ('<input type="evdev"/>', "evdev"),
        ('<redirdev type="tcp"/>', "<redirdev"),
        ('<memory model="nvdimm"/>', "<memory>"),
        ('<vsock model="virtio"/>', "<vsock>"),
        ("<invented/>", "<invented>"),
        ('<disk type="block"><source dev="/dev/sdb"/><target dev="vdb"/></disk>', "/dev/sdb"),
        ('<disk type="network"><source protocol="rbd" name="a"/></disk>', "type network"),
        (
            '<disk type="network"><source protocol="nbd"><host socket="/other"/></source></disk>',
            "/other.*volumes are at /run/holdfast-erp.sock",
        ),
    ],
)
def test_what_could_lead_outside_is_refused_by_name(device, reason):
    with pytest.raises(Unable, match=reason):
        made(device)


def test_variables_of_a_firmware_that_libvirt_chooses_are_copied():
    (nvram,) = made(text=EXAMPLE.replace("<os>", '<os firmware="efi">')).files
    assert nvram.text == "/var/lib/libvirt/qemu/nvram/erp_VARS.fd"


def test_arguments_for_qemu_are_refused():
    with pytest.raises(Unable, match="<commandline>"):
        made(settings='<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0"/>')


def test_a_mistake_in_the_export_is_kept_and_an_empty_drive_is_accepted():
    drive = '<disk type="block" device="cdrom"><target dev="sda"/></disk>'
    assert 'name="epr"' in shown(made(drive, text=EXAMPLE.replace('name="erp"', 'name="epr"')))


@pytest.mark.parametrize(
    ("targets", "leases"),
    [
        (["10.1.0.9", "10.1.0.9"], [None, "10.1.0.9/16"]),
        (["10.7.0.9", "10.1.0.9"], ["10.7.0.9/24", "10.1.0.9/16"]),
        (["10.1.0.8", "10.1.0.9"], [None, None]),
        (["10.1.0.1"], [None, None]),
    ],
)
def test_a_card_gets_an_address_only_if_the_checks_name_one(targets, leases):
    card = made().cards[0]
    links = [Link(card, "", own, []) for own in ([], [IPv4Interface("10.1.0.1/16")])]
    assign(links, [IPv4Address(one) for one in targets])
    assert [link.lease and str(link.lease) for link in links] == leases


def packet(options):
    return struct.pack("!4B4s20x6s202x4B", 1, 1, 6, 0, b"xid!", MAC, 99, 130, 83, 99) + options


def answer(options):
    request = dhcp.parse(packet(options))
    return request and dhcp.reply(request, IPv4Interface("10.0.0.9/24"), IPv4Address("10.0.0.1"))


def test_an_earlier_lease_is_refused_and_firmware_gets_none():
    kinds = [answer(b"\x35\1\3\0\x32\4\x0a\0\0" + last)[242] for last in (b"\x09", b"\x08")]
    assert kinds == [5, 6]
    assert answer(b"\x35\1\1")[16:20] == bytes([10, 0, 0, 9])
    assert answer(b"\x35\1\1\x3c\x09PXEClient") is None


@settings(max_examples=100, derandomize=True, deadline=None)
@given(st.binary(max_size=30), st.integers(0, 280))
def test_any_packet_is_answered_or_ignored(options, length):
    dhcp.parse(packet(options)[:length])
    reply = answer(b"\x35\1\3" + options)
    assert reply is None or (reply[4:8], reply[28:34], len(reply)) == (b"xid!", MAC, 300)
