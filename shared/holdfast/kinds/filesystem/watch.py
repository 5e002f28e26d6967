"""Watches a mounted file system: at each change of the mount table, whenever the kernel logs
something about its device, and at an interval.

Each look is a process of its own, since it hangs for as long as the disk does.
"""

import asyncio
import contextlib
import os
import select
from collections.abc import Callable, Iterator
from pathlib import Path

from holdfast import clock
from holdfast.checks import command
from holdfast.checks.result import CheckResult
from holdfast.events.fields import Health
from holdfast.kinds.base import Report, ResourceState
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import kernel_messages, mounts, programs, progress
from holdfast.local.environment import clean_environment
from holdfast.local.stopping import end

POLL_INTERVAL, WITHIN = 10.0, 5.0
GLANCE_EVERY = 1.0
"""Seconds between two readings of the mount table and the kernel's log, which cost nothing."""
HANGS = 30.0
"""Seconds without an answer or a completed write after which the file system has failed."""
_HEALTH: dict[int, Health] = {
    Answer.THERE: Health.OK,
    Answer.FAILED: Health.FAILED,
    Answer.FULL: Health.DEGRADED,
    Answer.GONE: Health.FAILED,
}


def make(config: FilesystemResource, known: ResourceState) -> FilesystemWatcher:
    """For the monitor."""
    return FilesystemWatcher(config)


async def look(config: FilesystemResource, within: float | None) -> CheckResult:
    """Try the file system once, in a process of its own. `judge` says what the result means."""
    commands = config.commands()
    environment = clean_environment() | commands.environment
    ended = await programs.run([*commands.probe[:-1], "look"], within, environment)
    return command.result_of(ended, ended.diagnosis)


class FilesystemWatcher:
    """Sees an unmount at once, an error that the kernel logs within a second, and other errors and
    hanging disks with the next look."""

    def __init__(self, config: FilesystemResource) -> None:
        self._point = os.path.normpath(config.mountpoint)
        self._config, self._storage = config, config.task().storage
        self._alive_at = clock.monotonic()
        """When a look last answered, or the disk last completed a write during one."""

    async def run(self, report: Report) -> None:
        """Report each look."""
        with _changes() as changed, kernel_messages.following() as logged:
            while True:
                changed.clear()
                result = await self._poll(report)
                now = clock.monotonic()
                if "exit_code" in result.measurements:
                    self._alive_at = now
                report(*judge(result, now - self._alive_at))
                await self._wait_for_change(changed, logged, now + POLL_INTERVAL)

    async def _poll(self, report: Report) -> CheckResult:
        """A slow one goes on: if each were cut short, a busy host would never get an answer."""
        began, told = clock.monotonic(), ""
        looking = asyncio.create_task(look(self._config, None), name="look")
        disk, until = progress.Progress(self._storage), began + progress.LONGEST
        try:
            while clock.monotonic() < min(max(began, disk.wrote_at), until) + HANGS:
                await asyncio.wait([looking], timeout=min(WITHIN, progress.SAMPLE_EVERY))
                if looking.done():
                    return looking.result()
                disk.sample()
                self._alive_at = max(self._alive_at, min(disk.wrote_at, until))
                why = "is slow" if disk.wrote_at > began else "does not answer"
                why = f"its disk {why}: a check takes more than {WITHIN:g} s"
                if why != told and clock.monotonic() - began >= WITHIN:
                    report(Health.UNKNOWN, told := why)
        finally:
            await end(looking)
        return CheckResult(ok=False, reason="did not end; killed", slow=True)

    async def _wait_for_change(
        self, changed: asyncio.Event, logged: Callable[[str], bool], until: float
    ) -> None:
        """Return when something is mounted or unmounted, when this mount has other options, or when
        the kernel has logged something about its device, such as a lost connection or an abort."""
        before = self._mounted()
        while clock.monotonic() < until and self._mounted() == before:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(GLANCE_EVERY):
                    await changed.wait()
                    return
            if before is not None and logged(before.device):
                return

    def _mounted(self) -> mounts.Mount | None:
        return mounts.at(mounts.read(mounts.host_table()), self._point)


def judge(result: CheckResult, silent: float) -> tuple[Health, str]:
    """What a look says, if it says anything. `silent`: seconds since the last answer. Pure."""
    code = result.measurements.get("exit_code")
    if code is not None:
        return _HEALTH.get(int(code), Health.UNKNOWN), result.reason.partition(": ")[2]
    if silent < HANGS:
        return Health.UNKNOWN, f"its disk does not answer: a check {result.reason}"
    return Health.FAILED, f"its disk has not answered for {silent:.0f} s"


@contextlib.contextmanager
def _changes() -> Iterator[asyncio.Event]:
    """Set whenever something is mounted or unmounted on this host."""
    loop = asyncio.get_running_loop()
    changed = asyncio.Event()
    with contextlib.ExitStack() as stack:
        table = stack.enter_context(Path(mounts.host_table()).open("rb"))
        # The file is always readable; that it changed is an urgent condition.
        urgent = stack.enter_context(select.epoll())
        urgent.register(table, select.EPOLLPRI)
        loop.add_reader(urgent, _hear, urgent, changed)
        stack.callback(loop.remove_reader, urgent)
        yield changed


def _hear(urgent: select.epoll, changed: asyncio.Event) -> None:
    urgent.poll(0)
    changed.set()
