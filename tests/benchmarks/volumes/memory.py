"""The peak memory of the data paths of a large volume, while a standby is away and catches up."""

import re
from pathlib import Path

import msgspec

from tests.benchmarks.volumes.copies import reached, sparse, take_away, uri
from tests.benchmarks.volumes.loads import fio

SIZE = 4 << 40
WRITES = 150_000
"""More than the activity log has room for."""
WITHIN = 30.0
"""Seconds for the writes, and for the resync. What is not done by then is left out."""


class Memory(msgspec.Struct, frozen=True):
    """The most resident memory since the start of a process, in bytes."""

    size: int
    writes: int
    alone: int
    """Of the primary, after the writes."""
    primary: int
    standby: int
    """Both after the resync."""
    share: float
    """Of the resync that was done."""


def measure(folder: Path) -> Memory:
    """Raises AssertionError: the resync does not begin."""
    with sparse(folder, SIZE) as volume:
        primary, standby = volume.primary, volume.nodes["b"]
        take_away(volume, "b")
        job = fio(
            uri(volume),
            f"--rw=randwrite --bs=4k --iodepth=32 --norandommap --random_generator=tausworthe64 "
            f"--size={SIZE} --number_ios={WRITES} --runtime={WITHIN}",
            WITHIN,
        )
        alone, share = _peak(primary.pid), 1.0
        standby.launch()
        if not reached(volume, lambda: "b" in volume.record.in_sync, WITHIN):
            resync = primary.state and primary.state.members["b"].resync
            assert resync, f"the resync does not run: {volume.standing()}"
            share = resync.done / max(resync.total, 1)
        peaks = _peak(primary.pid), _peak(standby.pid)
    return Memory(SIZE, job["write"]["total_ios"], alone, *peaks, share)


def _peak(pid: int) -> int:
    (kib,) = re.findall(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    return int(kib) << 10
