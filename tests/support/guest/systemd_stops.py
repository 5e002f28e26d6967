"""Ordinary units of which systemd says "inactive" too early, or never says "failed"."""

# ruff: noqa: ASYNC240

import asyncio
import contextlib
import subprocess
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, Pause, PausedBy
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.systemd import watch
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.stopping import end
from tests.support.guest.systemd_units import RUNS, state, systemctl
from tests.support.supervised import supervised
from tests.support.waiting import until

WITHIN = 60.0
WORKER = "sleep 7171"
UMBRELLA = "[Service]\nType=oneshot\nExecStart=/bin/true\nRemainAfterExit=yes"
SLOW = (
    'ExecStart=/bin/sh -c \'trap "sleep 2; touch /run/%p.saved; exit" TERM; '
    f"{WORKER} & while :; do sleep 0.1; done'\nKillMode=mixed"
)
DEAF = f"ExecStart=/bin/sh -c 'trap \"\" TERM; exec {WORKER}'"


def workers():
    found = subprocess.run(["pgrep", "-xf", WORKER], capture_output=True, text=True)
    return [int(pid) for pid in found.stdout.split()]


@pytest.fixture
def resource(tmp_path):
    """Installs units, given by their names; the first one is the resource."""
    with contextlib.ExitStack() as stack:

        def make(units, **keys):
            for name, text in units.items():
                Path("/etc/systemd/system", name).write_text(f"{text}\n")
            systemctl("daemon-reload")
            config = SystemdResource(unit=next(iter(units)), **keys)
            return stack.enter_context(supervised(config, tmp_path))

        yield make
    subprocess.run(["pkill", "-KILL", "-xf", WORKER])


@contextlib.asynccontextmanager
async def watched(unit, **keys):
    seen = []
    watcher = watch.make(SystemdResource(unit=unit, **keys), RUNS)
    task = asyncio.create_task(watcher.run(lambda *report: seen.append(report)))
    try:
        await until(lambda: bool(seen), within=WITHIN)
        yield seen
    finally:
        await end(task)


def failures(seen):
    return [reason for health, reason in seen if health is Health.FAILED]


SET_UPS = {
    "kill-mode-process": {
        "jobs.service": f"[Service]\nExecStart=/bin/sh -c '{WORKER} & exec sleep 9999'\n"
        "KillMode=process"
    },
    "kill-mode-none": {"none.service": f"[Service]\nExecStart={WORKER}\nKillMode=none"},
    "confined": {"jail.service": f"[Service]\nExecStart={WORKER}\nTemporaryFileSystem=/run"},
    "escaped-name": {r"a\x2db.service": f"[Service]\nExecStart={WORKER}\nUser=nobody"},
    "no-sigkill": {"maria.service": f"[Service]\n{DEAF}\nSendSIGKILL=no\nTimeoutStopSec=1"},
    "umbrella": {
        "db.service": f"[Unit]\nWants=db@main.service\n{UMBRELLA}",
        "db@.service": f"[Unit]\nPartOf=db.service\nBefore=db.service\n[Service]\n{SLOW}",
    },
    "target": {
        "app.target": "[Unit]\nWants=app-a.service",
        "app-a.service": f"[Service]\nExecStart={WORKER}",
    },
    "timer": {
        "report.timer": "[Timer]\nOnActiveSec=1ms\nAccuracySec=1ms",
        "report.service": f"[Service]\nType=oneshot\nExecStart={WORKER}",
    },
    "path": {
        "inbox.path": "[Path]\nPathExists=/etc",
        "inbox.service": f"[Service]\nExecStart={WORKER}",
    },
    "login": {
        "init-script.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
        f"ExecStart=runuser -l root -c 'setsid {WORKER} >/dev/null 2>&1 &'"
    },
}


@pytest.mark.parametrize("by", ["stop", "lease"])
@pytest.mark.parametrize("name", SET_UPS)
async def test_nothing_is_left(resource, name, by):
    unit = resource(SET_UPS[name])
    await unit.start()
    await until(workers, within=WITHIN)
    if name == "login":
        assert "/session-" in Path(f"/proc/{workers()[0]}/cgroup").read_text()
    unit.restart_recovery()
    if by == "lease":
        unit.end_lease()
        await until(lambda: not workers(), within=WITHIN)
    stopped = await unit.stop()
    assert not workers()
    assert (stopped.found, stopped.killed) == (True, by == "lease" or name == "no-sigkill")


@pytest.mark.parametrize("accept", ["no", "yes"])
async def test_what_a_socket_started_is_stopped(resource, accept):
    service = "echo@.service" if accept == "yes" else "plain.service"
    name = service.removesuffix(".service").rstrip("@")
    socket = f"[Socket]\nListenStream=/run/{name}.sock\nAccept={accept}"
    unit = resource({f"{name}.socket": socket, service: f"[Service]\nExecStart={WORKER}"})
    await unit.start()
    _, connection = await asyncio.open_unix_connection(f"/run/{name}.sock")
    await until(workers, within=WITHIN)
    assert not (await unit.stop()).killed
    assert not workers()
    connection.close()


async def test_an_instance_is_watched_waited_for_and_kept_from_starting(resource):
    unit = resource(SET_UPS["umbrella"])
    await unit.start()
    async with watched("db.service") as seen:
        assert await asyncio.to_thread(systemctl, "restart", "db.service") == 0
        await until(lambda: seen[-1][0] is Health.OK, within=WITHIN)
        assert not failures(seen)
        systemctl("kill", "--signal=KILL", "db@main.service")
        await until(lambda: failures(seen), within=WITHIN)
        assert "db@main.service is failed" in failures(seen)[-1]
    await unit.start()
    await until(workers, within=WITHIN)
    Path("/run/db.saved").unlink()
    await unit.stop()
    assert Path("/run/db.saved").exists()
    assert systemctl("start", "db@main.service") == 0
    assert not workers()


async def test_an_instance_that_was_skipped_on_the_standby_is_waited_for(resource):
    unit = resource(
        {
            "late.service": f"[Unit]\nWants=late@a.service\n{UMBRELLA}",
            "late@.service": f"[Unit]\nPartOf=late.service\nAfter=late.service first.service\n"
            f"Wants=first.service\n[Service]\nExecStart={WORKER}",
            "first.service": "[Service]\nType=oneshot\nExecStart=sleep 1",
        }
    )
    await unit.stop()
    assert systemctl("start", "late@a.service") == 0
    await unit.start()
    assert state("late@a.service") == "active"
    await unit.stop()


async def test_a_restart_by_others_is_a_pause_with_the_time_of_a_stop_and_a_start(resource):
    slow = f"ExecStartPre=sh -c 'while test -e /run/held; do sleep 0.1; done'\nExecStart={WORKER}"
    unit = resource({"pkg.service": f"[Service]\n{slow}\nTimeoutStopSec=1"})
    await unit.start()
    Path("/run/held").touch()
    async with watched("pkg.service", start_timeout=7.0) as seen:
        systemctl("restart", "--no-block", "pkg.service")
        await until(lambda: isinstance(seen[-1][1], Pause), within=WITHIN)
        assert (seen[-1][1].by, seen[-1][1].lasts) == (PausedBy.ORDER, 8.0)
        Path("/run/held").unlink()
        await until(lambda: seen[-1][0] is Health.OK, within=WITHIN)
        assert not failures(seen)
    await unit.stop()


async def test_an_instance_that_fails_to_start_fails_the_start(resource):
    unit = resource(
        {
            "mail.service": f"[Unit]\nWants=mail@a.service\n{UMBRELLA}",
            "mail@.service": "[Unit]\nPartOf=mail.service\n[Service]\nType=exec\nExecStart=/no",
        }
    )
    with pytest.raises(ActionFailed, match=r"mail@a\.service is failed"):
        await unit.start()
    await unit.stop()


async def test_a_unit_that_is_still_activating_dies_with_the_lease(resource):
    unit = resource({"slow.service": f"[Service]\nType=notify\nExecStart={WORKER}"})
    starting = asyncio.create_task(unit.start())
    await until(workers, within=WITHIN)
    await end(starting)
    unit.restart_recovery()
    unit.end_lease()
    await until(lambda: not workers(), within=WITHIN)
    assert (await unit.stop()).killed


async def test_systemd_does_not_restart_a_unit_whose_mark_is_gone(resource):
    unit = resource({"again.service": f"[Service]\nExecStart={WORKER}\nRestart=always"})
    await unit.start()
    unit.inner.sever()
    systemctl("kill", "--signal=KILL", "again.service")
    await until(lambda: state("again.service") in ("inactive", "failed"), within=WITHIN)
    assert not workers()


@pytest.mark.parametrize(
    ("asks", "given", "saved"),
    [("infinity", None, True), ("300ms", None, False), ("300ms", 60.0, True), ("60", 0.5, False)],
)
async def test_a_unit_has_its_own_stop_time_unless_the_file_gives_one(resource, asks, given, saved):
    Path("/run/store.saved").unlink(missing_ok=True)
    keys = {"stop_timeout": given} if given else {}
    unit = resource({"store.service": f"[Service]\n{SLOW}\nTimeoutStopSec={asks}"}, **keys)
    await unit.start()
    await until(workers, within=WITHIN)
    assert (await unit.stop()).killed is not saved
    assert Path("/run/store.saved").exists() is saved


@pytest.mark.parametrize("pause", ["0", "1"])
async def test_a_crash_loop_is_a_failure(resource, pause):
    service = f"ExecStart=/bin/sh -c 'sleep 0.5; exit 1'\nRestart=always\nRestartSec={pause}"
    unit = resource({"loop.service": f"[Unit]\nStartLimitIntervalSec=0\n[Service]\n{service}"})
    with contextlib.suppress(ActionFailed):
        await unit.start()
    async with watched("loop.service") as seen:
        await until(lambda: failures(seen), within=WITHIN)
    assert "crash loop" in failures(seen)[0]
    await unit.stop()


async def test_a_worker_that_exits_cleanly_and_is_restarted_has_not_failed(resource):
    runs = Path("/run/worker.runs")
    service = f"ExecStart=/bin/sh -c 'echo >>{runs}; sleep 0.5'\nRestart=always"
    unit = resource({"worker.service": f"[Unit]\nStartLimitIntervalSec=0\n[Service]\n{service}"})
    with contextlib.suppress(ActionFailed):
        await unit.start()
    async with watched("worker.service") as seen:
        await until(lambda: runs.exists() and runs.stat().st_size > 6, within=WITHIN)
    assert not failures(seen)
    await unit.stop()


async def test_a_daemon_that_an_agent_starts_with_su_dies_with_the_lease(resource, tmp_path):
    parameters = {"binfile": "/usr/bin/env", "cmdline_options": WORKER}
    with supervised(OcfResource(agent="anything", parameters=parameters), tmp_path) as daemon:
        await daemon.start()
        await until(workers, within=WITHIN)
        assert "/session-" in Path(f"/proc/{workers()[0]}/cgroup").read_text()
        daemon.restart_recovery()
        daemon.end_lease()
        await until(lambda: not workers(), within=WITHIN)
        assert (await daemon.stop()).killed
