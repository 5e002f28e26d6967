"""The tests that run in the machine of test_stock.py. They overwrite /dev/vdb and change /etc."""

import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from holdfast.config.load import load
from holdfast.console.doctor import machine_checks
from holdfast.console.doctor.evidence import Evidence, Examined
from holdfast.keys.clocks import Clock
from holdfast.kinds.filesystem import freezing, mounting, unmounting
from holdfast.kinds.filesystem.task import SOCKET, Task
from holdfast.kinds.vm import apparmor, definition, requirements
from holdfast.kinds.volume.attaching import attach
from holdfast.kinds.volume.attaching.attachments import AttachError, AttachmentStore
from holdfast.local import facts
from holdfast.storage_replication.blocks.rawfile import BackingInUse, RawFile
from tests.support.cluster_file import write_cluster_file
from tests.support.standby import Standby, on_volume, sh
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(socket.gethostname() != "stock", reason="only for that machine")
COPY = "/dev/disk/by-path/pci-0000:00:04.0"
GUEST = 'resources.guest = { kind = "vm", domain = "erp" }\n'
ON_A_DISK = f"""
[volumes.data]
driver = "replicated"
size = "40MiB"
members.alpha = {{ path = "{COPY}", port = 7801 }}
members.beta = {{ path = "{COPY}", port = 7802 }}
[groups.erp]
nodes = ["alpha", "beta"]
resources.disk = {{ kind = "volume", volume = "data" }}
{GUEST}"""
DOMAIN = """<domain type="qemu"><name>erp</name><uuid>5d1c7a52-90b3-4e0f-8c47-2f6a1be3d904</uuid>
<memory unit="MiB">32</memory><os><type arch="x86_64">hvm</type><bios useserial="yes"/></os>
<devices><serial type="pty"/>{}</devices></domain>"""
LAYERED = """<disk type="file"><driver type="qcow2"/><source file="/srv/store/erp.snap2"/>
<target dev="vda" bus="virtio"/></disk>"""


def guest_disk(file, group):
    """An image with a volume group in a partition, which this host's LVM has never seen."""
    sh(f"""truncate -s 40M {file}; echo 2048,32M,V | sfdisk -q {file}
        udevadm control --stop-exec-queue; loop=$(losetup -f --show -o 1M --sizelimit 32M {file})
        vgcreate -qq --devices $loop {group} $loop
        lvcreate -qq --devices $loop -an -Zn -L8M -n root {group}
        losetup -d $loop; udevadm control --start-exec-queue; udevadm settle""")


def settled():
    """Wait for udev, and for the activations that it has started."""
    sh("udevadm settle; while systemctl -q is-active 'lvm-activate-*'; do sleep 0.1; done")


async def activated(group):
    await until(Path("/dev", group, "root").exists)
    settled()


def pasted(cure, word):
    return next(one for one in cure.split("`")[1::2] if word in one)


async def test_a_guests_lvm_on_a_copy_is_named_and_the_doctors_filter_keeps_it_off(tmp_path):
    def doctor():
        seen = facts.Facts(system=facts.system(facts.Plan(), Path("/")))
        evidence = Evidence(cluster=load(write_cluster_file(tmp_path, [], extra=ON_A_DISK)))
        return next(machine_checks.lvm(evidence, "alpha", Examined(facts=seen, clock=Clock(0, 0))))

    guest_disk(tmp_path / "disk", "copied")
    sh(f"dd if={tmp_path}/disk of={COPY} bs=1M conv=nocreat")
    await activated("copied")
    with pytest.raises(BackingInUse, match="activated copied-root") as refused:
        RawFile(Path(COPY))
    rule = pasted(doctor().cure, "r|")
    sh(f"sed -i '/^devices {{/a global_filter = [{rule}]' /etc/lvm/lvm.conf")
    sh(pasted(refused.value.cure, "vgchange"))
    assert doctor().result == "pass"
    # As at a boot: LVM has no notes, and the partition appears.
    sh("udevadm settle; rm -f /run/lvm/*_online/*; blockdev --rereadpt /dev/vdb")
    settled()
    RawFile(Path(COPY)).close()


@pytest.fixture
def served(tmp_path):
    """Serves a file over NBD. Gives the socket and the server's process id."""
    pid = tmp_path / "pid"

    async def serve(file):
        sh(f"nbdkit -U {tmp_path}/nbd -P {pid} file {file} >/dev/null 2>&1")
        await until(lambda: pid.exists() and pid.read_text())
        return f"{tmp_path}/nbd", int(pid.read_text())

    yield serve
    os.kill(int(pid.read_text()), signal.SIGKILL)


async def test_a_detach_names_the_guests_lvm_and_its_cure_works(tmp_path, served):
    guest_disk(tmp_path / "disk", "attached")
    server, _ = await served(tmp_path / "disk")
    with (store := AttachmentStore(tmp_path / "attachments")).locked("data"):
        known = attach.attach(store, "data", "data", server, "")
        await activated("attached")
        with pytest.raises(AttachError, match="activated attached-root") as refused:
            attach.detach(store, known)
        sh(pasted(refused.value.cure, "vgchange"))
        settled()
        attach.detach(store, known)


@pytest.fixture
async def mounted(tmp_path, served, monkeypatch):
    """A new volume's file system, and the process that serves the volume."""
    sh(f"truncate -s 32M {tmp_path}/disk")
    server, pid = await served(tmp_path / "disk")
    monkeypatch.setenv(SOCKET, server)
    mounting.start(task := Task(mountpoint="/srv/new", volume="new", type="ext4"))
    yield task, pid
    unmounting.stop(task)


async def test_a_new_ext4_has_no_feature_that_rhel_9_cannot_check(mounted):
    assert "orphan_file" not in sh("dumpe2fs -h $(findmnt -no SOURCE /srv/new)")


async def test_a_busy_folder_is_not_frozen_and_a_frozen_one_is(mounted):
    task, server = mounted
    sh("chattr +D /srv/new; sync -f /srv/new")  # `mkdir` then keeps the lock until it has written
    os.kill(server, signal.SIGSTOP)
    with subprocess.Popen(["mkdir", "/srv/new/a"]) as writer:  # noqa: ASYNC220
        try:
            await until(lambda: "[ext4]" in Path(f"/proc/{writer.pid}/stack").read_text())
            assert not freezing.frozen(task)
        finally:
            os.kill(server, signal.SIGCONT)
    sh("fsfreeze --freeze /srv/new")
    assert freezing.frozen(task)


async def test_nginx_is_rehearsed_under_netplan(tmp_path):
    waiter = "systemd-networkd-wait-online.service"
    result = await Standby(tmp_path).rehearse(
        'resources.web = { kind = "systemd", unit = "nginx" }',
        f"systemd-run -qP -p Requires={waiter} -p After={waiter} true",
    )
    assert result.outcome == "passed", result
    assert result.ran.exit_code == 0, result


async def test_a_rehearsal_has_the_nodes_limits_on_open_files(tmp_path):
    ask = "prlimit --nofile --noheadings -o SOFT,HARD"
    limits = f"{ask}; systemd-run -qP {ask}; systemd-run -qP -p LimitNOFILE=2000000 {ask}"
    sh(r"printf '[Service]\nExecStart=sleep 999' >/run/systemd/system/idle.service")
    group = 'resources.idle = { kind = "systemd", unit = "idle" }'
    result = await Standby(tmp_path).rehearse(group, limits)
    assert result.outcome == "passed", result
    assert result.ran.output.split() == sh(limits).split()


async def test_a_network_filter_needs_those_that_it_refers_to():
    def define(text):
        sh(f"echo '{text}' | virsh nwfilter-define /dev/stdin")

    card = '<interface type="ethernet"><filterref filter="office"/></interface>'
    domain = definition.parse(DOMAIN.format(card))
    assert "network filter office" in await requirements.lacking(domain)
    define('<filter name="office"><filterref filter="printers"/></filter>')
    assert "network filter printers" in await requirements.lacking(domain)
    define('<filter name="printers"/>')
    assert not await requirements.lacking(domain)


async def test_a_confined_clone_opens_its_layers_and_a_socket_without_a_rule(tmp_path):
    sh(f"""mkdir {tmp_path}/content; cd {tmp_path}/content; truncate -s 1M /srv/template
        qemu-img create -q -f qcow2 -F raw -b /srv/template erp.snap1
        qemu-img create -q -f qcow2 -F qcow2 -b erp.snap1 erp.snap2
        echo '{DOMAIN.format(LAYERED)}' | virsh define /dev/stdin""")
    (standby := Standby(tmp_path)).fill(tmp_path / "content")
    async with standby.prepared(on_volume("/srv/store") + GUEST) as (_, performing):
        result = await performing
        assert result.outcome == "passed", result
        assert "SeaBIOS" in sh("cat /var/log/libvirt/qemu/rehearsal-*.console-*")
    assert 'name="libvirt-' in sh("dmesg | grep profile_load")
    assert "rehearsal" not in sh("ls /var/log/libvirt/qemu")
    assert not await apparmor.blocked("")
