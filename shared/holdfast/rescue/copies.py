"""What the files beside a replicated copy say of it, without its service and its record."""

import contextlib
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Annotated

import msgspec

from holdfast.errors import HoldfastError
from holdfast.rescue import files

LAST_KNOWN = "last_known.json"
FILES = ("superblock", "instance", LAST_KNOWN)


class Unshared(msgspec.Struct, frozen=True, kw_only=True):
    """The writes that a copy has and another member lacks. What is not known is None."""

    since: datetime | None = None
    until: datetime | None = None
    size: Annotated[int, msgspec.Meta(ge=0, le=1 << 62)] | None = None
    """The bytes that clients have written, counted every few seconds."""


class LastKnown(msgspec.Struct, frozen=True, kw_only=True):
    """What the cluster said last of the copy `instance`. Times are wall times."""

    instance: str = ""
    in_sync: bool = False
    behind_since: str = ""
    complete_at: dict[str, str] = {}
    """By member at another site than the primary: up to when it has every write."""
    unusable: str = ""
    unshared: dict[str, Unshared] | None = None
    """By member that lacks them. A stored copy may lack this."""


class Copy(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of a superblock that a rescue goes by, and the other files."""

    uuid: str
    member: str
    size: int
    epoch: int = 0
    primary: str = ""
    boot: str = ""
    clean: bool = True
    intact: bool = True
    stale: bool = False
    fresh: bool = False
    resyncing: bool = False
    fallback: bool = False
    instance: str = ""
    known: LastKnown = LastKnown()

    def obstacle(self) -> str:
        """Why it holds no state of the volume, not even an old one; else empty."""
        if self.fresh:
            return "it has never been complete"
        if self.resyncing and not self.fallback:
            return "its resync is not complete, and there is no undo log to go back with"
        return self.known.unusable

    def lacked_by(self, member: str) -> Unshared | None:
        """The writes that only this copy has, compared with that of `member`."""
        if self.known.unshared is None:
            return Unshared() if self.primary == self.member else None
        return self.known.unshared.get(member)


def parse(found: Mapping[str, str]) -> Copy | None:
    """From the texts of FILES. None if the superblock or the id is missing or damaged."""
    instance, known = found.get("instance", "").strip(), LastKnown()
    try:
        copy = msgspec.json.decode(found.get("superblock", "").partition("\n")[2], type=Copy)
    except ValueError:
        return None
    with contextlib.suppress(ValueError):
        known = msgspec.json.decode(found.get(LAST_KNOWN, ""), type=LastKnown)
    known = known if known.instance == instance else LastKnown()
    return msgspec.structs.replace(copy, instance=instance, known=known) if instance else None


def read(folder: Path) -> Copy | None:
    """As `parse`, from the volume's folder of storage_replication."""
    found = {}
    for name in FILES:
        with contextlib.suppress(OSError):
            found[name] = (folder / name).read_text("utf-8", "replace")
    return parse(found)


def last_known(folder: Path) -> LastKnown:
    """Empty if the file is missing or damaged."""
    try:
        return files.load(folder / LAST_KNOWN, LastKnown) or LastKnown()
    except HoldfastError:
        return LastKnown()
