"""Two guests under Debian's own libvirt, emulated, each with its disk on a replicated volume.

`erp` is a small Linux that serves the list of its boots from its disk. `kiosk` is only firmware,
with UEFI variables, a TPM, and a qcow2 image in the group's file system. Its group is stopped.
"""

import shutil
import tempfile
from pathlib import Path

from tests.hosts.container import DebianContainer
from tests.system.apps.site import Site
from tests.system.guests import linux_image
from tests.system.guests.linux_guest import SYSTEMCTL

PACKAGES = (
    *("--no-install-recommends", "libvirt-daemon-system", "libvirt-clients", "qemu-system-x86"),
    *("qemu-utils", "ovmf", "swtpm", "swtpm-tools", "systemd-container", "curl"),
    *("iproute2", "libnbd-bin", "fuse3"),
)
GUEST = "192.168.77.20"
BOOTS = f"curl -sS --max-time 5 http://{GUEST}/boots"
BOOT = "/var/lib/libvirt/boot"
# It greets the host at once, so a card on the host's bridge would not stay unseen.
_START_UP = f"""
ip address flush dev eth0
if grep -q dhcp /proc/cmdline; then udhcpc -q -i eth0 -s /bin/leased
else ip address add {GUEST}/24 dev eth0; ip route add default via 192.168.77.254; fi
ping -c1 -W1 192.168.77.2 >/dev/null &
modprobe -a crc32c_generic ext4; mkdir /www; mount -t ext4 -o sync /dev/vda /www
echo boot >>/www/boots; echo ok >/www/index.html; nc -ll -p 7 -e true &
[ -b /dev/vdb ] && echo changed >/dev/vdb && sync
"""
_LEASED = """#!/bin/sh
[ $1 != bound ] || { ip address add $ip/$mask dev eth0; ip route add default via $router; }
"""
ERP = f"""\
<domain type="qemu">
  <name>erp</name><uuid>5d1c7a52-90b3-4e0f-8c47-2f6a1be3d904</uuid>
  <memory unit="MiB">256</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <kernel>{BOOT}/kernel</kernel>
    <initrd>{BOOT}/initramfs</initrd>
    <cmdline>console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check
      cryptomgr.notests</cmdline>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type="network">
      <driver name="qemu" type="raw" error_policy="stop" rerror_policy="stop"/>
      <source protocol="nbd" name="erp">
        <host transport="unix" socket="/run/holdfast-erp.sock"/>
      </source>
      <target dev="vda" bus="virtio"/>
    </disk>
    <interface type="bridge">
      <source bridge="br0"/><mac address="52:54:00:4e:52:01"/>
      <model type="virtio"/><rom enabled="no"/>
    </interface>
    <serial type="file"><source path="/var/log/libvirt/erp.console"/></serial>
    <channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
    <graphics type="vnc" port="5901"/><video><model type="vga"/></video>
    <panic model="isa"/><controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
</domain>
"""
KIOSK = """\
<domain type="qemu">
  <name>kiosk</name><uuid>5d1c7a52-90b3-4e0f-8c47-2f6a1be3d905</uuid>
  <memory unit="MiB">128</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <loader readonly="yes" type="pflash">/usr/share/OVMF/OVMF_CODE.fd</loader>
    <nvram template="/usr/share/OVMF/OVMF_VARS.fd">/var/lib/libvirt/qemu/nvram/kiosk.fd</nvram>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type="file">
      <driver name="qemu" type="qcow2"/><source file="/srv/kiosk/kiosk.qcow2"/>
      <target dev="vda" bus="virtio"/>
    </disk>
    <tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
    <serial type="pty"/><controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
</domain>
"""
_VOLUME = """
[volumes.{name}]
driver = "replicated"
size = "32MiB"
members.alpha = {{ path = "/srv/{name}.raw", port = {port}, socket = "/run/holdfast-{name}.sock" }}
members.beta = {{ path = "/srv/{name}.raw", port = {port}, socket = "/run/holdfast-{name}.sock" }}
"""
_GROUPS = f"""
[groups.erp]
nodes = ["alpha", "beta"]

[groups.erp.resources]
disk = {{ kind = "volume", volume = "erp" }}
guest = {{ kind = "vm", domain = "erp" }}

[groups.erp.resources.web]
kind = "guest_service"
service = "app.service"
start_timeout = 60
checks = [{{ kind = "http", url = "http://{GUEST}/", interval = 5, deadline = 10 }}]

[groups.kiosk]
nodes = ["alpha", "beta"]

[groups.kiosk.resources]
disk = {{ kind = "volume", volume = "kiosk" }}
files = {{ kind = "filesystem", volume = "kiosk", mountpoint = "/srv/kiosk", type = "ext4" }}
guest = {{ kind = "vm", domain = "kiosk", stop_timeout = 1 }}
"""
_HOST = """
printf '[NetDev]\\nName=br0\\nKind=bridge\\n' >/etc/systemd/network/br0.netdev
printf '%s\\n' [Match] Name=br0 [Network] Address=192.168.77.{octet}/24 ConfigureWithoutCarrier=1 \
    >/etc/systemd/network/br0.network
networkctl reload
# These hosts are containers, which may neither make device nodes nor set such attributes.
printf 'namespaces = []\\nremember_owner = 0\\ncgroup_controllers = []\\n' >>/etc/libvirt/qemu.conf
systemctl restart libvirtd
qemu-img create -q -f qcow2 /var/lib/libvirt/images/base.qcow2 16M
virsh define /root/erp.xml; virsh define /root/kiosk.xml
# A first start makes its variables and its TPM.
sed '/<disk/,/<.disk/d' kiosk.xml >once.xml; virsh create --paused once.xml; virsh destroy kiosk
"""
_CONTENT = """
mkdir content
qemu-img create -q -f qcow2 -F qcow2 -b /var/lib/libvirt/images/base.qcow2 content/kiosk.qcow2
mke2fs -q -t ext4 /srv/erp.raw 32M; mke2fs -q -t ext4 -d content /srv/kiosk.raw 32M
"""


def put_kernel(folder: Path) -> None:
    """The two files that `erp` boots."""
    image = linux_image.built()
    shutil.copy(image / "kernel", folder)
    with tempfile.TemporaryDirectory() as root:
        Path(root).chmod(0o755)
        files = {"etc/start-up": _START_UP, "bin/systemctl": SYSTEMCTL, "bin/leased": _LEASED}
        added = linux_image.archive(Path(root), files)
    (folder / "initramfs").write_bytes((image / "initramfs").read_bytes() + added)


def set_up(site: Site) -> None:
    """`erp` serves on alpha."""

    def prepare(host: DebianContainer) -> None:
        host.install(*PACKAGES)
        put_kernel(host.files / BOOT[1:])
        (host.files / "root/erp.xml").write_text(ERP)
        (host.files / "root/kiosk.xml").write_text(KIOSK)
        host.run(_HOST.format(octet=host.octet))

    site.on_each(prepare, site.hosts)
    site.alpha.run(_CONTENT)
    site.deploy()
    volumes = _VOLUME.format(name="erp", port=7801) + _VOLUME.format(name="kiosk", port=7802)
    site.desk.describe(volumes + _GROUPS)
    site.holdfast(f"config apply {site.desk.home}/cluster.toml --yes --no-wait")
    for volume in "erp", "kiosk":
        site.holdfast(f"volume create {volume} --content-of alpha")
    site.desk.status(lambda now: all(group["phase"] == "active" for group in now["groups"]))
    site.holdfast("stop kiosk")
