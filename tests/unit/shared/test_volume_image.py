"""Images: they come back as written, also through tar, and no damage goes unnoticed."""

import gzip
import io
import os
import subprocess
import tarfile
from datetime import UTC, datetime
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.local.volume_image.archive import archive_bytes, read_archive
from holdfast.local.volume_image.folder import open_image, write_folder
from holdfast.local.volume_image.image import (
    BLOCK,
    BadImage,
    Image,
    Manifest,
    Piece,
    VolumeInfo,
    aligned,
    split,
)

QUICK = settings(max_examples=60, derandomize=True, deadline=None, database=None)
SMALL = {"data": (3 * BLOCK + 4096, [(5, 10), (3 * BLOCK, 4096)]), "empty": (8192, [])}


def image_of(volumes):
    """`volumes`: by name, the size and the extents with data."""
    manifest = Manifest(
        cluster="shop",
        group="database",
        node="beta",
        cut_at=datetime(2026, 1, 1, tzinfo=UTC),
        volumes=[
            VolumeInfo(name=n, uuid="", size=size, epoch=1) for n, (size, _) in volumes.items()
        ],
    )
    extents = {name: aligned(found, size) for name, (size, found) in volumes.items()}
    pieces = [
        Piece(name, offset, Random(offset).randbytes(length))
        for name in volumes
        for offset, length in split(extents[name])
    ]
    return manifest, pieces, extents


def archive_of(volumes):
    manifest, pieces, extents = image_of(volumes)
    return b"".join(archive_bytes(Image(manifest, iter(pieces)), extents))


def read(archive):
    image = read_archive(io.BytesIO(archive), "test")
    return image.manifest, list(image.pieces)


def read_path(path):
    with open_image(path) as image:
        return image.manifest, list(image.pieces)


@st.composite
def volumes(draw):
    size = 4096 * draw(st.integers(1, 600))
    edges = sorted(draw(st.sets(st.integers(0, size), max_size=8)))
    return size, [(start, end - start) for start, end in zip(edges[::2], edges[1::2], strict=False)]


@QUICK
@given(st.dictionaries(st.sampled_from(["a", "b", "c" * 64]), volumes(), min_size=1))
def test_an_archive_holds_every_extent(volumes):
    manifest, pieces, extents = image_of(volumes)
    assert read(archive_of(volumes)) == (manifest, pieces)
    for name, (_, found) in volumes.items():
        for offset, length in found:
            assert any(a <= offset and offset + length <= a + n for a, n in extents[name])


def test_no_truncation_and_no_flipped_bit_gives_other_data():
    archive = archive_of(SMALL)
    whole, chance = read(archive), Random(1)
    for at in [*range(0, 3100, 7), *chance.sample(range(len(archive)), 300), len(archive) - 1]:
        with pytest.raises(BadImage):
            read(archive[:at])
        changed = bytearray(archive)
        changed[at] ^= 1 << chance.randrange(8)
        try:
            found = read(changed)
        except BadImage:
            continue
        assert found == whole, at  # padding


def test_tar_unpacks_a_large_empty_volume_from_a_small_archive(tmp_path):
    volumes = SMALL | {"huge": (500 << 30, [(400 << 30, 1)])}
    manifest, pieces, _ = image_of(volumes)
    (archive := tmp_path / "image.tar").write_bytes(archive_of(volumes))
    assert archive.stat().st_size < 2 << 20
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path], check=True, timeout=60)
    assert read_path(tmp_path) == (manifest, pieces)
    with tarfile.open(archive) as tar:
        assert tar.getmember("huge.raw").size == 500 << 30


def test_the_list_of_extents_stays_short_however_fragmented_a_volume_is():
    size = 16 << 40
    assert aligned([(0, 1), (BLOCK << 8, 1)], size) == [(0, size >> 19)]


def test_a_source_that_fails_at_its_end_leaves_an_archive_that_is_refused():
    manifest, pieces, extents = image_of(SMALL)

    def failing():
        yield from pieces
        raise TimeoutError

    written = io.BytesIO()
    with pytest.raises(TimeoutError):
        written.writelines(archive_bytes(Image(manifest, failing()), extents))
    with pytest.raises(BadImage, match="truncated"):
        read(written.getvalue())


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (gzip.compress, "compressed with gzip"),
        (lambda _: b"", "empty"),
        (lambda archive: archive[512:], "no image"),
        (lambda archive: archive.replace(b'image": 1', b'image": 2'), "format 2"),
        (lambda archive: archive.replace(b"\n", b"\r\n"), "damaged"),
    ],
)
def test_the_cause_is_named(change, said):
    with pytest.raises(BadImage, match=said):
        read(change(archive_of(SMALL)))


def test_a_folder_is_private_and_sparse_and_its_holes_do_not_matter(tmp_path):
    manifest, pieces, _ = image_of(SMALL)
    zeroes = Piece("data", BLOCK, bytes(2 * BLOCK))
    write_folder(tmp_path, Image(manifest, iter([pieces[0], zeroes, pieces[1]])), lambda _: None)
    raw = tmp_path / "data.raw"
    assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir()} == {0o600}
    assert 512 * raw.stat().st_blocks < 2 * BLOCK
    assert read_path(tmp_path) == (manifest, pieces)
    raw.write_bytes(raw.read_bytes())
    read_path(tmp_path)
    with raw.open("r+b") as file:
        os.pwrite(file.fileno(), b"x", 2 * BLOCK)
    with pytest.raises(BadImage, match=r"data\.raw does not match"):
        read_path(tmp_path)
    os.truncate(raw, BLOCK)
    with pytest.raises(BadImage, match=f"has {BLOCK} of"):
        read_path(tmp_path)
