"""The probes of the hardware. Their intervals are multiples of `[monitor] interval`."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.monitor.shell.probes.base import PROC, Probe, host_subject
from holdfast.monitor.shell.probes.hardware import board, disks, kernel_files
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.probes import ProbeName
from holdfast.wire import SignalSummary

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


class OtherBoards:
    """Has this host's board read when another's verdict changes: hosts share heat and power."""

    def __init__(self) -> None:
        self._wakes: list[asyncio.Event] = []
        self._failing: dict[str, bool] = {}

    def wake(self, running: Iterable[Probe]) -> None:
        """Name the host's probes, among which is that of its board."""
        boards = (one for one in running if one.subject.probe == ProbeName.BMC)
        self._wakes = [one.wake for one in boards if isinstance(one, InspectingProbe)]

    def heard(self, node: str, signals: Iterable[SignalSummary]) -> None:
        """Take in the signals of another node's monitor."""
        failing = any(
            one.state is Health.FAILED and one.probe.startswith(ProbeName.BMC.prefix)
            for one in signals
        )
        if failing != self._failing.get(node, False):
            for wake in self._wakes:
                wake.set()
        self._failing[node] = failing
