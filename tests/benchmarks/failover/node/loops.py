"""A node's loop devices. They belong to the kernel of all nodes, so they outlive a power cut."""

import os
from pathlib import Path

from holdfast.kinds.filesystem.disk import loops
from tests.benchmarks.failover.contestant import GONE_WITHIN, eventually
from tests.benchmarks.failover.node.machine import Node
from tests.system.volumes.tools import run


class Loops:
    """Those that `node` makes of `file`, which is a path within the node."""

    def __init__(self, node: Node, file: Path) -> None:
        self._node, self._file = node, file
        self._mounts: int | None = None

    async def follow(self) -> None:
        """Call it after the node is switched on. Raises TimeoutError.

        It keeps the node's mounts beyond its power cut: without them a loop device's file has no
        name, and nothing says whose the device is.
        """

        async def held() -> bool:
            try:
                self._mounts = os.open(f"/proc/{self._node.first()}/ns/mnt", os.O_RDONLY)
            except LookupError:
                return False
            return True

        if self._mounts is None:
            await eventually(held, f"{self._node.name} boots")

    async def clear(self) -> None:
        """If the node is off, its mounts and loop devices are gone. Raises TimeoutError."""
        if self._node.on or self._mounts is None:
            return
        try:
            attached = {device: _attachment(device) for device in loops(str(self._file))}
            for device in attached:
                run("losetup", "--detach", device)  # one that is mounted goes with its mount
        finally:
            os.close(self._mounts)
            self._mounts = None

        async def gone() -> bool:
            return all(_attachment(device) != number for device, number in attached.items())

        await eventually(gone, f"{', '.join(attached)} is detached", timeout=GONE_WITHIN)


def _attachment(device: str) -> str:
    """It changes when the device is detached, even if somebody else takes the device at once."""
    return Path("/sys/block", Path(device).name, "diskseq").read_text()
