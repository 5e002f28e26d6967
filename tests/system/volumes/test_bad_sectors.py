"""A primary on a block device that has an unreadable sector, and a replica that has the data.

The device is a loop device over nbdfuse over nbdkit. As on a real disk, the sector fails every
read until it is written.
"""

import errno
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest

from holdfast.nbd_protocol import Command
from holdfast.storage_replication.engine.ports import DiskFailed, RangeRecovered
from tests.support.replicated import MIB, Volume, running
from tests.system.volumes.nbdkit_device import nbdkit_device

pytestmark = pytest.mark.volumes
SIZE = 16 * MIB
BLOCK = 4096
BAD = MIB + 5 * BLOCK + 512
"""The first byte of the sector."""
DATA = Random(1).randbytes(MIB)
"""The volume's second megabyte."""


@dataclass(frozen=True)
class Disk:
    """The sector at BAD is unreadable while the file `damaged` exists."""

    device: Path
    image: Path
    damaged: Path

    def damage(self) -> None:
        """Destroy the sector's content, and drop what the kernel has cached of the device."""
        with self.image.open("r+b") as image:
            image.seek(BAD)
            image.write(bytes(512))
        self.damaged.touch()
        below = Path(f"/sys/block/{self.device.name}/loop/backing_file").read_text().strip()
        for layer in (Path(below), self.device):
            with layer.open("rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                with pytest.raises(OSError, match="Input/output error"):
                    os.pread(file.fileno(), 1, BAD)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    image, damaged = tmp_path / "image", tmp_path / "damaged"
    with image.open("wb") as file:
        file.truncate(SIZE)
    hit = f"[ $4 -le {BAD} ] && [ $(($4 + $3)) -gt {BAD} ]"
    plugin = (
        "eval",
        f"get_size=echo {SIZE}",
        f"pread=if [ -e {damaged} ] && {hit}; then echo EIO >&2; exit 1; fi; "
        f"dd if={image} skip=$4 count=$3 bs=1M iflag=count_bytes,skip_bytes status=none",
        f"pwrite=dd of={image} seek=$4 bs=1M conv=notrunc oflag=seek_bytes status=none; "
        f"if {hit}; then rm -f {damaged}; fi",
        "flush=true",
    )
    with nbdkit_device(tmp_path, *plugin) as device:
        yield Disk(device, image, damaged)


@pytest.fixture
def volume(tmp_path: Path, disk: Disk) -> Iterator[Volume]:
    """In sync, with DATA on both disks."""
    with running(Volume(tmp_path, size=SIZE, devices={"a": disk.device})) as made:
        made.settled()
        with made.client() as client:
            assert client.write(MIB, DATA) == client.flush() == 0
        yield made


@pytest.mark.parametrize(
    ("offset", "length"),
    [(BAD - 512, BLOCK), (BAD + 7, 100), (MIB, MIB)],
    ids=["the block", "a part of it", "a megabyte around it"],
)
def test_an_unreadable_block_is_served_from_the_replica_and_rewritten(
    volume: Volume, disk: Disk, offset: int, length: int
) -> None:
    disk.damage()
    with volume.client() as client:
        assert client.read(offset, length) == DATA[offset - MIB :][:length]
        assert client.flush() == 0
    (recovered,) = volume.primary.soon(RangeRecovered)
    assert recovered.member == "b"
    assert recovered.offset <= BAD < recovered.offset + recovered.length
    assert not disk.damaged.exists()
    assert disk.image.read_bytes()[MIB : 2 * MIB] == DATA
    assert volume.record.in_sync == {"a", "b"}
    assert not volume.primary.happened(DiskFailed)


def test_without_a_replica_only_the_unreadable_block_fails(volume: Volume, disk: Disk) -> None:
    volume.nodes["b"].end()
    volume.until(lambda: volume.record.in_sync == {"a"}, "the replica is taken out")
    disk.damage()
    with volume.client() as client:
        assert client.call(Command.READ, BAD, 512)[0] == errno.EIO
        assert client.read(MIB, BLOCK) == DATA[:BLOCK]
        assert client.write(0, b"more") == client.flush() == 0
    assert not volume.primary.happened(DiskFailed)
