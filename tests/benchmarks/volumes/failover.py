"""How long the first write waits after a promotion, when the old primary died with a full log."""

import os
import time
from pathlib import Path

import msgspec

from tests.benchmarks.volumes.copies import (
    BLOCK,
    sparse,
    touch_extents,
    uri,
    when,
    write_back,
)

WRITTEN = 256 << 10
"""Bytes of each extent that hold data."""


class Failover(msgspec.Struct, frozen=True):
    """Seconds from the order to promote."""

    area: int
    copies: int
    first_write: float
    """Until a write and its flush are acknowledged."""
    in_sync: float | None
    """Until the third copy is in sync with the new primary; None with two copies."""


def measure(folder: Path, area: int, copies: int) -> Failover:
    """Write to every extent, kill the primary, and promote a standby. Raises AssertionError."""
    with sparse(folder, area, ("a", "b", "c")[:copies]) as volume:
        touch_extents(uri(volume), area, WRITTEN)
        write_back(*(node.file for node in volume.nodes.values()))
        touch_extents(uri(volume), area)  # the first extents may have left the log meanwhile
        volume.primary.end()
        began = time.monotonic()
        volume.promote("b")
        with volume.client() as client:
            assert client.write(area - BLOCK, os.urandom(BLOCK)) == client.flush() == 0
        first_write = time.monotonic() - began

        def third_in_sync() -> bool:
            state = volume.primary.state
            third = state.members.get("c") if state else None
            return third is not None and third.counts and third.phase == "streaming"

        in_sync = when(volume, third_in_sync, "c is in sync") - began if copies > 2 else None
    return Failover(area, copies, first_write, in_sync)
