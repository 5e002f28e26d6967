"""An image as a folder: a kept snapshot, or an archive that was unpacked."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from holdfast.local.files import private, replace_durably
from holdfast.local.volume_image.archive import read_archive
from holdfast.local.volume_image.image import (
    CHECKSUMS,
    MANIFEST,
    MAX_JSON,
    Checksums,
    Extent,
    Image,
    Manifest,
    Piece,
    aligned,
    damaged,
    decode_manifest,
    encode,
    split,
    unreadable,
)
from holdfast.local.volume_image.sparse_file import SparseFile


@contextmanager
def open_image(path: Path) -> Iterator[Image]:
    """The image in a folder or an archive file, for one pass. Raises BadImage."""
    with ExitStack() as stack:
        try:
            if path.is_dir():
                encoded = _small(path / MANIFEST)
                manifest = decode_manifest(encoded, str(path))
                image = Image(manifest, _pieces(path, manifest, Checksums(manifest, encoded)))
            else:
                image = read_archive(stack.enter_context(path.open("rb")), str(path))
        except OSError as error:
            raise unreadable(str(path), error) from error
        yield image


def write_folder(folder: Path, image: Image, require_room: Callable[[int], None]) -> None:
    """Store an image durably in an empty folder. Raises OSError, and what the pieces raise.

    `require_room` gets the bytes of each write before it, and may raise.
    """
    encoded = encode(image.manifest)
    checksums = Checksums(image.manifest, encoded)
    piece = next(image.pieces, None)
    for volume in image.manifest.volumes:
        with open(folder / volume.file, "xb", buffering=0, opener=private) as raw:
            file = SparseFile(raw.fileno(), require_room)
            while piece is not None and piece.volume == volume.name:
                checksums.add(piece)
                file.write(piece.offset, piece.data)
                piece = next(image.pieces, None)
            file.finish(volume.size)
    replace_durably(folder / CHECKSUMS, encode(checksums.by_file()))
    replace_durably(folder / MANIFEST, encoded)


def _small(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(MAX_JSON)


def _pieces(folder: Path, manifest: Manifest, checksums: Checksums) -> Iterator[Piece]:
    try:
        stored = _small(folder / CHECKSUMS)
        for volume in manifest.volumes:
            with (folder / volume.file).open("rb", buffering=0) as file:
                fd = file.fileno()
                if (size := os.fstat(fd).st_size) != volume.size:
                    raise damaged(str(folder), f"{volume.file} has {size} of {volume.size} bytes")
                for offset, length in split(aligned(_data_extents(fd), size)):
                    piece = Piece(volume.name, offset, os.pread(fd, length, offset))
                    checksums.add(piece)
                    yield piece
    except OSError as error:
        raise unreadable(str(folder), error) from error
    checksums.compare(stored, str(folder))


def _data_extents(fd: int) -> Iterator[Extent]:
    end = 0
    while True:
        try:
            start = os.lseek(fd, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        end = os.lseek(fd, start, os.SEEK_HOLE)
        yield start, end - start
