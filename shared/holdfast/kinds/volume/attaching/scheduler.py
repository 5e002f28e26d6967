"""Sets up the queues of the volumes' nbd devices so that signals to writers do no harm.

The process that writes to such a device also sends the request, so a signal can interrupt it
halfway. The kernel sends the rest later. With a scheduler, the request has another tag by then, its
reply fits no request, and Linux 6.6 to 6.13 disconnect the device. Without one, it keeps its tag.
A short queue and a large socket buffer then prevent the interruption itself (`send_buffer.py`).
"""

import contextlib
import os
from collections.abc import Collection
from pathlib import Path

from holdfast.kinds.volume.attaching import send_buffer
from holdfast.kinds.volume.attaching.attachments import served_paths
from holdfast.local import programs

BLOCKS = Path("/sys/block")
WITHIN = 10.0
"""Seconds for a change of the queue, which waits for the requests in flight."""
USUAL_QUEUE = 128, 1280
"""The kernel's own number of requests, and KiB of each."""
_SETTINGS = {
    "scheduler": "none",  # first, because it resets the number of requests
    "nr_requests": str(send_buffer.QUEUE[0]),
    "max_sectors_kb": str(send_buffer.QUEUE[1]),
}


def settable(name: str) -> bool:
    """Whether this process may choose the device's scheduler. A container may be unable to."""
    return os.access(BLOCKS / name / "queue/scheduler", os.W_OK)


def set_up(name: str) -> None:
    """Set up a device that nobody uses yet. Recovery reports it if this fails."""
    with contextlib.suppress(OSError):
        for setting, value in _SETTINGS.items():
            (BLOCKS / name / "queue" / setting).write_text(value)
        send_buffer.enlarge(BLOCKS / name)


async def set_up_in_use(name: str) -> str:
    """Set up a device that is in use, and return what went wrong.

    A child process writes, because the kernel holds it for as long as the volume stalls.
    """
    for setting, value in _SETTINGS.items():
        file = BLOCKS / name / "queue" / setting
        ended = await programs.run(["tee", str(file)], WITHIN, given=value.encode())
        if not ended.ok:
            return ended.diagnosis
    try:
        if send_buffer.too_small(BLOCKS / name):
            send_buffer.enlarge(BLOCKS / name)
    except OSError as error:
        return f"the buffer of its socket cannot be enlarged: {error}"
    return ""


def limit_requests(name: str, number: int, kib: int) -> None:
    """Set the number and the size of the requests of any block device, as far as it allows."""
    queue = BLOCKS / name / "queue"
    with contextlib.suppress(OSError):
        most = int((queue / "max_hw_sectors_kb").read_text())
        (queue / "max_sectors_kb").write_text(str(min(kib, most)))
        (queue / "nr_requests").write_text(str(number))


def exposed_devices(sockets: Collection[str]) -> list[str]:
    """Return the names of Holdfast's connected nbd devices that are not set up.

    `sockets` are those of this node's volumes. They identify the devices of `volume attach --at`,
    whose notes may be anywhere.
    """
    connected = [pid.parent for pid in BLOCKS.glob("nbd*/pid")]
    noted = served_paths() if connected else set()
    # The folder `iosched` exists only with a scheduler, and unlike the settings it takes no lock.
    return sorted(
        device.name
        for device in connected
        if f"/dev/{device.name}" in noted or _connected_to(device, sockets)
        if (device / "queue/iosched").is_dir() or send_buffer.too_small(device)
    )


def _connected_to(device: Path, sockets: Collection[str]) -> bool:
    try:
        command = Path("/proc", (device / "pid").read_text().strip(), "cmdline").read_bytes()
    except OSError:
        return False
    return any(word in sockets for word in os.fsdecode(command).split("\0"))
