"""The probes of the hardware. Their intervals are multiples of `[monitor] interval`."""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.events.fields import Layer
from holdfast.findings.finding import Finding
from holdfast.monitor.shell.probes.base import PROC, Probe, host_subject
from holdfast.monitor.shell.probes.hardware import board, disks, kernel_files
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.probes import ProbeName

SYS = Path("/sys")
DEV = Path("/dev")


def probes(node: str, cluster: ClusterFile) -> list[Probe]:
    """Disks, memory, RAID arrays, sensors and the management board."""
    interval = cluster.monitor.interval

    def probe(
        name: ProbeName,
        inspect: Callable[[], Awaitable[Sequence[Finding]]],
        intervals: int,
        deadline: float = kernel_files.DEADLINE,
        failures: int = 1,
    ) -> Probe:
        return InspectingProbe(
            subject=host_subject(node, name, Layer.HARDWARE),
            inspect=inspect,
            interval=intervals * interval,
            deadline=deadline,
            failures=failures,
        )

    own_board = board.Board(cluster.nodes[node].fence, confirm_after=5 * interval)
    return [
        probe(ProbeName.SMART, disks.Disks(SYS, DEV).inspect, 150, disks.DEADLINE),
        probe(ProbeName.ECC, kernel_files.Memory(SYS, PROC).inspect, 30),
        probe(ProbeName.RAID, kernel_files.Arrays(PROC).inspect, 15),
        probe(ProbeName.SENSOR, kernel_files.Sensors(SYS).inspect, 30, failures=2),
        probe(ProbeName.BMC, own_board.inspect, 100, board.DEADLINE),
    ]
