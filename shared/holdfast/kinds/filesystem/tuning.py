"""Bounds what waits in front of a replicated volume's block device, for as long as it is attached.

A kernel may lack a setting, and a container may have /sys read-only. The volume works without.
"""

import contextlib
from pathlib import Path

from holdfast.kinds.volume.attaching import scheduler

QUEUE = 32, 256
"""Requests of a loop device, and KiB of each. A commit waits behind them, and by default they may
hold 160 MiB. An nbd device has a shorter queue from the moment it is attached."""
MOST_DIRTY = 256 << 20
"""Bytes of the file system's page cache that an unmount or a `sync` has to write. Linux 6.2."""
LEAST_SHARE = 5
"""Per cent of the host's limit on dirty pages. The kernel keeps `MOST_DIRTY` as such a share, and
applies it to each control group's own limit too. A smaller one slows a service with `MemoryMax`."""
MOST_SHARE = 20
"""The largest such share. The data path needs memory to write a page, so the backlog must be gone
before a growing program has taken the rest."""
_BLOCKS = Path("/sys/block")


def apply(device: str) -> None:
    """Limit the queue and the dirty pages of a device that was just attached."""
    folder = _BLOCKS / Path(device).name
    _limit_requests(folder.name, *QUEUE)
    with contextlib.suppress(OSError):
        (folder / "bdi/strict_limit").write_text("1")
        with contextlib.suppress(OSError):  # refused if the host's own limit is lower
            (folder / "bdi/max_bytes").write_text(str(MOST_DIRTY))
        share = min(max(int((folder / "bdi/max_ratio").read_text()), LEAST_SHARE), MOST_SHARE)
        (folder / "bdi/max_ratio").write_text(str(share))
        # Without a minimum, a device that was idle has to earn its share first.
        (folder / "bdi/min_ratio").write_text(str(share // 4))


def reset(device: str) -> None:
    """Before the device is detached: its next user would inherit the settings."""
    folder = _BLOCKS / Path(device).name
    _limit_requests(folder.name, *scheduler.USUAL_QUEUE)
    with contextlib.suppress(OSError):
        for name, value in (("strict_limit", "0"), ("min_ratio", "0"), ("max_ratio", "100")):
            (folder / "bdi" / name).write_text(value)


def _limit_requests(name: str, number: int, kib: int) -> None:
    if not name.startswith("nbd"):
        scheduler.limit_requests(name, number, kib)
