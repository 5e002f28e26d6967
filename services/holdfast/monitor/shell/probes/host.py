"""The probes of the host's available memory, and of its load per core with steal time."""

import os
from pathlib import Path

from holdfast.config.model import Thresholds
from holdfast.monitor.shell import rehearsals
from holdfast.monitor.shell.probes.base import (
    PROC,
    Probe,
    ProbeUnavailable,
    Sample,
    SamplingProbe,
    Threshold,
    host_subject,
    read_kernel_file,
)
from holdfast.probes import ProbeName

_STEAL = 7
_GUEST = 8
"""Fields from here on, guest time, are already counted in user and nice."""


def memory_probe(node: str, thresholds: Thresholds, path: Path = PROC / "meminfo") -> Probe:
    """The probe of available memory."""
    level = thresholds.memory_available_degraded

    async def measure() -> Sample:
        text = read_kernel_file(path, "mount /proc")
        return parse_meminfo(text, place=str(path), rehearsed=rehearsals.memory())

    subject = host_subject(node, ProbeName.MEMORY)
    return SamplingProbe(subject, Threshold.below(level, " %"), thresholds.interval, measure)


def parse_meminfo(text: str, *, place: str, rehearsed: int = 0) -> Sample:
    """The sample in a meminfo file. Raises ProbeUnavailable if a field is missing.

    `rehearsed`: the bytes that rehearsals hold, which count as available.
    """
    try:
        fields = dict(line.split(":", 1) for line in text.splitlines())
        kib = {name: float(fields[name].split()[0]) for name in ("MemTotal", "MemAvailable")}
        kib["MemAvailable"] += rehearsed / 1024
        percent = 100 * kib["MemAvailable"] / kib["MemTotal"]
    except (ValueError, KeyError, IndexError, ZeroDivisionError) as error:
        raise ProbeUnavailable(
            f"no memory sizes in it: {error!r}",
            place=place,
            cure="run a kernel of version 3.14 or later with /proc mounted",
        ) from error
    return Sample(
        value=percent,
        reason=f"{percent:.1f} % of memory available",
        measurements={
            "available_percent": percent,
            "available_mib": kib["MemAvailable"] / 1024,
            "total_mib": kib["MemTotal"] / 1024,
        },
    )


def load_probe(node: str, thresholds: Thresholds, root: Path = PROC) -> Probe:
    """The probe of load per core."""
    level = thresholds.load_per_core_degraded
    before: list[int] = []
    rehearsed = rehearsals.Load()

    async def measure() -> Sample:
        nonlocal before
        one_minute = parse_load(read_kernel_file(root / "loadavg", "mount /proc"))
        ticks = parse_cpu_ticks(read_kernel_file(root / "stat", "mount /proc"))
        steal = steal_percent(before, ticks)
        before = ticks
        per_core = await rehearsed.without(one_minute) / (os.cpu_count() or 1)
        return Sample(
            value=per_core,
            reason=f"steal {steal:.1f} %, load {per_core:.2f} per core",
            measurements={"load_per_core": per_core, "steal_percent": steal},
        )

    subject = host_subject(node, ProbeName.LOAD)
    return SamplingProbe(subject, Threshold.above(level), thresholds.interval, measure)


def parse_load(text: str) -> float:
    """The one-minute load average. Raises ProbeUnavailable."""
    try:
        return float(text.split()[0])
    except (ValueError, IndexError) as error:
        raise _unreadable("loadavg", error) from error


def parse_cpu_ticks(text: str) -> list[int]:
    """The ticks of all cores since boot, by kind, from /proc/stat. Raises ProbeUnavailable."""
    try:
        name, *ticks = text.splitlines()[0].split()
        if name != "cpu" or len(ticks) <= _STEAL:
            raise ValueError(text[:100])
        return [int(tick) for tick in ticks]
    except (ValueError, IndexError) as error:
        raise _unreadable("stat", error) from error


def steal_percent(before: list[int], after: list[int]) -> float:
    """Share of steal between two readings, in percent; of all time since boot without a first."""
    spent = [now - then for now, then in zip(after, before or [0] * len(after), strict=True)]
    total = sum(spent[:_GUEST])
    return max(0.0, 100 * spent[_STEAL] / total) if total > 0 else 0.0


def _unreadable(name: str, error: Exception) -> ProbeUnavailable:
    return ProbeUnavailable(
        f"not the format expected: {error!r}",
        place=str(PROC / name),
        cure="report this kernel's version to the Holdfast project",
    )
