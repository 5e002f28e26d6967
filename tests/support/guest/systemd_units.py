"""A unit under a real systemd: started, watched, kept from running elsewhere, and stopped."""

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Unable
from holdfast.kinds.systemd.kind import SystemdKind
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.systemd.watch import make
from holdfast.local.stopping import end
from tests.support.waiting import until

UNIT = "web-test.service"
RUNS = ResourceState(state="running", instance="epoch:1.1", starts=1)


def systemctl(*words: str) -> int:
    return subprocess.run(["systemctl", *words], capture_output=True, timeout=60).returncode


def state(unit: str = UNIT) -> str:
    words = ["systemctl", "show", "--property=ActiveState", "--value", unit]
    return subprocess.run(words, capture_output=True, text=True, timeout=60).stdout.strip()


def action(verb: str, timeout: float = 20.0) -> RunAction:
    return RunAction(1, verb, "web", "nginx", 1, RUNS, timeout, "incident", "cause")


def install(content: str, name: str = UNIT) -> None:
    Path("/etc/systemd/system", name).write_text(
        f"[Service]\n{content}\n[Install]\nWantedBy=multi-user.target\n"
    )
    systemctl("daemon-reload")


@pytest.fixture
def web() -> Iterator[SystemdKind]:
    install("ExecStart=/bin/sleep 1000")
    yield SystemdKind(SystemdResource(unit="web-test"))
    systemctl("stop", UNIT)


async def test_it_starts_and_stops_twice(web: SystemdKind) -> None:
    for _ in range(2):
        await web.start(action("start"))
        assert state() == "active"
    assert (await web.stop(action("stop"))).found
    assert not (await web.stop(action("stop"))).found
    assert state() == "inactive"


async def test_nobody_starts_it_where_it_must_not_run(web: SystemdKind) -> None:
    await web.start(action("start"))
    assert systemctl("restart", UNIT) == 0, "here it may"
    await web.stop(action("stop"))
    for verb in ("start", "restart"):
        assert systemctl(verb, UNIT) == 0, "a package's script would fail"
        assert state() == "inactive"


async def test_a_stored_guard_of_another_form_is_replaced(web: SystemdKind) -> None:
    guard = Path(f"/etc/systemd/system/{UNIT}.d/50-holdfast.conf")
    await web.stop(action("stop"))
    released = f"[Unit]\nAssertPathExists=/run/holdfast/units/{UNIT}\n"
    await asyncio.to_thread(guard.write_text, released)
    systemctl("daemon-reload")
    assert systemctl("start", UNIT) != 0
    upgraded = SystemdKind(SystemdResource(unit=UNIT))
    upgraded.hold(ResourceState(state="stopped"))
    await until(lambda: systemctl("start", UNIT) == 0, within=60)
    assert state() == "inactive"


async def test_a_stop_that_hangs_ends_in_a_kill(web: SystemdKind) -> None:
    deaf = 'ExecStart=/bin/sh -c "trap : TERM; touch /run/deaf; while :; do sleep 1; done"'
    ready = 'ExecStartPost=/bin/sh -c "until [ -e /run/deaf ]; do sleep 0.1; done"'
    install(f"{deaf}\n{ready}\nTimeoutStopSec=600")
    await web.start(action("start"))
    stopped = await web.stop(action("stop", timeout=2.0))
    assert (stopped.found, stopped.killed) == (True, True)
    assert state() in ("inactive", "failed")


async def test_what_is_not_here_cannot_run_and_does_not() -> None:
    missing = SystemdKind(SystemdResource(unit="nowhere.service"))
    with pytest.raises(Unable, match="not installed on this node"):
        await missing.start(action("start"))
    assert not (await missing.stop(action("stop"))).found


async def test_a_start_that_fails_says_where_to_look(web: SystemdKind) -> None:
    install("ExecStart=/bin/false\nType=forking")
    with pytest.raises(ActionFailed, match=r"failed \(failed\), result exit-code.*journalctl"):
        await web.start(action("start"))
    install("Type=oneshot\nExecStart=/bin/true")
    with pytest.raises(ActionFailed, match="RemainAfterExit"):
        await web.start(action("start"))


async def test_its_end_is_heard_and_a_restart_of_systemd_is_none(web: SystemdKind) -> None:
    await web.start(action("start"))
    seen = list[Health]()
    watcher = make(SystemdResource(unit=UNIT), RUNS)
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))

    await until(lambda: seen[-1:] == [Health.OK], within=30)
    await asyncio.to_thread(systemctl, "daemon-reexec")
    await asyncio.to_thread(systemctl, "daemon-reload")
    await until(lambda: seen[-1:] == [Health.OK], within=30)
    assert Health.FAILED not in seen
    await asyncio.to_thread(systemctl, "kill", "--signal=KILL", UNIT)
    await until(lambda: seen[-1:] == [Health.FAILED], within=30)
    await end(watching)


@pytest.mark.parametrize(
    ("before", "after", "stop_within", "meanwhile", "in_the_end"),
    [
        ("stop", "start", 60, Health.DEGRADED, Health.OK),
        ("stop", "cat", 60, Health.DEGRADED, Health.FAILED),
        ("kill --signal=KILL", "cat", 60, Health.FAILED, Health.FAILED),
    ],
    ids=["started again", "left stopped", "crashed"],
)
async def test_a_stop_by_a_package_is_no_failure_until_dpkg_ends(
    web, tmp_path, before, after, stop_within, meanwhile, in_the_end
):
    install(f"ExecStart=/bin/sleep 1000\nTimeoutStopSec={stop_within}")
    await web.start(action("start"))
    seen = []
    watcher = make(SystemdResource(unit=UNIT, start_timeout=1), RUNS)
    watching = asyncio.create_task(watcher.run(lambda *said: seen.append(said)))
    await until(lambda: seen and seen[-1][0] is Health.OK, within=30)

    deb = package(tmp_path, f"systemctl {before} {UNIT}; read go; systemctl {after} {UNIT}")
    dpkg = await asyncio.create_subprocess_exec("dpkg", "--install", deb, stdin=subprocess.PIPE)
    await until(lambda: seen[-1][0] is meanwhile and "deactivating" not in seen[-1][1], within=30)
    if meanwhile is Health.DEGRADED:
        await until(lambda: seen[-1][1] == f"the package manager has stopped {UNIT}", within=30)
        assert Health.FAILED not in dict(seen)
    await dpkg.communicate(b"go\n")
    assert dpkg.returncode == 0
    await until(lambda: seen[-1][0] is in_the_end, within=30)
    await end(watching)


def package(folder, preinst):
    control = folder / "deb/DEBIAN"
    control.mkdir(parents=True)
    (control / "control").write_text("Package: web-test\nVersion: 1\nArchitecture: all\n")
    (control / "preinst").write_text(f"#!/bin/sh\n{preinst}\n")
    (control / "preinst").chmod(0o755)
    subprocess.run(["dpkg-deb", "--build", folder / "deb"], check=True, capture_output=True)
    return folder / "deb.deb"
