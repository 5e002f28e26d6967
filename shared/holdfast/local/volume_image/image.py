"""What the two forms of an image share: the manifest, the pieces of data, the checksums."""

import struct
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Annotated, NamedTuple

import msgspec
import xxhash
from msgspec import Meta

from holdfast.errors import HoldfastError
from holdfast.events.fields import Epoch, FlushProblem, GroupName, NodeName, VolumeName
from holdfast.prose import Bounded

FORMAT = 1
MANIFEST = "manifest.json"
CHECKSUMS = "checksums.json"
MAX_JSON = 1 << 20
BLOCK = 64 * 1024
"""Bytes. Pieces begin at multiples of it, and the checksum leaves out blocks of zeroes."""
PIECE = 16 * BLOCK
"""Bytes that a piece has at most."""
_ZEROES = bytes(BLOCK)

Extent = tuple[int, int]
"""Offset and length."""


class BadImage(HoldfastError):
    """An image is damaged, truncated or unreadable, or a file is no image."""


class VolumeInfo(msgspec.Struct, frozen=True, kw_only=True):
    """One volume of an image."""

    name: VolumeName
    uuid: Annotated[str, Meta(max_length=36)]
    size: Annotated[int, Meta(gt=0, lt=1 << 60)]
    epoch: Epoch

    @property
    def file(self) -> str:
        """The name of its raw file."""
        return f"{self.name}.raw"


class Manifest(Bounded, frozen=True, kw_only=True):
    """What an image holds. All its volumes are from one cut."""

    holdfast_image: int = FORMAT
    cluster: Annotated[str, Meta(max_length=200)]
    group: GroupName
    node: NodeName
    """Whose copies were read."""
    cut_at: Annotated[datetime, Meta(tz=True)]
    volumes: Annotated[list[VolumeInfo], Meta(min_length=1, max_length=64)]
    flushed: bool | None = None
    """True means that the image has every write from before its request, and False that the flush
    has failed. None means that no flush was possible, because a guest has no agent or a version
    before 2.0.0 made the image."""
    flush_problem: FlushProblem = ""


class Piece(NamedTuple):
    """Data of a volume. What no piece covers is zeroes; a piece may hold zeroes too."""

    volume: str
    offset: int
    data: bytes


class Image(NamedTuple):
    """An image that is being read."""

    manifest: Manifest
    pieces: Iterator[Piece]
    """By the manifest's order of volumes, then by offset. The data is proved sound only when the
    iteration has ended without BadImage, so verify an image before writing any of it."""


class Checksums:
    """XXH3-128 of the manifest's file, and of each volume's blocks that are not all zeroes, each
    after its offset. Holes cost no time that way, and a copy may have other holes."""

    def __init__(self, manifest: Manifest, encoded: bytes) -> None:
        self._manifest = manifest
        self._of_manifest = xxhash.xxh3_128_hexdigest(encoded)
        self._hashes = {volume.name: xxhash.xxh3_128() for volume in manifest.volumes}

    def add(self, piece: Piece) -> None:
        """Count the next piece of its volume."""
        digest = self._hashes[piece.volume]
        for start, block in data_blocks(piece.data):
            digest.update(struct.pack(">Q", piece.offset + start))
            digest.update(block)

    def by_file(self) -> dict[str, str]:
        """The checksums of what was counted."""
        volumes = {one.file: self._hashes[one.name].hexdigest() for one in self._manifest.volumes}
        return {MANIFEST: self._of_manifest, **volumes}

    def compare(self, stored: bytes, place: str) -> None:
        """Raise BadImage unless the content of the file CHECKSUMS agrees."""
        try:
            expected = msgspec.json.decode(stored, type=dict[str, str])
        except (ValueError, RecursionError) as error:
            raise damaged(place, f"{CHECKSUMS} cannot be read ({error})") from error
        for file, checksum in self.by_file().items():
            if expected.get(file) != checksum:
                raise damaged(place, f"{file} does not match its checksum")


def data_blocks(data: bytes) -> Iterator[tuple[int, memoryview]]:
    """The blocks that are not all zeroes, each with its offset in `data`."""
    whole = memoryview(data)
    for start in range(0, len(data), BLOCK):
        if not _ZEROES.startswith(block := whole[start : start + BLOCK]):
            yield start, block


def aligned(extents: Iterable[Extent], size: int) -> list[Extent]:
    """Ascending extents of a volume, widened to whole blocks and joined.

    The unit grows with the volume, so that the result has at most 2**18 extents.
    """
    unit = BLOCK << ((size - 1) // (BLOCK << 19)).bit_length()
    joined: list[Extent] = []
    for offset, length in extents:
        start, end = offset // unit * unit, min(size, -(-(offset + length) // unit) * unit)
        if joined and start <= sum(joined[-1]):
            start = joined.pop()[0]
        joined.append((start, end - start))
    return joined


def split(extents: Iterable[Extent]) -> Iterator[Extent]:
    """The same bytes in extents of at most PIECE."""
    for offset, length in extents:
        for start in range(offset, offset + length, PIECE):
            yield start, min(PIECE, offset + length - start)


def encode(document: Manifest | dict[str, str]) -> bytes:
    """The content of the file MANIFEST or CHECKSUMS."""
    return msgspec.json.format(msgspec.json.encode(document)) + b"\n"


class _Version(msgspec.Struct):
    holdfast_image: int


def decode_manifest(encoded: bytes, place: str) -> Manifest:
    """Raises BadImage."""
    try:
        if (version := msgspec.json.decode(encoded, type=_Version).holdfast_image) != FORMAT:
            raise BadImage(
                f"the image has format {version}, and this version reads format {FORMAT}",
                place=place,
                cure="use the version of Holdfast that wrote it, or a later one",
            )
        manifest = msgspec.json.decode(encoded, type=Manifest)
    except (ValueError, RecursionError) as error:
        raise damaged(place, f"{MANIFEST} cannot be read ({error})") from error
    if len({volume.name for volume in manifest.volumes}) < len(manifest.volumes):
        raise damaged(place, f"{MANIFEST} names a volume twice")
    return manifest


def damaged(place: str, how: str) -> BadImage:
    """The error for an image that is not as it was written."""
    return BadImage(
        f"the image is damaged: {how}",
        place=place,
        cure="fetch it again, byte for byte, or use another snapshot or backup",
    )


def unreadable(place: str, error: OSError) -> BadImage:
    """The error for an image that cannot be opened or read."""
    return BadImage(
        f"cannot be read: {error.strerror}",
        place=str(error.filename or place),
        cure="name a file of `holdfast volume export` that this user may read",
    )
