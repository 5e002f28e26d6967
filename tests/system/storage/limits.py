"""Runs inside a guest: holds a process back in real control groups, and prints what is found."""

import asyncio
import contextlib
import subprocess
from pathlib import Path

from holdfast.events.fields import Health
from holdfast.local.cgroup import Cgroup
from holdfast.structs import replace
from tests.support.strained import HANGING, observed, until_failed
from tests.support.waiting import until

TOP = Path("/sys/fs/cgroup")
SPIN = "while :; do :; done"
GROW = "exec tail /dev/zero"
FILL = "mount -o remount,size=400M /run; head -c 300M /dev/zero >/run/ballast"
"""User-mode Linux cannot map enough pages for one process to use up the guest's memory alone."""
CHECK = replace(HANGING, deadline=6.0)


@contextlib.contextmanager
def running(name: str, script: str, limits: dict[str, str]):
    """A shell in a slice of its own, which begins its script when it gets a line."""
    group = Cgroup(TOP / f"{name}.slice" / f"{name}.service")
    group.path.mkdir(parents=True)
    (group.path.parent / "cgroup.subtree_control").write_text("+cpu +memory")
    with subprocess.Popen(["sh", "-c", f"read _; {script}"], stdin=subprocess.PIPE) as process:
        try:
            group.enter(process.pid)
            for file, value in limits.items():
                (group.path / file).write_text(value)
            yield process, group.path
        finally:
            group.kill()


async def case(name: str, script: str, limits: dict[str, str], checks=()) -> None:
    with running(name, script, limits) as (process, group):
        async with observed(process.pid, checks, [group]) as seen:
            await until(lambda: any(one.subject.probe == "process" for one in seen))
            process.stdin.close()
            found = await until_failed(seen)
    said = [f"{one.subject.probe} {one.object}" for one in found if one.state is Health.DEGRADED]
    print(f"case {name}: {said} {[one.reason for one in found]}", flush=True)  # noqa: T201


async def main() -> None:
    (TOP / "cgroup.subtree_control").write_text("+cpu +memory")
    await case("cpu", SPIN, {"cpu.max": "10000 100000"}, [CHECK])
    await case("parent", SPIN, {"../cpu.max": "10000 100000"}, [CHECK])
    await case("high", GROW, {"memory.high": "8M"}, [CHECK])
    await case("max", GROW, {"memory.max": "16M"})
    await case("host", f"{FILL}; echo 1000 >/proc/self/oom_score_adj; {GROW}", {})
    with running("batch", SPIN, {"../cpu.weight": "1000"}) as (neighbour, _):
        neighbour.stdin.close()
        await case("victim", SPIN, {}, [CHECK])


if __name__ == "__main__":
    asyncio.run(main())
