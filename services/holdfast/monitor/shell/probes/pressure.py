"""The probes of pressure (PSI): the share of ten seconds spent waiting for cpu, memory or io.

While a machine is calm, the kernel reports the first stall (psi.rst, "Monitoring for pressure
thresholds"), and only then are the values polled. Where the kernel allows no triggers, they are
always polled. Where it measures no pressure, the probes are unsupported.
"""

import asyncio
import logging
import os
import select
from collections.abc import Callable
from pathlib import Path

from holdfast.config.model import Thresholds
from holdfast.monitor.shell import rehearsals
from holdfast.monitor.shell.probes.base import (
    PROC,
    DisabledProbe,
    Probe,
    ProbeUnavailable,
    Sample,
    SamplingProbe,
    Threshold,
    host_subject,
    read_kernel_file,
)
from holdfast.probes import ProbeName

RESOURCES = ("cpu", "memory", "io")
WINDOW = 2_000_000
"""Microseconds. Without CAP_SYS_RESOURCE the kernel takes multiples of two seconds only."""
CALM = 0.5
"""Below this share of what counts as degraded the next stall is waited for."""
_log = logging.getLogger("holdfast.monitor")


class PriorityEvents:
    """Waits for POLLPRI on a file, without a thread and without polling."""

    def __init__(self, open_file: Callable[[], int]) -> None:
        """`open_file` gives a descriptor; if it raises OSError, nothing is ever waited for."""
        self._open_file = open_file
        self._refused = False

    async def wait(self) -> None:
        """Return on POLLPRI, or at once where the kernel refuses to open the file.

        The file is open only meanwhile.
        """
        if self._refused:
            return
        try:
            descriptor = self._open_file()
        except OSError:
            self._refused = True
            return
        # The event loop waits for readable files only; an epoll is one when it has an event.
        loop, notified = asyncio.get_running_loop(), asyncio.Event()
        try:
            with select.epoll() as events:
                events.register(descriptor, select.EPOLLPRI)
                loop.add_reader(events.fileno(), notified.set)
                try:
                    await notified.wait()
                finally:
                    loop.remove_reader(events.fileno())
        finally:
            os.close(descriptor)


def probes(node: str, thresholds: Thresholds, root: Path = PROC / "pressure") -> list[Probe]:
    """One probe per kind of pressure; unsupported where the kernel measures none."""
    try:
        (root / RESOURCES[0]).read_bytes()
    except OSError as error:
        _log.warning(
            "pressure is not watched here, %s: %s. To have it watched, boot a kernel with PSI "
            "(CONFIG_PSI=y) with psi=1; memory and load are still watched",
            root,
            error.strerror,
        )
        reason = "the kernel measures no pressure: it needs CONFIG_PSI=y and psi=1"
        subjects = [host_subject(node, ProbeName.PRESSURE.of(one)) for one in RESOURCES]
        return [DisabledProbe(subject, reason) for subject in subjects]
    return [_probe(node, thresholds, root / resource) for resource in RESOURCES]


def _probe(node: str, thresholds: Thresholds, path: Path) -> Probe:
    level = thresholds.pressure_degraded
    stalls = PriorityEvents(lambda: _trigger(path, level))
    rehearsed = rehearsals.Pressure(path.name)

    async def measure() -> Sample:
        text = read_kernel_file(path, "run a kernel with PSI (CONFIG_PSI=y, boot with psi=1)")
        measured = parse(text, place=str(path))
        waiting = rehearsed.without(measured["some_avg10_percent"])
        reason = f"{path.name} pressure {waiting:.1f} %"
        return Sample(value=waiting, reason=reason, measurements=measured)

    async def idle(sample: Sample) -> None:
        if sample.value < CALM * level:
            await stalls.wait()

    subject = host_subject(node, ProbeName.PRESSURE.of(path.name))
    threshold = Threshold.above(level, " %")
    return SamplingProbe(subject, threshold, thresholds.interval, measure, idle)


def _trigger(path: Path, level: float) -> int:
    """A descriptor that tells of a stall of `level` percent within a window. Raises OSError."""
    descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK)
    try:
        os.write(descriptor, f"some {int(level / 100 * WINDOW)} {WINDOW}\0".encode("ascii"))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def parse(text: str, *, place: str) -> dict[str, float]:
    """The percentages of a pressure file. Raises ProbeUnavailable if it reads otherwise."""
    measured: dict[str, float] = {}
    try:
        for line in text.splitlines():
            kind, *fields = line.split()
            pairs = dict(field.split("=", 1) for field in fields)
            for window in ("avg10", "avg60", "avg300"):
                measured[f"{kind}_{window}_percent"] = float(pairs[window])
        measured["some_avg10_percent"]
    except (ValueError, KeyError) as error:
        raise ProbeUnavailable(
            f"not the format of a pressure file: {error!r}",
            place=place,
            cure="report this kernel's version to the Holdfast project",
        ) from error
    return measured
