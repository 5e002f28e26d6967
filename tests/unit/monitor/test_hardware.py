"""The probes of disks, memory and sensors, on files laid out as the kernel's.

tests/lab/test_hardware.py has a real RAID array and the real smartctl.
"""

import json
import os
from pathlib import Path

import pytest

from holdfast import clock
from holdfast.events.fields import Health
from holdfast.findings.growth import DAY
from holdfast.monitor.shell.probes.base import Unsupported
from holdfast.monitor.shell.probes.hardware import disks, kernel_files

OK, WARN, FAILING = Health.OK, Health.DEGRADED, Health.FAILED
PASSED = {"smart_status": {"passed": True}}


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
