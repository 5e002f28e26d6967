"""A member's superblock: identity, epoch and geometry, read before any other file."""

import zlib

import msgspec

from holdfast.errors import HoldfastError
from holdfast.storage_replication.interfaces import Store

NAME = "superblock"
FORMAT = 1
_MAGIC = b"holdfast-superblock"
_CURE = (
    "unless a newer Holdfast wrote it, remove this member, move its folder away, "
    "and add it with --overwrite"
)


class DiskRefused(HoldfastError):
    """A member's files cannot be used as they are. Says which, why, and what to do."""


class Geometry(msgspec.Struct, frozen=True, kw_only=True):
    """Sizes in bytes, powers of two, each a multiple of the next."""

    extent: int = 4 << 20
    """One bit of the activity log."""
    chunk: int = 64 << 10
    """One bit of a dirty map; one record of an undo log."""
    block: int = 4 << 10
    """What is hashed, and sent if the hashes differ."""

    def extents(self, size: int) -> int:
        """How many a volume of that size has."""
        return -(-size // self.extent)

    def extents_of(self, offset: int, length: int) -> range:
        """The extents that a range of bytes touches."""
        return range(offset // self.extent, (offset + length - 1) // self.extent + 1)

    def chunks(self, size: int) -> int:
        """How many a volume of that size has."""
        return -(-size // self.chunk)


class Superblock(msgspec.Struct, frozen=True, kw_only=True):
    """One member's state; replaced as a whole."""

    format: int = FORMAT
    uuid: str
    member: str
    size: int
    """Of the volume, in bytes."""
    geometry: Geometry = Geometry()
    epoch: int = 0
    """The highest accepted; lower ones are refused for good."""
    primary: str = ""
    """Whose epoch that is."""
    boot: str = ""
    """The boot in which the data was last open: while it lasts, so does the page cache."""
    clean: bool = True
    """Closed with everything durable."""
    intact: bool = True
    """Nothing that this member said it had applied is lost. False after a power loss, until it has
    been compared with a primary."""
    stale: bool = False
    """The copy has gone back in time: any block may differ, until all have been compared."""
    keeping: bool = False
    """The copy may hold the only version of some data, so its next undo log is kept (V10)."""
    loss_epoch: int = 0
    """Of the last promotion that is known to have given up acknowledged writes."""
    fresh: bool = False
    """The copy has never been in sync, so it has no state to go back to."""
    sampled: bool = False
    """The samples of `generation` describe the data. A version that writes without withdrawing
    them drops this field."""
    resyncs: int = 0
    """How many resyncs have begun; numbers the undo log."""
    resyncing: bool = False
    """The data is between two states: not usable."""
    fallback: bool = False
    """While `resyncing`: the undo log leads back to the last consistent state."""
    maps: dict[str, int] = {}
    """Member: the epoch at which this node, as primary, has kept its dirty map without a gap."""
    copies: dict[str, str] = {}
    """Member: which copy of it (`control.Member.instance`) that map is about."""


def load(store: Store, place: str) -> Superblock | None:
    """None: this folder holds no member. Raises DiskRefused, OSError. `place` is for messages."""
    raw = store.read(NAME)
    if raw is None:
        return None
    head, _, body = raw.partition(b"\n")
    if head != _head(body):
        raise DiskRefused("its checksum is wrong", place=f"{place}/{NAME}", cure=_CURE)
    try:
        found = msgspec.json.decode(body, type=Superblock)
    except msgspec.DecodeError as error:
        raise DiskRefused(str(error), place=f"{place}/{NAME}", cure=_CURE) from error
    if found.format != FORMAT:
        raise DiskRefused(
            f"format {found.format}, this Holdfast knows {FORMAT}",
            place=f"{place}/{NAME}",
            cure=_CURE,
        )
    return found


def save(store: Store, superblock: Superblock) -> None:
    """Durable on return. Raises OSError."""
    body = msgspec.json.encode(superblock)
    store.replace(NAME, _head(body) + b"\n" + body)


def _head(body: bytes) -> bytes:
    return b"%s %08x" % (_MAGIC, zlib.crc32(body))
