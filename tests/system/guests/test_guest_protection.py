"""`holdfast protect` and `unprotect` of running guests: `make guests ONLY=guest_protection`.

The tests of one guest build on each other.
"""

import json
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.originals import original_of
from tests.system.apps.site import opened
from tests.system.guests import live_guest
from tests.system.guests.live_guest import FILE_DISK, Observer

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600)]
IMAGES = "/var/lib/libvirt/images"
ODD = 3 * 1024 * 1024 + 512
PROTECT = "holdfast protect erp --move-data --yes"
_DEVICES = f"""
{FILE_DISK.format(format="qcow2", path=f"{IMAGES}/top.qcow2", target="vda")}
<disk type="volume"><driver name="qemu" type="raw"/>
<source pool="images" volume="odd.raw"/><target dev="vdb" bus="virtio"/></disk>
<disk type="block"><driver name="qemu" type="raw" cache="none" io="native"/>
<source dev="{{device}}"/><target dev="vdc" bus="virtio"/></disk>"""
_DISKS = f"""
cd {IMAGES}
(head -c 1M /dev/zero; head -c 7M /dev/urandom) >base.raw; head -c {ODD} /dev/urandom >odd.raw
qemu-img create -q -f qcow2 -F raw -b $PWD/base.raw top.qcow2 32M
head -c 4M /dev/urandom >/srv/device.raw
virsh -q pool-define-as images dir --target $PWD; virsh -q pool-start images
virsh -q pool-autostart images
losetup --find --show /srv/device.raw
"""
NVRAM, TPM = "/var/lib/libvirt/qemu/nvram/vault.fd", "/var/lib/libvirt/swtpm"
# Only firmware: OVMF cannot boot the kernel of the guest that writes.
_VAULT = f"""\
<domain type="qemu" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>vault</name><memory unit="MiB">128</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE.fd</loader>
    <nvram template="/usr/share/OVMF/OVMF_VARS.fd">{NVRAM}</nvram>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    {FILE_DISK.format(format="qcow2", path=f"{IMAGES}/vault.qcow2", target="vda")}
    <tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
    <controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
  {live_guest.odd_memory(128)}
</domain>
"""
# The command's own virsh, which stands still before or after one of its calls.
_STALLING_VIRSH = """#!/bin/sh
case " $* " in *" $STALL "*) ;; *) exec /usr/bin/virsh "$@" ;; esac
{first}
echo $PPID >/run/stalled; exec sleep 100
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        prepare(made)
        made.deploy()
        yield made


@pytest.fixture(scope="module")
def erp(site):
    start_erp(site)
    with Observer(site) as seen:
        seen.writes("alpha")
        yield seen


def prepare(site):
    live_guest.prepare(site, "ovmf", "swtpm", "swtpm-tools", "glusterfs-client")


def start_erp(site):
    """It has a backing chain, a pool's volume of an odd size, and a block device."""
    alpha = site.alpha
    live_guest.define(alpha, _DEVICES.format(device=alpha.run(_DISKS).split()[-1]))
    alpha.run("virsh autostart erp; virsh start erp")


def refusal(host, arguments, code=1):
    ended, said = host.does(f"holdfast {arguments} --yes")
    assert ended == code, said
    return " ".join(said.split())


def interrupt(site, command, word, *, after=False, how=None):
    """End the command at its call of virsh with this word: by SIGKILL, unless `how` does it."""
    alpha, first = site.alpha, '/usr/bin/virsh "$@"' if after else ""
    virsh = alpha.files / "root/stalling/virsh"
    virsh.parent.mkdir(exist_ok=True)
    virsh.write_text(_STALLING_VIRSH.replace("$STALL", word).format(first=first))
    virsh.chmod(0o755)
    stalled = alpha.files / "run/stalled"
    with ThreadPoolExecutor() as threads:
        running = threads.submit(alpha.does, f"PATH=/root/stalling:$PATH {command}")
        site.until("it stands still", lambda: running.done() or stalled.exists())
        assert not running.done(), running.result()[1]
        if how is None:
            alpha.run("kill -KILL $(cat /run/stalled); rm /run/stalled")
        else:
            how()
        assert running.result()[0]


def read(host, path):
    return (host.files / path[1:]).read_bytes()


def group(site, name):
    return next(one for one in site.desk.status()["groups"] if one["group"] == name)


def sources(host, domain, *options):
    listed = host.run(f"virsh -q domblklist {domain} {' '.join(options)}")
    return dict(line.split() for line in listed.splitlines() if line.strip())


def test_what_is_lacking_is_said_before_anything_changes(site, erp):
    alpha, before = site.alpha, site.desk.status()["configuration"]
    assert "top.qcow2 would not move with it: give --move-data" in refusal(alpha, "protect erp")
    assert "only for units" in refusal(alpha, "protect erp --address 10.0.0.9/24", 2)
    alpha.run("systemd-run --unit erp sleep 600")
    assert "--kind" in refusal(alpha, "protect erp --move-data", 2)
    alpha.run("systemctl stop erp")

    alpha.run(
        f"qemu-img create -q -f qcow2 {IMAGES}/old.qcow2 1M; touch /srv/setup.iso\n"
        "ip link add br7 type bridge"
    )
    devices = FILE_DISK.format(format="qcow2", path=f"{IMAGES}/old.qcow2", target="vda") + (
        '<disk type="file" device="cdrom"><source file="/srv/setup.iso"/>'
        '<target dev="sda" bus="sata"/></disk>'
        '<interface type="bridge"><source bridge="br7"/></interface>'
    )
    live_guest.define(alpha, devices, "old", 3)
    alpha.run("virsh snapshot-create-as old first")
    said = refusal(alpha, "protect old --move-data")
    for cause in "virsh start old", "snapshot-delete", "beta: this node has no bridge br7":
        assert cause in said
    assert "beta: this node lacks the inserted medium /srv/setup.iso" in said
    alpha.run("virsh undefine --snapshots-metadata old; virsh create --paused old.xml")
    assert "it is transient" in refusal(alpha, "protect old --move-data")
    alpha.run("virsh destroy old; ip link delete br7")
    assert site.desk.status()["configuration"] == before
    assert "enable" in alpha.run("virsh dominfo erp | grep Autostart")


def test_it_is_adopted_while_it_writes_although_the_command_is_killed(site, erp):
    alpha, beta = site.hosts
    for word, after in (
        ("blockcopy", True),
        ("--pivot", False),
        ("--pivot", True),
        ("define", False),
    ):
        interrupt(site, PROTECT, word, after=after)
        erp.writes("alpha")
    said = alpha.run(PROTECT)
    assert "is protected and was not restarted" in said
    erp.writes("alpha")
    assert (len(erp.boots), erp.connections) == (1, 1)
    volumes = {target: f"erp-{target}" for target in ("vda", "vdb", "vdc")}
    assert sources(alpha, "erp") == sources(alpha, "erp", "--inactive") == volumes
    assert sources(beta, "erp") == volumes
    assert "disable" in alpha.run("virsh dominfo erp | grep Autostart")
    assert "Holdfast protects erp" in beta.does("virsh start erp")[1]
    copies = {one: read(beta, f"/var/lib/holdfast-volumes/{one}.raw") for one in volumes.values()}
    assert copies["erp-vda"][1 << 20 : 8 << 20] == read(alpha, f"{IMAGES}/base.raw")[1 << 20 :]
    assert copies["erp-vdb"][:ODD] == read(alpha, original_of(alpha, f"{IMAGES}/odd.raw"))
    assert copies["erp-vdc"] == read(alpha, "/srv/device.raw")
    top = original_of(alpha, f"{IMAGES}/top.qcow2")
    assert not alpha.run(f"find {IMAGES} -maxdepth 1 -name 'top.qcow2*'").strip()
    alpha.run(f"mv {top} {IMAGES}/back.qcow2; qemu-img check {IMAGES}/back.qcow2")
    alpha.run("losetup --detach $(losetup -nO NAME -j /srv/device.raw)")
    assert group(site, "erp")["owner"] == "alpha"


def test_no_write_is_lost_with_its_host(site, erp):
    alpha, beta = site.hosts
    alpha.cut_power()
    erp.writes("beta")
    assert len(erp.boots) == 2
    assert str(ODD) in beta.run("virsh domblkinfo erp vdb | grep Capacity")
    alpha.boot()
    assert group(site, "erp")["owner"] == "beta"


def test_it_switches_over_live_and_a_later_edit_reaches_the_other_node(site, erp):
    alpha, beta = site.hosts
    assert "run this on beta" in refusal(alpha, "protect erp", 2)
    site.holdfast("switchover erp --to alpha")
    erp.writes("alpha")
    assert (len(erp.boots), erp.connections) == (2, 2)
    alpha.run("virsh setmaxmem erp 300M --config")
    assert any(one["differs"] for one in json.loads(site.holdfast("try erp --json")))
    alpha.run("holdfast protect erp --yes")
    assert "307200" in beta.run("virsh dominfo erp | grep Max")
    assert not group(site, "erp")["differing"]


def test_unprotect_leaves_it_running_on_images_with_its_present_data(site, erp):
    alpha, beta = site.hosts
    site.holdfast("switchover erp --to beta")
    command = "holdfast unprotect erp --yes"
    for word, after in ("blockcopy", True), ("--pivot", True):
        interrupt(site, command, word, after=after)
        erp.writes("alpha")
    alpha.run(command)
    erp.writes("alpha")
    assert (len(erp.boots), erp.connections) == (2, 2)
    images = {target: f"{IMAGES}/erp-{target}.qcow2" for target in ("vda", "vdb", "vdc")}
    assert sources(alpha, "erp") == sources(alpha, "erp", "--inactive") == images
    assert not alpha.run("ls /etc/libvirt/hooks/qemu.d")
    assert "qemu.d/holdfast-erp" in beta.run("! virsh start erp 2>&1")
    alpha.run("virsh destroy erp; virsh start erp")
    site.until("it has booted", lambda: len(erp.boots) == 3)
    erp.writes("alpha")
    alpha.run("virsh destroy erp")
    assert not site.desk.status()["groups"]


def test_after_a_power_cut_in_a_switch_nothing_starts_until_the_operator_has_chosen(site):
    alpha, command = site.alpha, "holdfast protect till --move-data --yes"
    alpha.run(f"qemu-img create -q {IMAGES}/till.raw 8M")
    disk = FILE_DISK.format(format="raw", path=f"{IMAGES}/till.raw", target="vda")
    live_guest.define(alpha, disk, "till", 1)
    alpha.run("virsh autostart till; virsh start till; sync --file-system /")
    with Observer(site, 1) as seen:
        seen.writes("alpha")
        interrupt(site, command, "--pivot", how=alpha.cut_power)
        alpha.boot()
        site.desk.status(lambda now: all(one["state"] == "alive" for one in now["nodes"]))
        assert "--newer image" in refusal(alpha, "protect till --move-data")
        for host in site.hosts:
            assert not host.run("virsh -q list").strip()
        alpha.run("virsh start till")
        assert "started on the image since" in refusal(alpha, "protect till --move-data")
        assert "shut it down first" in refusal(alpha, "protect till --move-data --newer volume")
        alpha.run(f"virsh destroy till; {command} --newer image")
        seen.writes("alpha")
        boots = len(seen.boots)
        site.holdfast("switchover till --to beta")
        seen.writes("beta")
        assert len(seen.boots) == boots
    site.holdfast("stop till")


def test_a_guest_is_rescued_and_its_cluster_rebuilt(site, request, tmp_path):
    request.addfinalizer(lambda: site.save_journals(tmp_path))
    alpha, beta = site.hosts
    alpha.run(f"qemu-img create -q {IMAGES}/crm.raw 8M")
    live_guest.define(
        alpha, FILE_DISK.format(format="raw", path=f"{IMAGES}/crm.raw", target="vda"), "crm", 5
    )
    alpha.run("virsh start crm")
    with Observer(site, 5) as seen:
        seen.writes("alpha")
        alpha.run("holdfast protect crm --move-data --yes")
        site.on_each(lambda one: one.run("sync --file-system /"), site.places)
        site.witness.cut_power()
        alpha.cut_power()
        beta.run("holdfast rescue crm --yes")
        seen.writes("beta")
        site.on_each(lambda one: one.boot(), [alpha, site.witness])
        site.holdfast("rebuild --from beta --yes")
        site.until("it has booted again", lambda: len(seen.boots) == 3)
        seen.writes("beta")
    for one in site.desk.status()["groups"]:
        site.holdfast(f"stop {one['group']}")


def test_a_uefi_variable_and_the_tpm_follow_after_a_power_cut(site):
    alpha, beta = site.hosts
    name, value = "Mark\0".encode("utf-16-le"), b"only this guest has it"
    header = struct.pack("<HBxI28xII16s", 0x55AA, 0x3F, 7, len(name), len(value), b"a vendor")
    store, variable = read(alpha, "/usr/share/OVMF/OVMF_VARS.fd"), header + name + value
    (alpha.files / NVRAM[1:]).write_bytes(store[:100] + variable + store[100 + len(variable) :])
    (alpha.files / "root/vault.xml").write_text(_VAULT)
    alpha.run(
        f"qemu-img create -q -f qcow2 {IMAGES}/vault.qcow2 8M; chown libvirt-qemu {NVRAM}\n"
        "virsh define vault.xml; virsh start vault"
    )

    def endorsement_key(host):
        (state,) = (host.files / TPM[1:]).glob("*/tpm2/tpm2-00.permall")
        return state.read_bytes().split(b"\x02\x82\x01\x01\x00")[1][:256]  # in its certificate

    key = endorsement_key(alpha)
    assert 'state_volume = "vault-state"' in alpha.run("holdfast protect vault --move-data --yes")
    site.holdfast("rehearse vault --on beta")
    assert beta.does(f"ls {NVRAM}")[0]
    assert not list((beta.files / TPM[1:]).glob("*"))
    alpha.cut_power()
    site.until("it runs on beta", lambda: "running" in beta.run("virsh domstate vault"))
    assert variable in read(beta, NVRAM)
    assert endorsement_key(beta) == key
    alpha.boot()
    site.desk.status()
    alpha.run("holdfast unprotect vault --yes; virsh destroy vault; virsh start vault")
    assert variable in read(alpha, NVRAM)
    assert endorsement_key(alpha) == key
    alpha.run("virsh destroy vault")


def test_a_disk_on_a_share_needs_no_copy(site):
    alpha, beta = site.hosts
    server = site.witness.address()
    site.witness.install("--no-install-recommends", "glusterfs-server")
    site.witness.run(
        f"systemctl start glusterd; gluster volume create guests {server}:/srv/brick force\n"
        "gluster volume start guests"
    )
    mount = f"mkdir -p /srv/guests; mount -t glusterfs {server}:/guests /srv/guests"
    alpha.run(f"{mount}; qemu-img create -q -f qcow2 /srv/guests/shop.qcow2 8M")
    disk = FILE_DISK.format(format="qcow2", path="/srv/guests/shop.qcow2", target="vda")
    live_guest.define(alpha, disk, "shop", 2)
    alpha.run("virsh start shop")
    with Observer(site, 2) as seen:
        seen.writes("alpha")
        assert "mount the share there" in refusal(alpha, "protect shop")
        beta.run(mount)
        alpha.run("holdfast protect shop --yes")
        site.holdfast("switchover shop --to beta")
        seen.writes("beta")
        assert "<seclabel model='dac' relabel='no'/>" in beta.run("virsh dumpxml shop")
        alpha.run("holdfast unprotect shop --yes")
        seen.writes("alpha")
        assert (len(seen.boots), seen.connections) == (1, 1)
    assert sources(alpha, "shop") == {"vda": "/srv/guests/shop.qcow2"}
