"""`holdfast protect` and `unprotect` of a guest: its disks, its plan and its refusals."""

import subprocess
from dataclasses import replace
from xml.etree import ElementTree

import pytest

from holdfast import structs
from holdfast.config.capacity import refused
from holdfast.config.volumes import size_in_bytes
from holdfast.console.protect import data_plan, preflight
from holdfast.console.protect.draft import Draft, appended
from holdfast.console.protect.guest import plan as plans
from holdfast.console.protect.guest.disks import Destination, disks_of, redirected
from holdfast.console.unprotect.files import Files
from holdfast.console.unprotect.guest import unmatched, volumes_of
from holdfast.console.unprotect.plan import parts_of
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.vm import apparmor
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.states import State
from holdfast.wire.domains import GuestFit
from holdfast.wire.surveys import Details, Surveyed
from tests.unit.console.test_protect import CLUSTER, FILE, FOUND

GIB = 1 << 30
XML = """\
<domain type='kvm'>
  <name>erp</name>
  <metadata>
    <app:os xmlns:app="http://example.org/app"/>
  </metadata>
  <memory unit='KiB'>16777216</memory>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' discard='unmap' discard_no_unref='on'/>
      <source file='/images/a &amp; b.qcow2' startupPolicy='mandatory'/>
      <backingStore type='file'>
        <source file='/share/base.raw'/>
      </backingStore>
      <target dev='vda' bus='virtio'/>
      <serial>one</serial>
    </disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' error_policy='report'/>
      <source dev='/dev/vg/data'/>
      <target dev='vdb' bus='virtio'/>
    </disk>
    <disk type='file' device='disk'>
      <source file='/share/logs.raw'/>
      <target dev='vdc' bus='virtio'/>
    </disk>
    <disk type='file' device='cdrom'>
      <source file='/share/setup.iso'/>
      <target dev='sda' bus='sata'/>
      <readonly/>
    </disk>
    <tpm model='tpm-crb'>
      <backend type='emulator' version='2.0'/>
    </tpm>
  </devices>
</domain>
"""
SHARE = {"/share/base.raw": "nfs4 nas:/base.raw", "/share/logs.raw": "nfs4 nas:/logs.raw"}
DRAFT = Draft(
    group="erp",
    nodes=["beta", "alpha"],
    found=replace(FOUND, name="erp", service=VmResource(domain="erp")),
    address=None,
)
FIT = Surveyed(guest=GuestFit(), details=Details(free=100 * GIB, has_folder=True), storage=SHARE)


def guest(xml=XML, stored=None, **keys):
    disks = disks_of(ElementTree.fromstring(xml))
    layers = {key: [one.path, *one.backing] for key, one in disks.items() if one.on_host}
    made = plans.Guest(
        name="erp",
        state=State("running", "booted"),
        definition=ElementTree.fromstring(stored or xml),
        disks=disks,
        sizes={key: GIB + 512 if key == "vdb" else 20 * GIB for key in layers},
        layers=layers,
        storage=SHARE,
    )
    return replace(made, **keys)


def planned(found=None, *, move=True):
    return plans.new(CLUSTER, found or guest(), DRAFT, stem="erp", folder="/srv", move=move)


def with_volumes(plan):
    text = FILE
    for key, volume in plan.volumes.items():
        text = appended(text, data_plan.volume_section(plan.draft.volumes[key], volume)).text
    return text


def test_local_disks_and_the_tpm_get_volumes_and_a_share_does_not():
    plan = planned()
    assert not list(plans.of_guest(plan, CLUSTER))
    cluster = appended(with_volumes(plan), plan.draft.section()).cluster
    assert not list(refused(cluster))
    assert list(cluster.groups["erp"].resources) == ["vda", "vdb", "state", "erp"]
    assert cluster.groups["erp"].resources["erp"] == VmResource(
        domain="erp", live_migration=True, state_volume="erp-state", stop_timeout=320
    )
    assert cluster.volumes["erp-vda"].size == "20GiB"
    assert size_in_bytes(cluster.volumes["erp-vdb"].size) == GIB + 4096
    assert plan.destinations == {
        "vda": Destination(path="/run/holdfast-erp-vda.sock", export="erp-vda"),
        "vdb": Destination(path="/run/holdfast-erp-vdb.sock", export="erp-vdb", part=GIB + 512),
    }


@pytest.mark.parametrize("managed", [False, True])
def test_it_resumes_from_each_step_with_the_disks_that_are_left(managed):
    plan = planned()
    base = with_volumes(plan)
    cluster = appended(base, plan.draft.section(alone=True, managed=managed)).cluster
    assert not preflight.whole(cluster.groups["erp"])
    resumed = plans.begun(cluster, guest(redirected(XML, {"vda": plan.destinations["vda"]})), DRAFT)
    assert resumed.draft.section() == plan.draft.section()
    assert resumed.destinations == {"vdb": plan.destinations["vdb"]}
    assert not [
        *plans.of_guest(resumed, cluster),
        *preflight.of_begun(resumed.draft, base, cluster),
    ]


def test_a_disk_is_redirected_and_all_else_stays():
    changed = redirected(XML, planned().destinations)
    assert changed.startswith(XML[: XML.index("    <disk")])
    assert changed.endswith(XML[XML.index("    <tpm") :])
    vda, vdb, *_ = ElementTree.fromstring(changed).iterfind("devices/disk")
    assert sorted(one.tag for one in vda) == ["driver", "serial", "source", "target"]
    policies = {"error_policy": "stop", "rerror_policy": "stop"}
    assert (
        vda.find("driver").attrib == {"name": "qemu", "type": "raw", "discard": "unmap"} | policies
    )
    assert vdb.find("driver").get("error_policy") == "report"
    assert vdb.find("source/slices/slice").get("size") == str(GIB + 512)


@pytest.mark.parametrize(
    ("found", "cure"),
    [
        (guest(state=State("shut off", "unknown")), "virsh start erp"),
        (guest(state=State("paused", "user")), "virsh resume erp"),
        (guest(name="my erp", state=State("paused", "user")), "virsh resume 'my erp'"),
        (guest(persistent=False), "virsh define"),
        (guest(saved=["checkpoint"]), "virsh checkpoint-delete"),
        (guest(XML.replace("<serial>one</serial>", "<shareable/>")), "vda: it is shared"),
        (guest(XML.replace("<serial>one</serial>", "<encryption/>")), "vda: libvirt encrypts"),
        (guest(XML.replace("<serial>one</serial>", "<mirror/>")), "blockjob erp vda --abort"),
        (
            guest(XML.replace("'block' device='disk'", "'block' device='lun'")),
            "vdb: it is a device",
        ),
        (guest(stored=XML.replace("/dev/vg/data", "/dev/vg/new")), "vdb is not the same"),
        (guest(sizes={"vda": 17 << 40, "vdb": GIB, "vdc": GIB}), "at most 16 TiB"),
    ],
)
def test_a_guest_that_cannot_be_taken_over_gets_one_refusal_with_its_cure(found, cure):
    (problem,) = plans.of_guest(planned(found), CLUSTER)
    assert cure in problem


def test_without_move_data_each_local_disk_is_refused():
    problems = list(plans.of_guest(planned(move=False), CLUSTER))
    assert [one[:3] for one in problems if "--move-data" in one] == ["vda", "vdb"]


@pytest.mark.parametrize(
    ("answer", "cure"),
    [
        ({"storage": {"/share/logs.raw": "ext4 /dev/sda1"}}, "mount the share there"),
        ({"storage": SHARE | {"/srv/erp-vdb.raw": "ext4"}}, "/srv/erp-vdb.raw exists"),
        ({"details": Details(free=21 * GIB, has_folder=True)}, "make room"),
        ({"guest": GuestFit(lacks=["no bridge"])}, "no bridge"),
        ({"running": ["7"]}, "runs there too"),
    ],
)
def test_a_node_that_is_not_fit_is_named(answer, cure):
    (problem,) = plans.of_nodes(planned(), {"beta": FIT, "alpha": structs.replace(FIT, **answer)})
    assert problem.startswith("alpha: ")
    assert cure in problem


@pytest.mark.parametrize(
    ("old", "new", "refusals"),
    [
        ("", "", 0),
        (' name="erp-vda"', "", 0),
        ("<serial>one</serial>", "<readonly/>", 2),
        ('transport="unix" socket="/run/holdfast-erp-vda.sock"', 'name="alpha" port="10809"', 2),
    ],
)
def test_unprotect_refuses_a_volume_whose_disk_it_would_not_copy(old, new, refusals):
    plan = planned()
    volumes = {"erp-vda": plan.volumes["vda"], "erp-vdb": plan.volumes["vdb"]}
    described = ElementTree.fromstring(redirected(XML, plan.destinations).replace(old, new))
    assert len(list(unmatched(described, volumes, whole=True))) == refusals
    assert ("vda" in volumes_of(described, volumes)) == (not refusals)


def test_the_definition_of_a_protected_guest_is_not_sent_with_a_local_image():
    plan = plans.Plan(guest=guest(), draft=DRAFT, stage="protected")
    (problem,) = plans.of_guest(plan, CLUSTER)
    assert problem.startswith("vda: /images/a & b.qcow2 is only on this node")
    (warning,) = plans.warnings(plan, dict.fromkeys(DRAFT.nodes, FIT))
    assert warning.startswith("vdb: /dev/vg/data is not replicated")


def test_an_edit_that_would_be_replaced_is_named():
    plan = plans.Plan(guest=guest(), draft=DRAFT, stage="protected")
    differs = "alpha differs from beta in <memory> of the domain erp"
    (warning,) = plans.replaced(plan, {"alpha": differs, "gamma": "gamma differs in /etc/app"})
    assert warning.startswith(differs)
    assert "`holdfast switchover erp --to alpha`" in warning


def test_unprotect_removes_all_volumes_and_has_the_hook_released():
    plan = planned()
    protected = appended(with_volumes(plan), plan.draft.section())
    parts = parts_of(protected.cluster, "erp")
    assert not parts.foreign
    assert list(parts.disks) == ["erp-vda", "erp-vdb"]
    files = Files(
        text=protected.text, group="erp", node="beta", others=["alpha"], volumes=[*parts.volumes]
    )
    let_go = files.alone(managed=False)
    assert unmanaged(let_go.cluster.groups["erp"].resources["erp"])
    again = replace(files, text=let_go.text).alone().cluster
    assert not unmanaged(again.groups["erp"].resources["erp"])
    removed = files.removed(["alpha"]).cluster
    assert removed.volumes == CLUSTER.volumes
    assert removed.unprotected["erp"].resources == {"erp": VmResource(domain="erp")}


@pytest.mark.parametrize(
    "included", ["local/abstractions/libvirt-qemu", "abstractions/libvirt-qemu.d"]
)
def test_the_cure_for_apparmor_names_a_file_that_is_included_and_works(included, tmp_path):
    (tmp_path / "abstractions").mkdir()
    common = f"  # /run/holdfast-*.sock rw,\n  include if exists <{included}>\n"
    (tmp_path / "abstractions/libvirt-qemu").write_text(common)
    commands = apparmor.without_rule(tmp_path, "uuid").split("`")[1]
    assert f">>{tmp_path / included}" in commands
    subprocess.run(["sh", "-ec", commands], check=True)
    assert not apparmor.without_rule(tmp_path, "uuid")


def test_a_guest_whose_disks_stay_is_warned_of_selinux():
    plan = planned(guest(selinux=True), move=False)
    assert any("SELinux" in one for one in plans.warnings(plan, {"alpha": FIT, "beta": FIT}))
