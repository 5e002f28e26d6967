"""The operator's copies of the cluster file: whether one is stale, and keeping one current."""

import asyncio
import contextlib
from collections.abc import Sequence
from pathlib import Path

import msgspec

from holdfast.applied.signed import digest
from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.config import ClusterFile
from holdfast.config.comparison import changes
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.wire.configurations import SLOTS

COPY, SEEN = "cluster.toml", "seen-configurations"
"""In the folder with the operator's keys: the cluster file of `holdfast init`, and the digests of
the configurations that this operator has had in a file."""
BASE = "cluster.toml.base"
"""The digest of that cluster file when it was last known to be the one in use."""


class Stale(msgspec.Struct, frozen=True, kw_only=True):
    """A file that was made from configuration `base`, and would undo later changes of `keys`."""

    base: int
    keys: list[str]
    unseen: bool
    """The operator has never had the configuration in use, so he cannot mean to undo it."""


def note(folder: Path, text: bytes | None) -> None:
    """Remember that the operator has this text; None: only begin to remember."""
    note_seen(folder, text)
    with contextlib.suppress(OSError, HoldfastError):
        if text is not None and (folder / COPY).read_bytes() == text:
            write(folder / BASE, f"{digest(text)}\n")


def note_seen(folder: Path, text: bytes | None) -> None:
    """The same of a text that is not in use yet."""
    digests = seen(folder) or []
    if text is not None and digest(text) not in digests:
        digests.append(digest(text))
    with contextlib.suppress(HoldfastError):  # a read-only folder gets warnings, not refusals
        write(folder / SEEN, "".join(f"{one}\n" for one in digests[-SLOTS:]).encode())


def is_base(folder: Path, text: bytes) -> bool:
    """Whether the file of `holdfast init` had this text when it was last the one in use."""
    try:
        return (folder / BASE).read_text("ascii", "replace").strip() == digest(text)
    except OSError:
        return False


def seen(folder: Path) -> list[str] | None:
    """The digests of the texts that the operator has had; None: nobody has kept them."""
    try:
        return (folder / SEEN).read_text("ascii", "replace").split()
    except OSError:
        return None


def follow(folder: Path, old: bytes, new: bytes) -> None:
    """Bring the file of `holdfast init` along, unless it has edits that are not applied."""
    with contextlib.suppress(OSError, HoldfastError):
        if (folder / COPY).read_bytes() == old:
            write((folder / COPY).resolve(), new)
            note(folder, new)


async def earlier(bus: Bus, now: configurations.Revision) -> dict[int, ClusterFile]:
    """The remembered configurations but for the one in use, by number. Raises HoldfastError."""
    numbers = [one.number for one in now.history if one.digest != now.digest]
    found = {}
    for known in await asyncio.gather(*(configurations.fetch(bus, number) for number in numbers)):
        with contextlib.suppress(HoldfastError):
            found[known.number] = known.cluster()
    return found


async def stale(
    bus: Bus, folder: Path, now: configurations.Revision, new: ClusterFile
) -> Stale | None:
    """What applying `new` would undo, if it is more like an earlier configuration than this one."""
    found = undone(now.cluster(), await earlier(bus, now), new)
    if found is None:
        return None
    had = seen(folder)
    return Stale(base=found[0], keys=found[1], unseen=had is not None and now.digest not in had)


def undone(
    now: ClusterFile, earlier: dict[int, ClusterFile], new: ClusterFile
) -> tuple[int, list[str]] | None:
    """The earlier configuration nearest to `new`, and the later changes that `new` lacks. Pure."""
    edits = {number: _keys(old, new) for number, old in earlier.items()}
    base = min(edits, key=lambda number: (len(edits[number]), -number), default=None)
    if base is None or len(edits[base]) >= len(_keys(now, new)):
        return None
    keys = [key for key in _keys(earlier[base], now) if not _touched(key, edits[base])]
    return (base, keys) if keys else None


def agreed(base: ClusterFile, new: ClusterFile, files: Sequence[ClusterFile]) -> bool:
    """Whether each of `files` has all that `new` changes in `base`. Pure."""
    changed, others = _keys(base, new), [key for file in files for key in _keys(new, file)]
    return not any(_touched(key, others) for key in changed)


def _keys(old: ClusterFile, new: ClusterFile) -> list[str]:
    """Name what differs. A new order gets its own name, or it would cover the table's entries."""
    return [
        ".".join(change.key) + (" (order)" if change.reordered else "")
        for change in changes(old, new)
    ]


def _touched(key: str, edits: Sequence[str]) -> bool:
    return any(f"{key}.".startswith(f"{one}.") or one.startswith(f"{key}.") for one in edits)
