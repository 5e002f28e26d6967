"""What repairs have saved in the primary's state folder.

`repair.N.data` holds every version of every repaired range, as raw bytes. `repair.N` says in JSON
where each is. It is written once the data is durable, and before anything is overwritten.
"""

import errno
import zlib

import msgspec

from holdfast.storage_replication.interfaces import BlockFile, Store

MAX_KEPT = 32

Versions = dict[str, bytes | None]
"""The content of one range, by the name of its copy; None: unreadable there."""


class Piece(msgspec.Struct, frozen=True):
    """A range of the volume."""

    offset: int
    length: int
    versions: dict[str, tuple[int, int] | None]
    """By copy: the position in the data file, and the CRC-32; None: it was unreadable."""


class Saved(msgspec.Struct, frozen=True, kw_only=True):
    """One repair."""

    number: int
    source: str
    """The copy whose content was taken; empty: the majority's, block by block."""
    targets: list[str]
    """The copies that it may overwrite."""
    pieces: list[Piece] = []
    finished: bool = False
    """False: it, or its undo, may have been interrupted, and a copy may hold any saved version."""
    undone: bool = False


def name(number: int) -> str:
    """Of the file that describes a repair."""
    return f"repair.{number}"


def data_name(number: int) -> str:
    """Of the file with its data."""
    return f"{name(number)}.data"


def numbers(store: Store) -> list[int]:
    """Of the repairs that are kept, the oldest first. Raises OSError."""
    return [number for number in range(1, MAX_KEPT + 1) if store.read(name(number)) is not None]


def latest(store: Store) -> Saved | None:
    """The last repair that was not undone. Raises OSError."""
    for number in reversed(numbers(store)):
        try:
            saved = msgspec.json.decode(store.read(name(number)) or b"", type=Saved)
        except msgspec.DecodeError as error:
            raise OSError(errno.EBADMSG, f"{name(number)} is damaged: {error}") from error
        if not saved.undone:
            return saved
    return None


def keep(store: Store, saved: Saved) -> None:
    """Durable on return. Raises OSError."""
    store.replace(name(saved.number), msgspec.json.encode(saved))


def write(file: BlockFile, at: int, offset: int, length: int, versions: Versions) -> Piece:
    """Write the versions one after the other from `at` on, `length` bytes each. Raises OSError."""
    places: dict[str, tuple[int, int] | None] = dict.fromkeys(versions)
    for index, (copy, data) in enumerate(versions.items()):
        if data is not None:
            file.pwrite(at + index * length, data)
            places[copy] = at + index * length, zlib.crc32(data)
    return Piece(offset, length, places)


def read(file: BlockFile, number: int, piece: Piece) -> Versions:
    """What `write` wrote. Raises OSError."""
    versions: Versions = dict.fromkeys(piece.versions)
    for copy, place in piece.versions.items():
        if place is not None:
            within = place[0] + piece.length <= file.size
            data = bytes(file.pread(place[0], piece.length)) if within else b""
            if not within or zlib.crc32(data) != place[1]:
                raise OSError(errno.EBADMSG, f"{data_name(number)} is damaged or missing")
            versions[copy] = data
    return versions
