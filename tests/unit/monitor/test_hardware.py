"""The probes of disks, memory and sensors, on files laid out as the kernel's.

tests/system/storage/test_hardware.py has a real RAID array and the real smartctl.
"""

import asyncio
import json
import os
import resource
import shutil
import subprocess
from pathlib import Path

import pytest

from holdfast import clock
from holdfast.events.fields import Health
from holdfast.findings.growth import DAY
from holdfast.monitor.shell.probes.base import Unsupported, host_subject
from holdfast.monitor.shell.probes.hardware import disks, kernel_files
from holdfast.monitor.shell.probes.inspecting import InspectingProbe

OK, WARN, FAILING = Health.OK, Health.DEGRADED, Health.FAILED
PASSED = {"smart_status": {"passed": True}}
SMARTCTL = shutil.which("smartctl", path="/usr/sbin")
ABORTING = """
#include <scsi/sg.h>
int ioctl(int device, unsigned long request, sg_io_hdr_t *command) {
    if (request != SG_IO) return -1;
    for (int at = 0; at < 8; at++) command->sbp[at] = at == 0 ? 0x72 : at == 1 ? 0x0b : 0;
    command->sb_len_wr = 8, command->status = 2, command->driver_status = 8;
    command->info = SG_INFO_CHECK;
    return 0;
}
"""
"""In place of a dead disk: each command ends with the sense key ABORTED COMMAND."""


def write(folder: Path, **files: object) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (folder / name).write_text(f"{content}\n")


async def states(inspector) -> dict[str, Health]:
    return {one.object: one.state for one in await inspector.inspect()}


class Machine:
    """Its smartctl runs the shell script that stands in place of a disk's device."""

    def __init__(self, root: Path) -> None:
        self.root = root
        write(
            root / "bin", smartctl=f'#!/bin/sh\necho "$@" >>{root}/asked\nfor d; do :; done; . $d'
        )
        (root / "bin/smartctl").chmod(0o755)
        write(root / "sys/block")
        self.disks = disks.Disks(root / "sys", root / "dev")

    def add(self, name: str, bus: str = "ata1") -> Path:
        folder = self.root / "sys/devices" / bus / name
        write(folder / "device", vendor="ATA")
        (self.root / "sys/block" / name).symlink_to(folder)
        self.answers(name, PASSED)
        return folder

    def answers(self, name: str, document: object) -> None:
        self.does(name, f"echo '{json.dumps(document)}'")

    def does(self, name: str, script: str) -> None:
        write(self.root / "dev", **{name: script})

    def asked(self) -> list[str]:
        return (self.root / "asked").read_text().splitlines()


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    return Machine(tmp_path)


async def test_what_a_machine_lacks_is_unsupported(machine: Machine, tmp_path: Path):
    write(tmp_path, meminfo="HardwareCorrupted:     0 kB", mdstat="Personalities : [raid1]")
    machine.add("vda")
    machine.add("sda", "usb2")
    machine.add("sdb", "session1")
    machine.add("sdc")
    machine.answers("sdc", {"smartctl": {"exit_status": 4}})
    for inspector in (
        machine.disks,
        kernel_files.Memory(tmp_path, tmp_path),
        kernel_files.Arrays(tmp_path),
        kernel_files.Sensors(tmp_path),
    ):
        with pytest.raises(Unsupported):
            await inspector.inspect()
    assert [line[-3:] for line in machine.asked()] == ["sdc"]


async def test_a_growing_counter_warns_and_stands_while_the_disk_sleeps(machine: Machine):
    folder = machine.add("sda")
    for defects, state in ((7, OK), (7, OK), (8, WARN), (8, WARN)):
        machine.answers("sda", {**PASSED, "scsi_grown_defect_list": defects})
        assert await states(machine.disks) == {"sda": state}
    machine.does("sda", f"exit {disks.ASLEEP}")
    assert await states(machine.disks) == {"sda": WARN}
    assert "--nocheck=standby,3 --device=sat" in machine.asked()[-1]
    write(folder / "device/power", runtime_status="suspended")
    assert await states(machine.disks) == {"sda": WARN}
    assert len(machine.asked()) == 5


async def test_a_smartctl_that_hangs_warns_and_cures_no_failing_disk(machine: Machine, monkeypatch):
    machine.add("sda")
    machine.add("sdb")
    machine.answers("sdb", {"smart_status": {"passed": False}})
    assert await states(machine.disks) == {"sda": OK, "sdb": FAILING}
    monkeypatch.setattr(disks, "DISK_DEADLINE", 0.1)
    for name in ("sda", "sdb"):
        machine.does(name, "sleep 600")
    await machine.disks.inspect()  # each has its turn
    assert await states(machine.disks) == {"sda": WARN, "sdb": FAILING}


async def test_a_disk_that_fails_the_question_about_its_power_mode_is_asked_anyway(machine):
    said = json.dumps({"smartctl": {"messages": [{"string": "Device is in SLEEP mode, exit(3)"}]}})
    mute = f"case $* in *nocheck*) echo '{said}'; exit 3;; esac; "
    for name, answer in (("sda", PASSED), ("sdb", {}), ("sdc", {"model_name": "without SMART"})):
        machine.add(name)
        machine.does(name, f"{mute}echo '{json.dumps(answer)}'")
    write(machine.add("sdd") / "device", state="offline")
    machine.does("sdd", "exit 2")
    assert await states(machine.disks) == {"sda": OK, "sdb": WARN, "sdd": WARN}


@pytest.mark.skipif(not (SMARTCTL and shutil.which("cc")), reason="needs smartmontools and gcc")
async def test_the_real_smartctl_on_a_disk_that_answers_no_command(machine: Machine):
    library, source = machine.root / "aborting.so", ABORTING.encode()
    await asyncio.to_thread(
        subprocess.run,
        ["cc", "-shared", "-fPIC", "-xc", "-", "-o", library],
        input=source,
        check=True,
    )
    machine.add("sda")
    assert await states(machine.disks) == {"sda": OK}
    machine.does("sda", f'LD_PRELOAD={library} exec {SMARTCTL} "$@"')
    assert await states(machine.disks) == {"sda": WARN}


async def test_a_counter_or_alarm_that_cannot_be_read_is_not_ok_and_moves_nothing(tmp_path):
    controller = tmp_path / "devices/system/edac/mc/mc0"
    memory = kernel_files.Memory(tmp_path, tmp_path)
    for count, state in ((1, WARN), ("", Health.UNKNOWN), (1, WARN)):
        write(controller, ue_count=count, ce_count=0)
        assert await states(memory) == {"mc0": state}
    write(tmp_path / "class/hwmon/hwmon0", temp1_alarm="")
    with pytest.raises(Unsupported):
        await kernel_files.Sensors(tmp_path).inspect()


async def test_a_finding_stands_while_the_monitor_has_no_descriptors(tmp_path):
    write(tmp_path, mdstat="md0 : active raid1 sda[0]\n  64512 blocks [2/1] [U_]")
    subject, limits, seen = (
        host_subject("a", "raid"),
        resource.getrlimit(resource.RLIMIT_NOFILE),
        [],
    )

    def report(one):
        seen.append((one.subject.probe, one.state))
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        probe.wake.set()

    inspect = kernel_files.Arrays(tmp_path).inspect
    probe = InspectingProbe(subject=subject, inspect=inspect, interval=600, deadline=60)
    try:
        with pytest.raises(OSError, match="Too many open files"):
            await probe.run(report)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert [state for name, state in seen if name == "raid-md0"] == [WARN]


async def test_many_disks_are_all_asked_at_first_and_then_in_turns(machine: Machine):
    names = [f"sd{letter}" for letter in "abc"]
    for name in names:
        machine.add(name)
    for _ in range(4):
        assert await states(machine.disks) == dict.fromkeys(names, OK)
    assert sorted(line[-3:] for line in machine.asked()) == sorted(names * 2)


async def test_an_uncorrected_error_is_failing_for_a_day_and_names_its_cure(tmp_path, monkeypatch):
    controller = tmp_path / "devices/system/edac/mc/mc0"
    write(controller, ue_count=1, ce_count=900, seconds_since_reset=9_000_000)
    memory = kernel_files.Memory(tmp_path, tmp_path)
    assert await states(memory) == {"mc0": WARN}, "an error of unknown age moves nothing"
    write(controller, ue_count=2)
    write(controller / "dimm3", dimm_ue_count=2, dimm_label="DIMM_B1")
    (found,) = await memory.inspect()
    assert found.state is FAILING
    assert "DIMM_B1" in found.reason
    assert "reset_counters" in found.reason
    later = clock.monotonic() + 2 * DAY
    monkeypatch.setattr(clock, "monotonic", lambda: later)
    assert await states(memory) == {"mc0": WARN}
    for corrected, state in ((0, OK), (49, OK), (50, WARN)):
        write(controller, ue_count=0, ce_count=corrected)
        assert await states(memory) == {"mc0": state}
    write(tmp_path, meminfo="HardwareCorrupted:     4 kB")
    write(controller, ue_count=1, seconds_since_reset=60)
    assert await states(kernel_files.Memory(tmp_path, tmp_path)) == {"mc0": FAILING, "pages": WARN}


@pytest.mark.parametrize(
    ("files", "sensor"),
    [
        ({"temp1_alarm": 0}, ""),
        ({"temp1_alarm": 1, "temp1_max": 70_000, "temp1_input": 50_000}, "temp1"),
        ({"temp2_crit_alarm": 1, "temp2_crit": 100_000, "temp2_input": 100_000}, "temp2"),
        ({"temp2_crit_alarm": 1, "temp2_crit": 100_000, "temp2_input": 45_000}, ""),
        ({"in1_alarm": 1, "in1_max": 0, "intrusion0_alarm": 1}, ""),
        ({"fan1_alarm": 1, "fan1_min": 0}, ""),
        ({"fan1_alarm": 1, "fan1_min": 600, "fan1_input": 0}, "fan1"),
    ],
)
async def test_an_alarm_warns_unless_it_is_stale_or_has_no_limit(tmp_path, files, sensor):
    write(tmp_path / "class/hwmon/hwmon3", name="chip", **files)
    expected = {f"chip {sensor}": WARN} if sensor else {"chip": OK}
    assert await states(kernel_files.Sensors(tmp_path)) == expected
