"""The driver `san` below udev and multipathd: partitions that are mapped, and paths that return."""

import shlex

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import OTHER_SAN, SAN
from tests.system.storage import shared_disk
from tests.system.storage.cluster import BIN
from tests.system.storage.storages import HERE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
DISK, PART = "/dev/mapper/mpatha", "/dev/mapper/mpatha-part1"
CONFIG = """
defaults {
    user_friendly_names yes
    find_multipaths no
    polling_interval 1
    max_polling_interval 1
    reservation_key file
}
overrides {
    path_grouping_policy multibus
    path_selector "round-robin 0"
    detect_prio no
    prio const
}
"""
WRITE = (
    f"for n in 1 2 3 4; do dd if=/dev/zero of={PART} bs=4k count=8 oflag=direct || exit; done 2>&1"
)
WRITE_OVER_SDB = "dd if=/dev/zero of=/dev/sdb seek=4096 count=1 oflag=direct conv=nocreat"


def until(host, condition):
    host.run(f"until {condition}; do sleep 0.2; done", within=120)


def log_in(host, target, network):
    """Under a name of its own, as an adapter has: LIO lets all sessions of one name write."""
    port = f"-I port{network}"
    node = f"iscsiadm -m node -T {shared_disk.NAME} -p {target.address(network)} {port}"
    host.run(f"""set -e
        iscsiadm -m iface {port} -o new
        iscsiadm -m iface {port} -o update -n iface.initiatorname -v iqn.2026-12.a.b:{network}
        {node} -o new
        {node} --login""")
    shared_disk.patience(host, 1)


def active(count):
    return f"[ $(dmsetup status mpatha | grep -o ':[0-9]* A ' | wc -l) = {count} ]"


def driver(host, action, epoch):
    return host.does(f"{BIN}/python {HERE}/take.py {DISK} {action} alpha {epoch}", within=120)


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """A host that has one of two sessions to a disk with a partition."""
    need(*shared_disk.TOOLS, "multipathd", "kpartx", "udevadm")
    with machines(tmp_path_factory.mktemp("lab"), "alpha", "target", kind=WholeMachine) as (
        host,
        target,
    ):
        target.boot()
        shared_disk.share(target)
        entry = r"\0\0\0\0\203\0\0\0\0\10\0\0\0\100\0\0"
        table = (
            f"{{ head -c 446 /dev/zero; printf '{entry}'; head -c 48 /dev/zero; printf 'U\\252'; }}"
        )
        target.run(f"{table} | dd of=/var/lib/machine/lun conv=notrunc")
        host.boot()
        host.run(f"""set -e
            echo '{CONFIG}' >/etc/multipath.conf
            modprobe -a sd_mod iscsi_tcp dm-multipath dm-round-robin
            echo InitiatorName=iqn.2026-12.org.example:alpha >/etc/iscsi/initiatorname.iscsi
            {{ /lib/systemd/systemd-udevd --daemon; iscsid; multipathd; }} >/dev/console 2>&1""")
        until(host, "grep -q ISCSIADM /proc/net/unix && multipathd show daemon | grep -q idle")
        log_in(host, target, SAN)
        until(host, f"[ -e {PART} ]")
        yield host, target


def test_the_monitor_names_settings_that_would_defeat_a_move(world):
    host, _ = world
    code = (
        "from holdfast.monitor.shell.probes.san import inspect\n"
        f"for one in inspect(dict(lun={DISK!r}, elsewhere='/dev/absent')):\n"
        "    print(one.state.value, one.reason)"
    )

    def finding(config, patience=1):
        host.run(f"echo '{config}' >/etc/multipath.conf; multipathd reconfigure")
        until(host, "multipathd show daemon | grep -q idle")
        shared_disk.patience(host, patience)
        (line,) = host.run(f"{BIN}/python -c {shlex.quote(code)}", within=120).splitlines()
        return line

    def retrying(value):
        return CONFIG.replace("prio const", f"prio const\nno_path_retry {value}")

    for config, patience, remedy in (
        (retrying("queue"), 1, "no_path_retry"),
        (retrying(300), 1, "no_path_retry"),
        (CONFIG.replace("reservation_key file", ""), 1, "reservation_key"),
        (CONFIG, 120, "replacement_timeout"),
    ):
        line = finding(config, patience)
        assert (line.split()[0], remedy in line) == ("degraded", True), line
    for config in retrying(5), CONFIG:
        assert finding(config).startswith("ok ")


def test_a_disk_with_partitions_is_taken_and_no_write_fails_when_a_path_returns(world):
    host, target = world
    host.run(f"dmsetup create guest-root --table '0 8 linear {PART} 0'")
    assert "in use here (held by guest-root)" in driver(host, "look", 0)[1]
    host.run("dmsetup remove --retry guest-root")
    code, said = driver(host, "activate", 1)
    assert code == 0, said

    # A session logs in late, and multipathd adds its path.
    log_in(host, target, OTHER_SAN)
    until(host, active(2))
    host.run(WRITE)
    host.run(WRITE_OVER_SDB)

    # A path is down at an activation, which removes its key.
    host.unplug(OTHER_SAN)
    code, said = driver(host, "activate", 2)
    assert code == 0, said
    host.run("multipathd unsetprkey map mpatha")  # as without `reservation_key file`
    host.plug_in(OTHER_SAN)
    until(host, "dd if=/dev/sdb of=/dev/null count=1 iflag=direct")
    assert host.does(WRITE_OVER_SDB)[0]
    host.run(f"for n in 1 2 3; do {WRITE}; sleep 1; done; {active(1)}")  # three of its checks
    code, said = driver(host, "probe", 2)
    assert code == 0, said
    until(host, active(2))
    host.run(WRITE)
