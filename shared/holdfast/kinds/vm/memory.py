"""Transfers a guest's memory to another node.

Memory that is resumed over a disk that has changed corrupts the guest's file systems. So an image
is named after the only start that may use it: the one at the next epoch, in the same move, with
the same disks. Every start deletes all images before the guest runs.
"""

import asyncio
import hashlib
import logging
import os
from pathlib import Path
from xml.etree.ElementTree import Element

from holdfast.kinds.base import ActionFailed, RunAction
from holdfast.kinds.vm import definition
from holdfast.kinds.vm.virsh import Domain, virsh

SAVE_SHARE = 2 / 3
"""Of `stop_timeout`; the rest is left for a shutdown."""
_log = logging.getLogger("holdfast.recovery")


class Memory:
    """The images of one domain, in a folder that moves with its group."""

    def __init__(self, domain: Domain, folder: Path) -> None:
        self._domain = domain
        self._folder = folder / f"holdfast-{domain.name}"
        self._partial = self._folder / "partial.save"

    async def save(self, action: RunAction) -> None:
        """Save a running guest, which ends its QEMU. If libvirt cannot, the guest runs on."""
        try:
            async with asyncio.timeout(SAVE_SHARE * action.timeout):
                if not (await self._domain.state()).running:
                    return
                running = await definition.read(self._domain)
                await asyncio.to_thread(self._prepare)
                await self._domain.do("save", "--file", str(self._partial), within=None)
            await asyncio.to_thread(self._publish, action, running)
        except (ActionFailed, OSError) as error:
            why = str(error) or "it takes too long: raise `stop_timeout`"
            _log.warning("the memory of %s is not saved: %s", self._domain.name, why)

    async def restore(self, action: RunAction, defined: Element) -> bool:
        """Load the image that was saved for this start, paused; whether that was done.

        No image is left afterwards. Raises OSError.
        """
        image = await asyncio.to_thread(self._image, action.epoch, action.incident, defined)
        restored = await asyncio.to_thread(image.exists)
        if restored:
            try:
                await virsh("restore", "--paused", "--file", str(image), within=None)
            except ActionFailed as error:
                _log.warning("the memory of %s cannot be loaded: %s", self._domain.name, error)
                restored = False
        if await asyncio.to_thread(self._discard) and not restored:
            _log.warning("%s boots: its saved memory does not fit this start", self._domain.name)
        return restored

    def _image(self, epoch: int, incident: str, domain: Element) -> Path:
        seal = repr((epoch, incident, definition.disk_stamps(domain)))
        return self._folder / f"{hashlib.sha256(seal.encode()).hexdigest()}.save"

    def _prepare(self) -> None:
        given = self._folder.parent
        if given.stat().st_dev == Path("/").stat().st_dev:
            raise ActionFailed(f"{given} is on the root file system, which no other node sees")
        self._folder.mkdir(mode=0o700, exist_ok=True)

    def _publish(self, action: RunAction, domain: Element) -> None:
        _sync(self._partial)
        self._partial.rename(self._image(action.epoch + 1, action.incident, domain))
        _sync(self._folder)

    def _discard(self) -> bool:
        """Whether there was any."""
        try:
            images = [one for one in self._folder.iterdir() if one.suffix == ".save"]
        except FileNotFoundError:
            return False
        for image in images:
            image.unlink()
        _sync(self._folder)
        return bool(images)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
