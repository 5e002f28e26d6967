"""The volume `orders` with each driver: its lines of the cluster file, and what machines need."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.hosts.machine import WholeMachine
from tests.hosts.network import SAN
from tests.system.storage import shared_disk
from tests.system.storage.cluster import KEPT

HERE = Path(__file__).parent
PROBES = "probe_interval = 2\nprobe_deadline = 4\n"
MIB = 24
"""Small: after a power cut most of it is compared, slowly while a writer has the one processor."""
BACKING = "/dev/mapper/orders"
_SECTORS = "$(blockdev --getsz /dev/loop0)"
EXPORT = f"{KEPT}/orders"
SERVER = f"10.9.{SAN}.3"


def _nothing(*machines):
    pass


class Storage(NamedTuple):
    volume: str
    tools: tuple[str, ...]
    stray: str = ""
    """One harmless write to it by a program that Holdfast does not know."""
    disk: bool = True
    share: Callable[[WholeMachine], None] | None = None
    """Offer it, on a third machine."""
    reach: Callable[[WholeMachine, WholeMachine], None] = _nothing
    """After each boot of a host."""
    prepare: Callable[[WholeMachine], None] = _nothing
    """Once, on alpha, before Holdfast starts."""
    mend: Callable[[WholeMachine], None] = _nothing
    """After a host's cables are back."""
    create: bool = False
    """It waits for `holdfast volume create`."""


def _stray(device):
    """To a block that ext4 uses for nothing: the padding before its superblock."""
    return f"dd if=/dev/zero of={device} bs=512 count=1 oflag=direct conv=nocreat,fsync"


ISCSI = Storage(
    f'{PROBES}driver = "san"\ndevice = "{shared_disk.DISK}"',
    shared_disk.TOOLS,
    _stray(shared_disk.DISK),
    share=shared_disk.share,
    reach=shared_disk.log_in,
    mend=shared_disk.mend,
)


def _members(path):
    return "".join(
        f'members.{name} = {{ path = "{path}", port = 7788, address = "10.9.{SAN}.{octet}" }}\n'
        for octet, name in enumerate(("alpha", "beta"), 1)
    )


REPLICATED = Storage(
    f'driver = "replicated"\nsize = "{MIB}MiB"\n{_members(f"{KEPT}/orders.raw")}',
    ("nbd-client", "modprobe"),
    _stray("/dev/nbd0"),
)
REPLICATED_BY_FUSE = Storage(
    REPLICATED.volume,
    ("nbdfuse", "fusermount3", *REPLICATED.tools),
    f"grep -q fuse.holdfast /proc/mounts && {_stray('/dev/loop0')}",
    reach=lambda host, _: host.run("rm $(realpath $(command -v nbd-client))"),
)


def local_disk(host, _=None):
    """BACKING, through the device mapper, so that it can fail."""
    host.run(f"""set -e
        modprobe -a loop dm-mod
        truncate --size '>{MIB}M' {KEPT}/orders.raw
        losetup --direct-io=on /dev/loop0 {KEPT}/orders.raw
        dmsetup create orders --noudevsync --table "0 {_SECTORS} linear /dev/loop0 0"
        dmsetup mknodes""")


REPLICATED_DISKS = Storage(
    f'driver = "replicated"\nsize = "{MIB}MiB"\n{_members(BACKING)}',
    ("dmsetup", *REPLICATED.tools),
    REPLICATED.stray,
    reach=local_disk,
)
WELL, BROKEN = "linear /dev/loop0 0", "error"
SLOW, FLAKY = "delay /dev/loop0 0 100", "flakey /dev/loop0 0 1 2"


def set_disk(host, target):
    """Put this target of the device mapper under BACKING."""
    host.run(f"""set -e
        modprobe -a dm-delay dm-flakey
        dmsetup load orders --table "0 {_SECTORS} {target}"
        dmsetup resume --noudevsync --nolockfs orders""")


def enlarge_disk(host, mib):
    """BACKING, while it is in use."""
    host.run(f"truncate --size {mib}M {KEPT}/orders.raw && losetup --set-capacity /dev/loop0")
    set_disk(host, WELL)


def drbd(protocol="C"):
    """A new resource, which Holdfast sets up."""

    def reach(host, _):
        local_disk(host)
        # DRBD's default gives way to a writer that never rests, down to 250 KiB/s.
        common = "global { usage-count no; } common { disk { c-plan-ahead 0; c-min-rate 0; "
        host.run(f"echo '{common} resync-rate 500M; }} }}' >/etc/drbd.d/global_common.conf")

    lines = f'driver = "drbd"\ndevice = "/dev/drbd0"\nprotocol = "{protocol}"\n{_members(BACKING)}'
    tools = ("drbdadm", "dmsetup", "modprobe")
    return Storage(lines, tools, _stray("/dev/drbd0"), reach=reach, create=True)


def nfs(version):
    """An export of the kernel's server, which only its owner may write."""

    def share(server):
        server.run(f"""set -e
            modprobe nfsd
            mkdir -p {EXPORT} /run/rpcbind
            mount --bind {EXPORT} {EXPORT}
            mount -t nfsd nfsd /proc/fs/nfsd
            exportfs -o ro,fsid=0,no_subtree_check 10.9.{SAN}.0/24:{KEPT}
            exportfs -o rw,sync,no_root_squash,no_subtree_check,fsid=1 10.9.{SAN}.{{1,2}}:{EXPORT}
            {{ rpcbind; rpc.mountd; rpc.nfsd --grace-time 10 4; }} >/dev/console 2>&1""")

    export = EXPORT if version == 3 else EXPORT.removeprefix(KEPT)
    lines = f'{PROBES}driver = "nas"\nexport = "{SERVER}:{export}"\npath = "/srv/orders"\n'
    lines += f"version = {version}\ntimeout = 9\n"
    lines += f'grant = "python3 -I {HERE}/grant.py {SERVER} {EXPORT}"'
    options = f"vers={version},soft,timeo=20,retrans=1,retry=0,nolock,nosharecache"
    stray = f"mount -t nfs -o {options} {SERVER}:{export} /mnt && date | dd of=/mnt/x conv=fsync"
    stray = f"unshare --mount sh -c '{stray}'"
    return Storage(lines, ("mount.nfs", "rpc.nfsd", "modprobe"), stray, disk=False, share=share)
