"""The hosts are user-mode Linux machines with kernels of their own, and their web service has a
service address and ext4 on an iSCSI disk that a third machine serves. `[monitor] interval` is
0.3 s, `neighbour_move_after` 15 s, fencing `lease-only`, and the disk is probed every 2 s."""

import contextlib
import sys
import time
from pathlib import Path

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import HERE_OCTET, LAN, OTHER_SAN, SAN
from tests.system.causes import trial
from tests.system.causes.trial import Injected
from tests.system.storage import shared_disk
from tests.system.storage.cluster import KEPT, Cluster
from tests.system.storage.shop import all_well

SERVICE = Path(__file__).with_name("service.py")
SETTLES_WITHIN = 180.0
ORDERS, ADDRESS, GATEWAY = "/srv/web", "10.7.0.10", "10.7.0.254"
CGROUPS = "/sys/fs/cgroup"
CLUSTER = f"""
[cluster]
name = "causes"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
profile = "tolerant"

[nodes]
alpha = {{ address = "10.9.{LAN}.1", max_failures = 100 }}
beta = {{ address = "10.9.{LAN}.2", max_failures = 100 }}
[witnesses.witness]
address = "10.9.{LAN}.{HERE_OCTET}"

[monitor]
interval = 0.3
neighbour_move_after = 15

[volumes.pages]
driver = "san"
device = "{shared_disk.DISK}"
probe_interval = 2
probe_deadline = 4

[groups.web]
nodes = ["alpha", "beta"]
max_moves = 100
moves_window = 1
[groups.web.resources]
store = {{ kind = "volume", volume = "pages" }}
files = {{ kind = "filesystem", volume = "pages", mountpoint = "{ORDERS}", type = "ext4" }}
address = {{ kind = "address", address = "{ADDRESS}/24" }}
[groups.web.resources.server]
kind = "process"
command = ["{sys.executable}", "-I", "{SERVICE}", "{ADDRESS}", "8080", "{ORDERS}"]
checks = [{{ kind = "http", url = "http://{ADDRESS}:8080/" }}]
stop_timeout = 3
"""
_LIKE_THE_UNITS = f"""
cd {CGROUPS}; echo +cpu +memory >cgroup.subtree_control
mkdir holdfast.slice holdfast-workloads.service
echo +cpu +memory >holdfast-workloads.service/cgroup.subtree_control
echo 1000 >holdfast.slice/cpu.weight
echo $PPID >holdfast.slice/cgroup.procs; echo -900 >/proc/$PPID/oom_score_adj
"""
"""What systemd gives Holdfast's services. They inherit it from the machine's agent."""
_EQUIPMENT = f"""
modprobe -a loop nbd raid1 veth
ip netns add switch
for link in front spare; do
    ip link add $link up type veth peer name $link netns switch; ip -n switch link set $link up
done
ip -n switch address add {GATEWAY}/24 dev front
ip address add 10.7.0.$octet/24 dev front; ip route add default via {GATEWAY}
for disk in 0 1; do
    truncate --size 16M {KEPT}/member$disk; losetup /dev/loop$disk {KEPT}/member$disk
done
mdadm --create /dev/md0 --run --assume-clean --level 1 --raid-devices 2 /dev/loop[01]
nbdkit --unix /run/disk --pidfile /run/disk.pid memory 16M; nbd-client -unix /run/disk /dev/nbd0
mkdir -p /mnt/scratch {ORDERS}; mount -t tmpfs -o size=4M,nr_inodes=200 scratch /mnt/scratch
"""
"""The switch is a network namespace: an interface loses its carrier when its port there is off."""


class Site:
    """Every fault is injected on the group's owner."""

    def __init__(self, cluster, hosts):
        self.cluster, self.hosts = cluster, {one.name: one for one in hosts}
        self.spawn = cluster.spawn
        self.owner = hosts[0]

    def settle(self, row):
        """`holdfast health` shows one cause for each node, so the last row's must have ended."""
        self.cluster.holdfast("group clear web")
        self.owner = self.hosts[self.cluster.until(all_well, "well").groups[0].owner]
        end = time.monotonic() + SETTLES_WITHIN
        while (found := trial.diagnoses(self)) != []:
            assert time.monotonic() < end, found
            time.sleep(trial.ASK_EVERY)

    def run(self, script):
        return self.owner.run(f"set -e\n{script}")


@contextlib.contextmanager
def running(folder):
    need(*shared_disk.TOOLS, "mdadm", "nbdkit", "nbd-client", "fsfreeze")
    with machines(folder, "alpha", "beta", "storage", kind=WholeMachine) as (*hosts, storage):
        storage.boot()
        shared_disk.share(storage)
        for one in hosts:
            one.disk = 2 * one.memory
            one.boot()
            shared_disk.log_in(one, storage)
            one.run(f"set -e; octet={one.octet}\n{_EQUIPMENT}{_LIKE_THE_UNITS}", within=120)
        with Cluster.running(folder, CLUSTER, hosts) as cluster:
            cluster.until(all_well, "well")
            try:
                yield Site(cluster, hosts)
            finally:
                with contextlib.suppress(OSError):
                    (folder / "logs").write_text(cluster.logs())


@contextlib.contextmanager
def _changed(site, change, undo):
    site.run(change)
    yield
    site.run(undo)


def _fault(change, undo, injected):
    @contextlib.contextmanager
    def inject(site):
        with _changed(site, change, undo):
            yield injected

    return inject


def _job(site, script, limits=":"):
    """Another program, in the control group `batch.slice`."""
    group = f"{CGROUPS}/batch.slice"
    enter = f"echo $$ >{group}/cgroup.procs; echo 0 >/proc/self/oom_score_adj"
    start = f"mkdir {group}; cd {group}; {limits}; cd /\n"
    start += f"setsid bash -c '{enter}; {script}' >/dev/null 2>&1 &"
    end = f"echo 1 >{group}/cgroup.kill; until rmdir {group}; do sleep 0.2; done"
    return _changed(site, start, end)


# --- memory and processor ------------------------------------------------------------------------


def _limited(site, file, value):
    """The service's own control group has this limit. A restart makes a new group."""
    group = CGROUPS + site.run(f"cut -d: -f3- /proc/$(cat {ORDERS}/pid)/cgroup").strip()
    controllers = f"{group}/../cgroup.subtree_control"
    change = f"echo +cpu +memory >{controllers}; echo {value} >{group}/{file}"
    return _changed(site, change, f"echo -cpu -memory >{controllers}")


@contextlib.contextmanager
def cpu_limit(site):
    with _limited(site, "cpu.max", "3000 100000"):
        yield Injected("web:server")


@contextlib.contextmanager
def cpu_limit_lasts(site):
    with _limited(site, "cpu.max", "3000 100000"):
        yield Injected("web:server", within=120, watch=5)


@contextlib.contextmanager
def memory_limit(site):
    with _limited(site, "memory.max", "48M"):
        site.run(f"touch {ORDERS}/leak")
        yield Injected("web:server", watch=5)


@contextlib.contextmanager
def host_oom(site):
    site.run(f"touch {ORDERS}/leak")
    yield Injected("web/server", watch=5)


@contextlib.contextmanager
def other_oom(site):
    with _job(site, "exec tail /dev/zero", "echo 16M >memory.max"):
        yield Injected("batch.slice", watch=5)


@contextlib.contextmanager
def neighbour_lasts(site):
    with _job(site, "while :; do :; done", "echo 3000 >cpu.weight"):
        yield Injected("batch.slice", within=120, watch=10)


@contextlib.contextmanager
def page_cache(site):
    site.run(f"truncate --size {2 * site.owner.memory} {KEPT}/large")
    with _job(site, f"while cat {KEPT}/large; do :; done"):
        yield Injected()
    site.run(f"rm {KEPT}/large")


# --- networks ------------------------------------------------------------------------------------


def _port_off(link, injected):
    port = f"ip -n switch link set {link}"
    return _fault(f"{port} down", f"{port} up", injected)


@contextlib.contextmanager
def gateway_lost(site):
    """The kernel judges a gateway only while there are packets for it."""
    address = f"ip -n switch address {{}} {GATEWAY}/24 dev front"
    with (
        _job(site, f"while sleep 0.5; do echo >/dev/udp/{GATEWAY}/9; done"),
        _changed(site, address.format("del"), address.format("add")),
    ):
        yield Injected(GATEWAY, watch=10)


@contextlib.contextmanager
def host_cut_off(site):
    site.owner.unplug(LAN)
    yield Injected(site.owner.name, within=120, watch=10)
    site.owner.plug_in(LAN)


# --- disks ---------------------------------------------------------------------------------------

_RAID_MENDED = """until mdadm /dev/md0 --remove /dev/loop1; do sleep 0.2; done
mdadm /dev/md0 --add /dev/loop1; until grep UU /proc/mdstat; do sleep 0.2; done"""
_MD = "/sys/block/md0/md"
_RAID_CHECKED = f"""echo 500 | tee {_MD}/sync_speed_m??
echo check >{_MD}/sync_action; until grep check /proc/mdstat; do sleep 0.2; done"""
_RAID_AT_REST = f"echo system | tee {_MD}/sync_speed_m??; echo idle >{_MD}/sync_action"
_EMPTIED = "find /mnt/scratch -type f -delete"
_SCRATCH = Injected("/mnt/scratch", watch=5)


@contextlib.contextmanager
def other_disk_hangs(site):
    server = "$(cat /run/disk.pid)"
    write = "dd if=/dev/zero of=/dev/nbd0 bs=4k count=1 oflag=direct >/dev/null 2>&1 &"
    with _changed(site, f"kill -STOP {server}; {write}", f"kill -CONT {server}"):
        yield Injected("nbd0")


@contextlib.contextmanager
def path_fails(site):
    """iSCSI gives up after a second, and multipath then has no path left."""
    shared_disk.patience(site.owner, 1)
    site.owner.unplug(SAN, OTHER_SAN)
    yield Injected("pages", watch=10)
    site.owner.plug_in(SAN, OTHER_SAN)
    shared_disk.mend(site.owner)
    shared_disk.patience(site.owner, shared_disk.LONGEST_PATIENCE)


INJECTIONS = {
    "raid-member": _fault(
        "mdadm /dev/md0 --fail /dev/loop1", _RAID_MENDED, Injected("md0", watch=10)
    ),
    "raid-check": _fault(_RAID_CHECKED, _RAID_AT_REST, Injected()),
    "host-oom": host_oom,
    "other-oom": other_oom,
    "neighbour-lasts": neighbour_lasts,
    "page-cache": page_cache,
    "link-down": _port_off("front", Injected("front", within=120, watch=10)),
    "spare-link": _port_off("spare", Injected(watch=10)),
    "gateway-lost": gateway_lost,
    "host-cut-off": host_cut_off,
    "disk-full": _fault("fallocate --length 4M /mnt/scratch/file", _EMPTIED, _SCRATCH),
    "inodes-out": _fault("cd /mnt/scratch; touch $(seq 199)", _EMPTIED, _SCRATCH),
    "other-disk-hangs": other_disk_hangs,
    "path-fails": path_fails,
    "snapshot-freeze": _fault(
        f"fsfreeze --freeze {ORDERS}", f"fsfreeze --unfreeze {ORDERS}", Injected()
    ),
    "cpu-limit": cpu_limit,
    "cpu-limit-lasts": cpu_limit_lasts,
    "memory-limit": memory_limit,
}
