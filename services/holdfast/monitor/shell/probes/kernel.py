"""The probes `kernel` and `oom`, which follow /dev/kmsg from its end.

The log says what happened, not what is. So a finding is at most `degraded`, ends by itself, and
wakes the probes that read the state.
"""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

from holdfast import clock
from holdfast.events.fields import Health
from holdfast.findings import kernel_log
from holdfast.findings.finding import Finding
from holdfast.local.rehearsing import in_rehearsal
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell import rehearsals
from holdfast.monitor.shell.detached import VolumeDevices
from holdfast.monitor.shell.probes.base import Report, Unsupported, require_own_kernel
from holdfast.monitor.shell.probes.inspecting import MAX_FINDINGS, InspectingProbe
from holdfast.probes import ProbeName
from holdfast.structs import replace

KMSG = Path("/dev/kmsg")
LASTS = 150
"""Intervals after its last message at which a finding ends."""
BATCH, PAUSE = 200, 0.25
"""Records that are read at a time, and the seconds before. In a flood the kernel drops the rest."""
_RECORD_BYTES = 8192


class KernelLogProbe:
    """Reports the OOM kills if the subject's probe is `oom`, and else all other faults."""

    def __init__(
        self,
        subject: Subject,
        interval: float,
        wakes: Sequence[asyncio.Event] = (),
        path: Path = KMSG,
    ) -> None:
        self.subject = subject
        self._lasts, self._wakes, self._path = LASTS * interval, wakes, path
        self._recent: dict[str, tuple[float, Finding]] = {}
        self._log = -1
        self._rehearsed = rehearsals.Devices()
        self._interval, self._volumes = interval, VolumeDevices()
        self._inspecting = InspectingProbe(
            subject=subject, inspect=self._inspect, interval=self._lasts / 5, deadline=3600.0
        )

    async def run(self, report: Report) -> None:
        """Follow the log for ever."""
        require_own_kernel()
        try:
            self._log = os.open(self._path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            raise Unsupported(f"{self._path} cannot be read: {error.strerror}") from error
        try:
            if self._path.is_char_device():
                os.lseek(self._log, 0, os.SEEK_END)
            await self._inspecting.run(report)
        finally:
            asyncio.get_running_loop().remove_reader(self._log)
            os.close(self._log)

    async def _inspect(self) -> list[Finding]:
        await asyncio.sleep(PAUSE)
        now = clock.monotonic()
        self._recent = {k: one for k, one in self._recent.items() if now - one[0] < self._lasts}
        expected = self._rehearsed.names() | self._volumes.detached()
        for name in expected:
            self._recent.pop(name, None)
        for one in kernel_log.findings(self._read()):
            if one.object in expected or in_rehearsal(one.object):
                continue
            of_memory = kernel_log.OUT_OF_MEMORY in one.measurements
            if one.state is not Health.OK and of_memory == (self.subject.probe == ProbeName.OOM):
                self._remember(one, now)
        of_volumes = self._recent.keys() & self._volumes.attached.keys()
        self._inspecting.interval = self._interval if of_volumes else self._lasts / 5
        try:
            asyncio.get_running_loop().add_reader(self._log, self._readable)
        except PermissionError as error:  # /dev/null stands in for the log
            raise Unsupported(f"{self._path} is not the kernel's log") from error
        return [one for _, one in self._recent.values()]

    def _readable(self) -> None:
        asyncio.get_running_loop().remove_reader(self._log)
        self._inspecting.wake.set()

    def _read(self) -> str:
        records = []
        for _ in range(BATCH):
            try:
                records.append(os.read(self._log, _RECORD_BYTES))
            except BrokenPipeError:  # records were overwritten; the next read gives the oldest
                continue
            except BlockingIOError:
                break
        return b"".join(records).decode(errors="replace")

    def _remember(self, one: Finding, now: float) -> None:
        if one.object not in self._recent:
            if len(self._recent) >= MAX_FINDINGS:
                return
            for wake in self._wakes:
                wake.set()
        self._recent[one.object] = now, replace(one, state=Health.DEGRADED, measurements={})
