"""Identifiers. An event's id is a UUIDv7: ids sort by creation and serve as trace ids."""

import itertools
import secrets
import time
from collections.abc import Callable
from datetime import UTC, datetime
from uuid import UUID

Mint = Callable[[], str]
"""Gives a fresh event id. Cores take one as an argument, so that a replay mints the same ids."""


def uuid7() -> str:
    """Return a UUIDv7 (RFC 9562): 48 bits of Unix milliseconds, then random bits.

    `uuid.uuid7` would keep a time in the future after the clock was set back, which `moment` reads.
    """
    milliseconds = time.time_ns() // 1_000_000
    value = (milliseconds & (1 << 48) - 1) << 80 | secrets.randbits(80)
    value = value & ~(0xF << 76) | 0x7 << 76
    value = value & ~(0x3 << 62) | 0x2 << 62
    return str(UUID(int=value))


def series(first: str) -> Mint:
    """Gives `first`, and then ids that follow from it and sort after it."""
    steps = itertools.count()
    return lambda: str(UUID(int=UUID(first).int + (next(steps) << 44)))


def moment(id: str) -> datetime | None:
    """When a UUIDv7 was made, by the clock of its maker; None for what is none."""
    try:
        value = UUID(id)
        return datetime.fromtimestamp((value.int >> 80) / 1000, UTC) if value.version == 7 else None
    except ValueError, OverflowError:
        return None
