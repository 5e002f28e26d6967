"""One disk over iSCSI for several machines: a target of the kernel (LIO) with reservations.

Each machine reaches it by two networks, as a disk of the kernel's multipath.
"""

from tests.hosts.machine import WholeMachine
from tests.hosts.network import OTHER_SAN, SAN

TOOLS = ("iscsid", "iscsiadm", "dmsetup", "modprobe")
"""Debian: open-iscsi, dmsetup, kmod."""
NETWORKS = (SAN, OTHER_SAN)
NAME = "iqn.2026-12.org.example:lun0"
DISK = "/dev/disk/by-id/wwn-lab"
"""udev would make such a link of its own."""
MIB = 32
LONGEST_PATIENCE = 60
"""Seconds. With more, as by default, `holdfast status` fails."""
_TARGET = f"""
set -e
mkdir -p /etc/target/pr
for each in configfs target_core_mod target_core_file iscsi_target_mod; do modprobe $each; done
mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config
truncate --size {{size}} /var/lib/machine/lun
cd /sys/kernel/config/target
mkdir -p core/fileio_0/lun
echo fd_dev_name=/var/lib/machine/lun,fd_dev_size={{size}} >core/fileio_0/lun/control
echo lab >core/fileio_0/lun/wwn/vpd_unit_serial
echo 1 >core/fileio_0/lun/enable
mkdir -p iscsi/{NAME}/tpgt_1
cd iscsi/{NAME}/tpgt_1
mkdir -p lun/lun_0
for each in {{addresses}}; do mkdir -p "np/$each:3260"; done
ln -s /sys/kernel/config/target/core/fileio_0/lun lun/lun_0/lun
for each in generate_node_acls cache_dynamic_acls; do echo 1 >attrib/$each; done
for each in authentication demo_mode_write_protect; do echo 0 >attrib/$each; done
echo 1 >enable
"""
_LOGIN = f"""
set -e
for each in sd_mod iscsi_tcp dm-multipath dm-round-robin; do modprobe $each; done
mkdir -p /etc/iscsi {DISK.rpartition("/")[0]}
echo InitiatorName=iqn.2026-12.org.example:$(hostname) >/etc/iscsi/initiatorname.iscsi
pgrep -x iscsid >/dev/null || iscsid
for try in $(seq 200); do  # it goes to the background before it listens
    grep -q ISCSIADM /proc/net/unix && break
    sleep 0.1
done
iscsiadm -m discovery -t sendtargets -p {{address}}
iscsiadm -m node --login
disks() {{{{ ls -d /sys/class/iscsi_session/session*/device/target*/*/block/* 2>/dev/null; }}}}
for try in $(seq 50); do
    [ "$(disks | wc -l)" = {len(NETWORKS)} ] && break
    sleep 0.1
done
paths=$(for each in $(disks); do echo "$(cat $each/dev) 1"; done)
size=$(cat "$(disks | head -n 1)/size")
dmsetup create lab --noudevsync --uuid mpath-lab --table \\
    "0 $size multipath 0 0 1 1 round-robin 0 {len(NETWORKS)} 1 $(echo $paths)"
dmsetup mknodes
ln -sfn "/dev/$(dmsetup info -c --noheadings -o blkdevname lab)" {DISK}
"""
_MEND = """
for try in $(seq 300); do
    grep -qv LOGGED_IN /sys/class/iscsi_session/session*/state || break
    sleep 0.1
done
for each in /sys/class/iscsi_session/session*/device/target*/*/block/*; do
    dmsetup message lab 0 "reinstate_path $(cat $each/dev)"
done
"""


def share(target: WholeMachine, mib: int = MIB) -> None:
    """Offer it."""
    addresses = " ".join(target.address(net) for net in NETWORKS)
    target.run(_TARGET.format(addresses=addresses, size=mib << 20))


def log_in(initiator: WholeMachine, target: WholeMachine) -> None:
    """It is there as DISK when this returns."""
    initiator.run(_LOGIN.format(address=target.address(SAN)))
    patience(initiator, LONGEST_PATIENCE)


def mend(initiator: WholeMachine) -> None:
    """Use all paths again, as multipathd does once they work."""
    initiator.run(_MEND)


def patience(initiator: WholeMachine, seconds: int) -> None:
    """How long it keeps reads and writes back for a target that it does not reach."""
    sessions = "/sys/class/iscsi_session/session*/recovery_tmo"
    initiator.run(f"for each in {sessions}; do echo {seconds} >$each; done")
