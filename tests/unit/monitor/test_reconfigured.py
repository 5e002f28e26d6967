"""A changed cluster file and the checks of what runs: other times count at once, other targets do
not."""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from holdfast.config.model import Group, ProcessResource, TcpCheck
from holdfast.monitor.shell.started import FILE, StartedSections
from holdfast.wire import WatchedResource
from tests.support.decider_world import cluster

WEB = ProcessResource(command=["web"], checks=[TcpCheck(host="127.0.0.1", port=80)])
WATCHED = WatchedResource(group="g0", resource="web", instance="7:1", pid=7)
AGAIN = msgspec.structs.replace(WATCHED, instance="8:2", pid=8)


def file(resource: ProcessResource | None) -> Any:
    groups = {"g0": Group(nodes=["alpha"], resources={"web": resource})} if resource else {}
    return msgspec.structs.replace(cluster(), groups=groups)


def changed(resource: ProcessResource = WEB, **change: Any) -> ProcessResource:
    return msgspec.structs.replace(resource, **change)


@pytest.mark.parametrize(
    ("new", "counts"),
    [
        (WEB, True),
        (changed(checks=[TcpCheck(host="127.0.0.1", port=80, interval=9.0)]), True),
        (
            changed(checks=[TcpCheck(host="127.0.0.1", port=80, failures=9)], stop_timeout=3.0),
            True,
        ),
        (changed(checks=[TcpCheck(host="127.0.0.1", port=81)]), False),
        (changed(checks=[]), False),
        (
            changed(checks=[TcpCheck(host="127.0.0.1", port=80, interval=9.0)], command=["new"]),
            False,
        ),
        (None, False),
    ],
)
@pytest.mark.parametrize("restarted", [False, True])
def test_only_other_times_count_for_what_runs(
    tmp_path: Path, new: ProcessResource | None, counts: bool, restarted: bool
) -> None:
    started = StartedSections(tmp_path, "boot")
    assert started.section(file(WEB), WATCHED) == WEB
    if restarted:
        started = StartedSections(tmp_path, "boot")
    assert started.section(file(new), WATCHED) == (new if counts else WEB)
    assert started.section(file(new), AGAIN) == new, "its next start is by the new file"


def test_another_port_waits_also_when_times_change_after_it(tmp_path: Path) -> None:
    started = StartedSections(tmp_path, "boot")
    started.section(file(WEB), WATCHED)
    for interval in (2.0, 3.0):
        other = changed(checks=[TcpCheck(host="127.0.0.1", port=81, interval=interval)])
        assert started.section(file(other), WATCHED) == WEB


def test_what_was_not_known_yet_gets_its_checks(tmp_path: Path) -> None:
    started = StartedSections(tmp_path, "boot")
    assert started.section(file(None), WATCHED) is None
    assert started.section(file(WEB), WATCHED) == WEB


def test_what_runs_no_more_is_forgotten_and_so_is_another_boot(tmp_path: Path) -> None:
    other = changed(command=["new"])
    started = StartedSections(tmp_path, "boot")
    started.section(file(WEB), WATCHED)
    assert StartedSections(tmp_path, "next boot").section(file(other), WATCHED) == other
    started = StartedSections(tmp_path, "boot")
    started.only([AGAIN])
    assert started.section(file(other), WATCHED) == other


def test_a_damaged_file_keeps_no_monitor_from_starting(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text("{half")
    assert StartedSections(tmp_path, "boot").section(file(WEB), WATCHED) == WEB
    assert (tmp_path / FILE).stat().st_mode & 0o77 == 0


def test_resources_that_start_together_are_stored_with_one_write(tmp_path, monkeypatch):
    started, writes = StartedSections(tmp_path, "boot"), []
    store = started._store
    monkeypatch.setattr(started, "_store", lambda: writes.append(store()))
    started.note(file(WEB), [WATCHED, AGAIN])
    assert [started.section(file(WEB), one) for one in (WATCHED, AGAIN)] == [WEB, WEB]
    assert len(writes) == 1
    assert StartedSections(tmp_path, "boot").section(file(None), AGAIN) == WEB
