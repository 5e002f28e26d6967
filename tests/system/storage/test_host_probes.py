"""The host's probes on a real kernel, with real faults and with harmless situations."""

import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from holdfast.clock import monotonic
from holdfast.monitor.shell.probes.hung_io import FAILED_AFTER
from holdfast.wire import SignalSummary
from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.system.storage.cluster import BIN
from tests.system.storage.probing import INTERVAL, SIGNALS

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
ROOT = Path(__file__).parents[3]
GATEWAYS = {"10.7.0.1": "10.7.0.1/24", "fd07::1": "fd07::1/64 nodad"}
NODE = "node/alpha"
SECTORS = 65536
WRITE = "dd if=/dev/zero of={} bs=4k count=1 oflag=direct conv=notrunc >/dev/null 2>&1 &"
SET_UP = f"""set -e
modprobe -a fuse loop nbd dm-mod dm-multipath dm-round-robin ipip veth ipv6
ip netns add router; ip link add up0 type veth peer name lan netns router
ip link set up0 up; ip -n router link set lan up
ip address add 10.7.0.2/24 dev up0; ip route add default via 10.7.0.1
ip address add fd07::2/64 dev up0 nodad; ip route add default via fd07::1
mkdir -p /mnt/data /mnt/files /mnt/small /mnt/other
for disk in 0 1 2; do
    nbdkit --unix /run/disk$disk --pidfile /run/disk$disk.pid memory {SECTORS * 512}
    nbd-client -unix /run/disk$disk /dev/nbd$disk
done
mkfs.ext4 -q -E lazy_itable_init=0 /dev/nbd0; mount /dev/nbd0 /mnt/data; mkdir /mnt/data/folder
dmsetup create files --noudevsync --table "0 {SECTORS} linear /dev/nbd1 0"
for path in 0 1; do truncate --size 1M /run/path$path; losetup /dev/loop$path /run/path$path; done
dmsetup create san --noudevsync --uuid mpath-1 \
    --table "0 2048 multipath 2 queue_mode bio 0 1 1 round-robin 0 2 1 7:0 1 7:1 1"
dmsetup mknodes
cd {ROOT}; {BIN}/python -m tests.system.storage.probing >/run/probing.log 2>&1 &
until [ -e {SIGNALS} ]; do sleep 0.1; done
"""


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WholeMachine]:
    need("nbdkit", "nbd-client", "dmsetup", "fsfreeze")
    with machines(tmp_path_factory.mktemp("probes"), "alpha", kind=WholeMachine) as (one,):
        one.boot()
        one.run(SET_UP, within=120)
        yield one


def signals(host: WholeMachine, family: str) -> dict[tuple[str, str, str], str]:
    """The reason for each probe, entity and state."""
    found = msgspec.json.decode(host.run(f"cat {SIGNALS}"), type=list[SignalSummary])
    return {(s.probe, s.entity, s.state): s.reason for s in found if s.probe.startswith(family)}


def shows(host: WholeMachine, family: str, *expected: tuple[str, str, str]) -> str:
    """Wait until the family has exactly these signals. Gives their reasons."""
    deadline = monotonic() + 60
    while set(found := signals(host, family)) != set(expected):
        assert monotonic() < deadline, f"{found}\n{host.tail('/run/probing.log')}"
        time.sleep(0.1)
    return "\n".join(found.values())


def no_disk_hangs(host: WholeMachine) -> None:
    until = monotonic() + 2 * FAILED_AFTER * INTERVAL
    while monotonic() < until:
        assert signals(host, "hung-io") == {}
        time.sleep(0.1)


@pytest.mark.parametrize(
    ("disk", "written", "failed"),
    [
        (0, "/mnt/data/folder/file", ["volume/data"]),
        (1, "/dev/mapper/files", ["resource/g/files"]),
        (2, "/dev/nbd2", []),
    ],
)
def test_a_disk_that_hangs_fails_only_what_lies_on_it(host, disk, written, failed):
    probe = f"hung-io-nbd{disk}"
    host.run(f"kill -STOP $(cat /run/disk{disk}.pid); {WRITE.format(written)}")
    expected = {(probe, NODE, "degraded"), *((probe, one, "failed") for one in failed)}
    shows(host, "hung-io", *expected)
    time.sleep(FAILED_AFTER * INTERVAL)
    assert set(signals(host, "hung-io")) == expected
    host.run(f"kill -CONT $(cat /run/disk{disk}.pid)")
    shows(host, "hung-io")


def test_a_volume_of_holdfast_that_holds_writes_is_no_hung_disk(host):
    note = '{"volume": "v", "uri": "", "how": "device", "path": "/dev/nbd1"}'
    host.run(f"mkdir -p /run/holdfast/volumes; echo '{note}' >/run/holdfast/volumes/.v.json")
    host.run(f"kill -STOP $(cat /run/disk1.pid); {WRITE.format('/dev/mapper/files')}")
    no_disk_hangs(host)
    host.run("kill -CONT $(cat /run/disk1.pid); sync /dev/nbd1; rm /run/holdfast/volumes/.v.json")


def test_a_suspended_map_a_frozen_file_system_and_a_busy_disk_do_not_hang(host):
    host.run("truncate --size 1M /mnt/data/image; losetup /dev/loop2 /mnt/data/image")
    host.run("dmsetup suspend files --noudevsync; fsfreeze --freeze /mnt/data")
    for path in ("/dev/mapper/files", "/mnt/data/folder/file", "/dev/loop2"):
        host.run(WRITE.format(path))
    busy = "while dd if=/dev/zero of=/dev/nbd2 bs=1M count=16 oflag=direct; do :; done"
    host.run(f"timeout 6 sh -c '{busy}' >/dev/null 2>&1 &")
    no_disk_hangs(host)
    assert host.run("awk '$3 == \"loop2\" {print $12}' /proc/diskstats").strip() == "1"
    host.run("dmsetup resume files --noudevsync; fsfreeze --unfreeze /mnt/data")


def test_space_and_inodes_run_out_and_come_back(host):
    full = ("space-/mnt/small", NODE, "degraded")
    host.run("mount -t tmpfs -o size=1M,nr_inodes=50 small /mnt/small")
    host.does("cat /dev/zero >/mnt/small/file; cat /dev/zero >/mnt/data/reported-by-disk")
    assert "of space free" in shows(host, "space", full)
    host.run("rm /mnt/small/file /mnt/data/reported-by-disk")
    shows(host, "space")
    host.does("cd /mnt/small; touch $(seq 60)")
    assert "of inodes free" in shows(host, "space", full)
    host.run("umount /mnt/small")
    shows(host, "space")


@pytest.mark.parametrize("gateway", GATEWAYS)
def test_a_gateway_does_not_answer(host, gateway):
    assert host.run(f"ip neighbour show {gateway}").strip() == "", "the probe has sent nothing"
    send = f"while sleep 0.2; do echo >/dev/udp/{gateway}/9; done"
    sender = host.run(f"bash -c '{send}' >/dev/null 2>&1 & echo $!")
    shows(host, "gateway", (f"gateway-{gateway}", NODE, "degraded"))
    host.run(f"ip -n router address add {GATEWAYS[gateway]} dev lan")
    shows(host, "gateway")
    host.run(f"kill {sender}")


def test_an_interface_counts_errors(host):
    # The tunnel's packets are routed into the tunnel itself, which counts each as an error.
    host.run("ip link add tun9 up type ipip remote 10.8.0.2; ip address add 10.8.0.1/24 dev tun9")
    host.run("bash -c 'for n in $(seq 200); do echo >/dev/udp/10.8.0.3/9; sleep 0.02; done'")
    shows(host, "interface", ("interface-tun9", NODE, "degraded"))
    shows(host, "interface")


def test_a_path_of_a_multipath_device_fails(host):
    host.run("dmsetup message san 0 fail_path 7:1")
    reason = shows(host, "multipath", ("multipath-san", NODE, "degraded"))
    assert reason == "san: 1 of 2 paths work; failed: /dev/loop1"
    host.run("dmsetup message san 0 reinstate_path 7:1")
    shows(host, "multipath")


def test_the_log_names_whose_limit_it_was_and_the_disk_with_errors(host):
    host.run("mkdir -p /run/cg; mount -t cgroup2 none /run/cg; mkdir /run/cg/job")
    host.run("echo +memory >/run/cg/cgroup.subtree_control; echo 8M >/run/cg/job/memory.max")
    host.does("sh -c 'echo $$ >/run/cg/job/cgroup.procs; dd if=/dev/zero of=/dev/null bs=64M'")
    assert "own memory limit" in shows(host, "oom", ("oom-/job", NODE, "degraded"))
    host.run("mkfs.ext4 -q -F /dev/nbd2; mount /dev/nbd2 /mnt/other; kill -9 $(cat /run/disk2.pid)")
    host.does("touch /mnt/other/file; sync /mnt/other/file")
    shows(host, "kernel-nbd", ("kernel-nbd2", NODE, "degraded"))
    shows(host, "oom")
