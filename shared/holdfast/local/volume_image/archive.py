"""An image as a tar stream: the manifest, each volume as a sparse member, then the checksums.

Sparse members have GNU tar's format 1.0, which `tarfile` cannot write. Unchanged data gives
unchanged bytes, so that backup programs can deduplicate them.
"""

import tarfile
from collections.abc import Iterator, Mapping
from typing import BinaryIO

from holdfast.local.volume_image.image import (
    BLOCK,
    CHECKSUMS,
    MANIFEST,
    MAX_JSON,
    BadImage,
    Checksums,
    Extent,
    Image,
    Manifest,
    Piece,
    VolumeInfo,
    damaged,
    decode_manifest,
    encode,
    split,
    unreadable,
)

_RECORD = tarfile.BLOCKSIZE
_END = bytes(2 * _RECORD)
_MAX_EXTENTS = (1 << 18) + 1
_COMPRESSED = {
    b"\x1f\x8b": "gzip",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\xfd7zXZ": "xz",
    b"BZh": "bzip2",
}


def archive_bytes(image: Image, extents: Mapping[str, list[Extent]]) -> Iterator[bytes]:
    """The stream. The pieces must cover exactly each volume's `aligned` extents, `split`."""
    encoded = encode(image.manifest)
    checksums = Checksums(image.manifest, encoded)
    yield _small_member(MANIFEST, encoded)
    for volume in image.manifest.volumes:
        yield _sparse_head(volume, extents[volume.name])
        for _ in split(extents[volume.name]):
            piece = next(image.pieces)
            checksums.add(piece)
            yield piece.data
        yield bytes(-sum(length for _, length in extents[volume.name]) % _RECORD)
    # The source may still fail at its end, and then the stream must lack its checksums.
    if next(image.pieces, None) is not None:
        raise ValueError("there are more pieces than extents")
    yield _small_member(CHECKSUMS, encode(checksums.by_file())) + _END


def _header(name: str, size: int, kind: bytes = tarfile.REGTYPE) -> bytes:
    info = tarfile.TarInfo(name)
    info.size, info.mode, info.type = size, 0o600, kind
    # A size from 8 GiB on is binary in GNU's header. As a pax record, `tarfile` would misread it.
    header = bytearray(info.tobuf(tarfile.GNU_FORMAT))
    header[257:265] = tarfile.POSIX_MAGIC  # or GNU tar ignores the pax records
    header[148:156] = b" " * 8
    header[148:155] = b"%06o\0" % sum(header)
    return bytes(header)


def _padded(content: bytes) -> bytes:
    return content + bytes(-len(content) % _RECORD)


def _small_member(name: str, content: bytes, kind: bytes = tarfile.REGTYPE) -> bytes:
    return _header(name, len(content), kind) + _padded(content)


def _pax_records(volume: VolumeInfo) -> bytes:
    records = ""
    for key, value in {
        "major": 1,
        "minor": 0,
        "name": volume.file,
        "realsize": volume.size,
    }.items():
        line = f" GNU.sparse.{key}={value}\n"
        records += f"{len(line) + 2}{line}"  # a name has at most 64 characters, so two digits do
    return records.encode()


def _sparse_head(volume: VolumeInfo, extents: list[Extent]) -> bytes:
    listed = [*extents, (volume.size, 0)]
    numbers = "".join(f"{offset}\n{length}\n" for offset, length in listed)
    table = _padded(f"{len(listed)}\n{numbers}".encode())
    stored = len(table) + sum(length for _, length in extents)
    return (
        _small_member(f"PaxHeaders/{volume.file}", _pax_records(volume), tarfile.XHDTYPE)
        + _header(f"GNUSparseFile.0/{volume.file}", stored)
        + table
    )


def read_archive(stream: BinaryIO, place: str) -> Image:
    """Read a buffered file or pipe once, in order. `place` names it in errors. Raises BadImage."""
    reader = _Reader(stream, place)
    encoded = reader.first_member()
    manifest = decode_manifest(encoded, place)
    return Image(manifest, reader.pieces(manifest, Checksums(manifest, encoded)))


class _Reader:
    """Accepts only what `archive_bytes` writes."""

    def __init__(self, stream: BinaryIO, place: str) -> None:
        self._stream = stream
        self._place = place
        self._position = 0

    def first_member(self) -> bytes:
        start = self._read_up_to(_RECORD)
        if start.startswith(MANIFEST.encode() + b"\0"):
            return self._content(MANIFEST, start + self._read(_RECORD - len(start)))
        cure = "name a file of `holdfast volume export`, or a folder into which one was unpacked"
        problem = "this is no image of Holdfast" if start else "it is empty"
        for magic, program in _COMPRESSED.items():
            if start.startswith(magic):
                problem, cure = f"it is compressed with {program}", f"unpack it: `{program} -d`"
        raise BadImage(problem, place=self._place, cure=cure)

    def pieces(self, manifest: Manifest, checksums: Checksums) -> Iterator[Piece]:
        for volume in manifest.volumes:
            if self._content(f"PaxHeaders/{volume.file}") != _pax_records(volume):
                raise damaged(self._place, f"the header of {volume.file} is changed")
            self._size(f"GNUSparseFile.0/{volume.file}", self._read(_RECORD))
            for offset, length in split(self._extents(volume)):
                piece = Piece(volume.name, offset, self._read(length))
                checksums.add(piece)
                yield piece
            self._read(-self._position % _RECORD)
        checksums.compare(self._content(CHECKSUMS), self._place)
        self._read(len(_END))

    def _extents(self, volume: VolumeInfo) -> list[Extent]:
        wrong = damaged(self._place, f"the list of extents of {volume.file} is changed")

        def number(most: int) -> int:
            digits = b""
            while (byte := self._read(1)).isdigit() and len(digits) < 20:
                digits += byte
            if byte != b"\n" or not digits or int(digits) > most:
                raise wrong
            return int(digits)

        extents, end = [], 0
        for _ in range(number(_MAX_EXTENTS)):
            offset = number(volume.size)
            length = number(volume.size - offset)
            if offset < end or any(
                edge % BLOCK and edge != volume.size for edge in (offset, offset + length)
            ):
                raise wrong
            extents.append((offset, length))
            end = offset + length
        self._read(-self._position % _RECORD)
        return extents

    def _content(self, name: str, header: bytes = b"") -> bytes:
        size = self._size(name, header or self._read(_RECORD))
        if not 0 <= size <= MAX_JSON:
            raise damaged(self._place, f"{name} has {size} bytes")
        return self._read(size + -size % _RECORD)[:size]

    def _size(self, name: str, header: bytes) -> int:
        try:
            info = tarfile.TarInfo.frombuf(header, "ascii", "replace")
        except tarfile.HeaderError:
            info = None
        if info is None or info.name != name:
            raise damaged(self._place, f"{name} does not begin at byte {self._position - _RECORD}")
        return info.size

    def _read(self, count: int) -> bytes:
        if len(data := self._read_up_to(count)) < count:
            raise damaged(self._place, f"it is truncated after {self._position} bytes")
        return data

    def _read_up_to(self, count: int) -> bytes:
        try:
            data = self._stream.read(count)
        except OSError as error:
            raise unreadable(self._place, error) from error
        self._position += len(data)
        return data
