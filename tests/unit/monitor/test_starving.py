"""The probes of a resource's strain and kills, on real processes."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.monitored import workload
from tests.support.strained import HANGING, observed, until_failed
from tests.support.waiting import until

CPU = {max(os.sched_getaffinity(0))}
needs_schedstat = pytest.mark.skipif(
    not Path("/proc/self/schedstat").exists(), reason="the kernel has no scheduler statistics"
)


@contextlib.contextmanager
def spinning(nice: int):
    loop = "import os\nparent = os.getppid()\nprint(flush=True)\nwhile os.getppid() == parent: pass"
    with subprocess.Popen([sys.executable, "-ISc", loop], stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            os.sched_setaffinity(process.pid, CPU)
            os.setpriority(os.PRIO_PROCESS, process.pid, max(nice, os.nice(0)))
            yield process
        finally:
            process.kill()


@pytest.mark.slow
@needs_schedstat
@pytest.mark.parametrize("after", [False, True])
async def test_the_neighbour_is_reported_before_the_first_time_out(after: bool) -> None:
    with spinning(19) as victim, spinning(0):
        async with observed(victim.pid, [HANGING], after=after) as seen:
            finding, failure = await until_failed(seen)
    assert (finding.subject.probe, finding.subject.entity) == (
        "neighbour-cpu",
        "resource/web/server",
    )
    assert (failure.subject.probe, failure.slow) == ("command-1", True)


async def test_a_stopped_process_beside_a_busy_one_has_no_excuse() -> None:
    with spinning(0) as victim, spinning(0):
        victim.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitpid, victim.pid, os.WUNTRACED)
        async with observed(victim.pid, [HANGING]) as seen:
            assert [one.subject.probe for one in await until_failed(seen)] == ["command-1"]


@pytest.mark.parametrize(
    ("oom", "vanishes", "probe"),
    [(1, False, "killed-by-limit"), (1, True, "killed-by-limit"), (0, False, "killed-by-host")],
)
async def test_a_kill_is_reported_before_the_death(tmp_path: Path, oom, vanishes, probe) -> None:
    """Files stand in for the memory controller, which tests/system/storage/test_limits.py uses."""
    own = tmp_path / "slice" / "web.service"
    own.mkdir(parents=True)
    for group in (own, own.parent):
        (group / "cgroup.procs").touch()
        (group / "memory.events").write_text("oom 2\noom_kill 2\n")
    with workload() as victim:
        async with observed(victim.pid, cgroups=[own]) as seen:
            await until(lambda: any(one.subject.probe == "process" for one in seen))
            for group in (own, own.parent):
                (group / "memory.events").write_text(f"oom {2 + oom}\noom_kill 3\n")
            if vanishes:
                (own / "memory.events").unlink()
            victim.kill()
            assert [one.subject.probe for one in await until_failed(seen)] == [probe, "process"]


async def test_a_kill_at_a_limit_that_was_set_since_the_last_look_is_reported(tmp_path: Path):
    """A control group has no counters until its memory controller is turned on."""
    own = tmp_path / "web.service"
    own.mkdir()
    (own / "cgroup.procs").touch()
    with workload() as victim:
        async with observed(victim.pid, cgroups=[own]) as seen:
            await until(lambda: any(one.subject.probe == "process" for one in seen))
            (own / "memory.events").write_text("oom 1\noom_kill 1\n")
            victim.kill()
            found = await until_failed(seen)
    assert [one.subject.probe for one in found] == ["killed-by-limit", "process"]
