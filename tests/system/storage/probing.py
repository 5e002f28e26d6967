"""Runs a monitor's host probes on a lab machine, and keeps their signals in the file SIGNALS.

One group runs there. Its volume `data` is the folder /mnt/data/folder, and its resource `files`
has mounted /dev/mapper/files.
"""

import asyncio
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.config.model import ClusterFile, Group, Thresholds
from holdfast.config.volumes import DirectoryVolume
from holdfast.ids import uuid7
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.volume.section import VolumeResource
from holdfast.local.files import replace_atomically
from holdfast.local.threads import Loop
from holdfast.monitor.core import signals
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.shell.probes import host_probes
from holdfast.monitor.shell.probes.places import Current
from holdfast.monitor.shell.supervisor import Supervisor
from holdfast.structs import replace
from holdfast.wire import WatchedResource
from tests.support.decider_world import cluster

SIGNALS = Path("/run/signals.json")
INTERVAL = 0.2
PROBES = ("kernel", "oom", "hung-io", "multipath", "space", "interface", "gateway")


def _cluster() -> ClusterFile:
    files = FilesystemResource(mountpoint="/mnt/files", device="/dev/mapper/files")
    group = Group(
        nodes=["alpha"], resources={"data": VolumeResource(volume="data"), "files": files}
    )
    return replace(
        cluster(),
        monitor=Thresholds(interval=INTERVAL),
        volumes={"data": DirectoryVolume(path="/mnt/data/folder")},
        groups={"g": group},
    )


async def main() -> None:
    state = signals.State(observer="alpha")

    def report(seen: Observation) -> None:
        nonlocal state
        state, changes = signals.observe(state, seen, clock.monotonic(), uuid7)
        if changes or not SIGNALS.exists():
            replace_atomically(SIGNALS, msgspec.json.encode(signals.pulse_signals(state)))

    watched = [WatchedResource(group="g", resource=one, instance="1") for one in ("data", "files")]
    current = Current(_cluster(), watched)
    probes = host_probes(lambda: current, "alpha", Path("/var/tmp"))
    supervisor = Supervisor(report, lambda _: [], lambda *_: None, print)
    await asyncio.wait(supervisor.start(one for one in probes if one.subject.probe in PROBES))


if __name__ == "__main__":
    asyncio.Runner(loop_factory=Loop).run(main())
