"""Pictures of a guest's screen, taken before a reset destroys what the screen shows."""

import asyncio
import contextlib
import logging
from datetime import UTC, datetime
from pathlib import Path

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm.virsh import Domain

KEPT = 5
"""Pictures of each domain."""
WITHIN = 3.0
"""Seconds by which a picture may delay a reset."""
_log = logging.getLogger("holdfast.recovery")


async def take(domain: Domain, root: Path) -> str:
    """The path of a new picture below `root`; empty if there is none, as without a screen."""
    folder = root / domain.name
    partial = folder / ".partial"
    try:
        async with asyncio.timeout(WITHIN):
            await asyncio.to_thread(_prepare, root, folder)
            await domain.do("screenshot", "--file", str(partial), within=None)
            return str(await asyncio.to_thread(_keep, partial))
    except (ActionFailed, OSError) as error:  # a time-out is an OSError
        _log.warning("no screenshot of %s: %s", domain.name, str(error) or "it took too long")
        return ""


def _prepare(root: Path, folder: Path) -> None:
    root.mkdir(mode=0o700, exist_ok=True)  # a screen may show secrets
    folder.mkdir(exist_ok=True)


def _keep(partial: Path) -> Path:
    with partial.open("rb") as file:
        suffix = "png" if file.read(4) == b"\x89PNG" else "ppm"
    path = partial.with_name(f"{datetime.now(UTC):%Y%m%dT%H%M%S.%f}Z.{suffix}")
    earlier = sorted(one for one in partial.parent.iterdir() if one != partial)
    for old in earlier[: 1 - KEPT]:
        with contextlib.suppress(OSError):
            old.unlink()
    partial.chmod(0o600)
    return partial.replace(path)
