"""The hardware's probes on a real RAID array, and its rules on what the real smartctl says."""

import json

import pytest

from holdfast.events.fields import Health
from holdfast.findings import smart
from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.system.guests.linux_guest import NVME, hypervisor
from tests.system.storage.cluster import BIN

pytestmark = [pytest.mark.lab, pytest.mark.timeout(420)]
INSPECT = """
import asyncio, pathlib
from holdfast.monitor.shell.probes.hardware.kernel_files import Arrays
for one in asyncio.run(Arrays(pathlib.Path("/proc")).inspect()):
    print(one.state, one.reason)
"""
DISKS = """
import asyncio, os, pathlib, subprocess
from holdfast.monitor.shell.probes.hardware import disks
async def main():
    probe = disks.Disks(pathlib.Path("/sys"), pathlib.Path("/dev"))
    async def show():
        print(*(f"{one.state} {one.reason}" for one in await probe.inspect()))
    await show()
    path, os.environ["PATH"], disks.DISK_DEADLINE = os.environ["PATH"], "/run/hangs", 3.0
    await show()
    await show()
    os.environ["PATH"], disks.DISK_DEADLINE = path, 60.0
    subprocess.run("fsfreeze --unfreeze /run/frozen; sleep 1", shell=True)
    await show()
asyncio.run(main())
"""


def test_a_scsi_disk_is_read_and_a_smartctl_that_cannot_be_killed_is_not_started_again(tmp_path):
    need("smartctl", "fsfreeze")
    with machines(tmp_path, "alpha", kind=WholeMachine) as (host,):
        host.boot()
        host.run("modprobe sd_mod; modprobe scsi_debug; until [ -e /dev/sda ]; do sleep 0.1; done")
        host.run("mkdir /run/frozen /run/hangs; mkfs.ext4 -q /dev/sda; mount /dev/sda /run/frozen")
        host.run("cd /run/hangs; printf '#!/bin/sh\\n: >/run/frozen/x' >smartctl; chmod +x *")
        host.run("fsfreeze --freeze /run/frozen")
        sound, hung, stuck, again = host.run(f"{BIN}/python -c '{DISKS}'", within=180).splitlines()
    assert sound.startswith("ok sda")
    assert hung == "degraded sda: smartctl: did not end within 3 s; killed"
    assert stuck.startswith("degraded sda: smartctl: the previous run")
    assert again == sound


def test_a_check_of_an_array_is_no_fault_and_a_failed_member_warns_until_it_is_back(tmp_path):
    need("mdadm")
    with machines(tmp_path, "alpha", kind=WholeMachine) as (host,):
        host.boot()

        def inspected() -> str:
            return host.run(f"{BIN}/python -c '{INSPECT}'", within=120).strip()

        host.run("modprobe loop && modprobe raid1 && truncate --size 16M /run/one /run/two")
        one, two = (host.run(f"losetup -f --show /run/{name}").strip() for name in ("one", "two"))
        host.run(f"mdadm --create /dev/md0 --run --assume-clean -l 1 -n 2 {one} {two}")
        md = "/sys/block/md0/md"
        host.run(f"echo 1 | tee {md}/sync_speed_m?? && echo 1024 >{md}/sync_max")
        host.run(f"echo check >{md}/sync_action; until grep check /proc/mdstat; do sleep 0.1; done")
        assert inspected().startswith("ok md0 (raid1): 2 of 2 members work; check at")
        host.run(f"echo system | tee {md}/sync_speed_m?? && echo max >{md}/sync_max")
        host.run(f"mdadm --wait /dev/md0; mdadm /dev/md0 --fail {two}")
        assert inspected() == f"degraded md0 (raid1): 1 of 2 members work; failed: {two[5:]}"
        host.run(f"until mdadm /dev/md0 --remove {two}; do sleep 0.1; done")
        host.run(f"mdadm /dev/md0 --add {two}; until grep UU /proc/mdstat; do sleep 0.1; done")
        assert inspected() == "ok md0 (raid1): 2 of 2 members work"


def test_an_nvme_disk_that_is_hot_warns_and_one_that_is_unreliable_is_failing(tmp_path):
    with hypervisor(tmp_path) as host:
        guest = host.define("disks", nvme=True)
        guest.start()
        guest.run("until [ -e /dev/nvme0n1 ]; do sleep 0.1; done")

        def verdict(disk: str) -> Health:
            words = f"smartctl --json=c --info --health --attributes /dev/{disk}"
            return smart.finding(json.loads(guest.run(words, check=False))).state

        for bits, state in ((2, Health.DEGRADED), (4, Health.FAILED), (0, Health.OK)):
            guest.qmp("qom-set", path=NVME, property="smart_critical_warning", value=bits)
            assert verdict("nvme0") is state
        assert verdict("vda") is Health.UNKNOWN
