"""Keeps I/O schedulers off the nbd devices of volumes.

The process that writes to such a device also sends the request, so a signal can interrupt it
halfway. The kernel sends the rest later. With a scheduler, the request has another tag by then, its
reply fits no request, and Linux 6.6 to 6.13 disconnect the device. Without one, it keeps its tag.
"""

import contextlib
import os
from collections.abc import Collection
from pathlib import Path

from holdfast.kinds.volume.attaching.attachments import served_paths
from holdfast.local import programs

BLOCKS = Path("/sys/block")
WITHIN = 10.0
"""Seconds for a change of the queue, which waits for the requests in flight."""
_MOST_REQUESTS = 128
"""The driver has that many tags."""


def settable(name: str) -> bool:
    """Whether this process may choose the device's scheduler. A container may be unable to."""
    return os.access(BLOCKS / name / "queue/scheduler", os.W_OK)


def remove(name: str) -> None:
    """Take the scheduler off a device that nobody uses yet. Recovery reports it if this fails."""
    with contextlib.suppress(OSError):
        (BLOCKS / name / "queue/scheduler").write_text("none")


async def remove_in_use(name: str) -> str:
    """Take the scheduler off a device in use, and keep its queue's depth. Returns what went wrong.

    A child process writes, because the kernel holds it for as long as the volume stalls.
    """
    queue = BLOCKS / name / "queue"
    try:
        depth = min(int((queue / "nr_requests").read_text()), _MOST_REQUESTS)
    except OSError as error:
        return str(error)
    for setting, value in (("scheduler", "none"), ("nr_requests", str(depth))):
        ended = await programs.run(["tee", str(queue / setting)], WITHIN, given=value.encode())
        if not ended.ok:
            return ended.reason
    return ""


def scheduled_devices(sockets: Collection[str]) -> list[str]:
    """The names of Holdfast's connected nbd devices that have a scheduler.

    `sockets` are those of this node's volumes. They identify the devices of `volume attach --at`,
    whose notes may be anywhere.
    """
    # The folder `iosched` exists only with a scheduler, and unlike the setting it takes no lock.
    connected = [pid.parent for pid in BLOCKS.glob("nbd*/pid")]
    found = [device for device in connected if (device / "queue/iosched").is_dir()]
    noted = served_paths() if found else set()
    return sorted(
        device.name
        for device in found
        if f"/dev/{device.name}" in noted or _connected_to(device, sockets)
    )


def _connected_to(device: Path, sockets: Collection[str]) -> bool:
    try:
        command = Path("/proc", (device / "pid").read_text().strip(), "cmdline").read_bytes()
    except OSError:
        return False
    return any(word in sockets for word in os.fsdecode(command).split("\0"))
