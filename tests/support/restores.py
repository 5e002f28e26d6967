"""Images to restore, made with the product's own writer."""

from datetime import UTC, datetime
from pathlib import Path

from holdfast.ids import uuid7
from holdfast.local.volume_image.archive import archive_bytes
from holdfast.local.volume_image.image import Image, Manifest, Piece, VolumeInfo, split


def manifest_of(sizes: dict[str, int]) -> Manifest:
    """Of the group `orders` of another cluster."""
    volumes = [VolumeInfo(name=name, uuid=uuid7(), size=n, epoch=41) for name, n in sizes.items()]
    cut_at = datetime(2026, 1, 5, 2, tzinfo=UTC)
    return Manifest(cluster="lost", group="orders", node="old", cut_at=cut_at, volumes=volumes)


def exported(path: Path, contents: dict[str, bytes]) -> Path:
    """An archive with these volumes."""
    manifest = manifest_of({name: len(data) for name, data in contents.items()})
    extents = {name: [(0, len(data))] for name, data in contents.items()}
    pieces = (
        Piece(name, offset, data[offset : offset + length])
        for name, data in contents.items()
        for offset, length in split(extents[name])
    )
    path.write_bytes(b"".join(archive_bytes(Image(manifest, pieces), extents)))
    return path
