"""Whether a node could run a group that is stopped there, or stop what it runs: only looking."""

import dataclasses
from pathlib import Path
from typing import Any

import pytest

from holdfast.checks.command import Setting
from holdfast.checks.probe import Answer, Own, read
from holdfast.config.model import (
    CommandCheck,
    CommandResource,
    ProcessResource,
    Resource,
    VolumeResource,
)
from holdfast.events.fields import Health, Layer
from holdfast.kinds.filesystem import kind
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.volume.attaching import device, file
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes import resource_checks
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, blank
from holdfast.recovery.shell.readiness import ability, inspection
from holdfast.structs import replace


def script(folder: Path, text: str, name: str = "ctl") -> str:
    path = folder / name
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def commanded(probe: str, stop: str = "true") -> CommandResource:
    return CommandResource(start=["true"], stop=[stop], probe=[probe])


def plan(**resources: Resource) -> GroupPlan:
    return GroupPlan(group="web", node="alpha", boot="b", resources=resources)


def stopped(of: GroupPlan) -> GroupState:
    return replace(blank("web", of.names), phase="stopped")


async def unable(**resources: Resource) -> str:
    made = plan(**resources)
    return await ability.unable(made, stopped(made), 30)


async def test_what_is_there_can_run(tmp_path: Path) -> None:
    probe = script(tmp_path, "exit 7")
    assert await unable(one=commanded(probe), two=ProcessResource(command=["sleep", "1"])) == ""


async def test_an_installed_program_is_found_without_a_child_process(monkeypatch) -> None:
    monkeypatch.setattr(ability, "run", None)
    assert await unable(one=ProcessResource(command=["/bin/sleep", "1"])) == ""


async def test_a_missing_check_keeps_no_group_down() -> None:
    config = ProcessResource(command=["true"], checks=[CommandCheck(command=["no-such-check"])])
    assert await unable(one=config) == ""
    (obstacle,) = await inspection.obstacles(plan(one=config), idle=False)
    assert "a check needs no-such-check" in obstacle


async def test_a_missing_program_is_named(tmp_path: Path) -> None:
    said = await unable(one=ProcessResource(command=["no-such-program"]))
    assert said == "one needs no-such-program, which is not there or cannot be executed"
    unexecutable = tmp_path / "file"
    unexecutable.touch(mode=0o644)
    assert str(unexecutable) in await unable(one=commanded(str(unexecutable)))


async def test_a_probe_that_finds_no_program_says_so(tmp_path: Path) -> None:
    said = await unable(one=commanded(script(tmp_path, "no-such-program")))
    assert "exit 127" in said
    assert "install here what it needs" in said


async def test_what_a_volume_may_bring_is_not_judged(tmp_path: Path) -> None:
    on_it = str(tmp_path / "not-mounted" / "server")
    assert on_it in await unable(server=ProcessResource(command=[on_it]))
    disk = VolumeResource(volume="data")
    assert await unable(disk=disk, server=ProcessResource(command=[on_it])) == ""
    assert await unable(disk=disk, server=commanded(on_it)) == ""


async def test_a_disk_of_this_node_needs_no_nbd(monkeypatch: pytest.MonkeyPatch) -> None:
    for way in (device, file):
        monkeypatch.setattr(way, "possible", lambda: False)
    monkeypatch.setattr(kind.os, "geteuid", lambda: 0)
    made = plan(files=FilesystemResource(volume="data", mountpoint="/srv/data"))
    assert "it cannot attach a volume as a device" in await ability.unable(made, stopped(made), 30)
    made = dataclasses.replace(made, disks={"data": "/dev/disk/by-id/wwn-1"})
    assert await ability.unable(made, stopped(made), 30) == ""


async def test_a_slow_probe_says_nothing(tmp_path: Path) -> None:
    made = plan(one=commanded(script(tmp_path, "sleep 5; exit 127")))
    assert await ability.unable(made, stopped(made), 0.3) is None


@pytest.mark.parametrize(
    ("code", "objects"), [(0, False), (7, False), (1, False), (2, True), (127, True)]
)
async def test_who_could_not_stop_it_says_so(tmp_path: Path, code: int, objects: bool) -> None:
    made = plan(one=commanded(script(tmp_path, f"exit {code}")))
    state = replace(blank("web", made.names), phase="active")
    assert bool(await ability.unable(made, state, 30)) is objects


@pytest.mark.parametrize(
    ("code", "said", "answer"),
    [
        (0, "", Answer.RUNNING),
        (7, "", Answer.STOPPED),
        (3, "inactive", Answer.STOPPED),
        (3, "deactivating", Answer.UNCLEAR),
        (127, "", Answer.ABSENT),
        (126, "", Answer.ABSENT),
        (5, "", Answer.ABSENT),
        (1, "", Answer.UNCLEAR),
        (None, "", Answer.UNCLEAR),
    ],
)
def test_what_an_exit_code_of_a_probe_says(code: int | None, said: str, answer: Answer) -> None:
    assert read(code, said) is answer


@pytest.mark.parametrize(
    ("code", "state"),
    [
        (0, Health.OK),
        (7, Health.FAILED),
        (3, Health.FAILED),
        (1, Health.FAILED),
        (2, Health.UNKNOWN),
        (127, Health.UNKNOWN),
    ],
)
async def test_the_monitor_judges_death_alone(tmp_path: Path, code: int, state: Health) -> None:
    subject = Subject(
        entity="resource/web/one",
        node="alpha",
        layer=Layer.APPLICATION,
        probe="probe",
        instance="epoch:3.1",
    )
    seen: list[Observation] = []

    class Enough(Exception):
        pass

    def report(observation: Any) -> None:
        seen.append(observation)
        raise Enough

    check = CommandCheck(command=[script(tmp_path, f"exit {code}")])
    with pytest.raises(Enough):
        await resource_checks.OwnProbe(subject, Own(check, Setting({"PATH": "/bin"}))).run(report)
    assert seen[0].state is state
