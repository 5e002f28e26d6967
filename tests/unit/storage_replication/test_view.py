"""The chunks of a view, against a plain copy of the content at the cut."""

import errno
from random import Random
from types import SimpleNamespace

import pytest

from holdfast.storage_replication.engine.view import LEAST_ROOM, View, ViewedFile
from tests.simulation.volumes.views import MemoryScratch

MIB = 1 << 20


class Data(MemoryScratch):
    """A volume's file. `meanwhile` runs in the middle of the next read, as the event loop may."""

    meanwhile = None

    def pread(self, offset, length):
        assert offset + length <= len(self.memory)
        head = super().pread(offset, length // 2)
        meanwhile, self.meanwhile = self.meanwhile, None
        if meanwhile is not None:
            meanwhile()
        return head + super().pread(offset + len(head), length - len(head))

    def prefetch(self, offset, length):
        assert offset + length <= len(self.memory)

    def zero(self, offset, length, punch):
        self.punch(offset, length)


def viewed(data, size, chunk):
    disk, saved = SimpleNamespace(file=data), MemoryScratch(size)
    file, view = ViewedFile(disk, lambda: None), View(data, size, chunk, saved, MemoryScratch(size))
    file.cut(view)
    return disk, view, saved


@pytest.mark.parametrize("seed", range(40))
def test_a_view_is_its_cut_and_its_own_writes(seed):
    random = Random(seed)
    chunk, size = random.choice((512, 2048)), random.randrange(1, 200) * 512
    data = Data(size + 4096)

    def some(limit):
        offset = random.randrange(limit)
        offset -= offset % random.choice((1, chunk))
        return offset, min(random.choice((1, 600, chunk, 3 * chunk, 20 * chunk)), limit - offset)

    def change():
        offset, length = some(len(data.memory))
        if random.random() < 0.3:
            disk.file.zero(offset, length, True)
        else:
            disk.file.pwrite(offset, random.randbytes(length))

    for offset, length in (some(size) for _ in range(5)):
        data.pwrite(offset, random.randbytes(length))
    expected = data.memory[:size]
    disk, view, _ = viewed(data, size, chunk)
    for _ in range(60):
        change()
        data.meanwhile = random.choice((None, change))
        (offset, length), kind, volume = some(size), random.random(), bytes(data.memory)
        if kind < 0.3:
            written = random.randbytes(length) if kind < 0.2 else None
            racing = data.meanwhile is not None
            view.write(offset, written) if written else view.zero(offset, length)
            expected[offset : offset + length] = written or bytes(length)
            assert racing or data.memory == volume
        offset, length = some(size)
        assert view.read(offset, length) == expected[offset : offset + length]
        data.meanwhile, end = None, offset + length
        for count, _, zero in view.extents(offset, length):
            assert 0 < count <= end - offset
            assert not zero or expected[offset : offset + count] == bytes(count)
            offset += count
    assert view.read(0, size) == expected
    disk.file.remove(view)
    assert disk.file is data


def test_holes_stay_holes_and_take_no_space():
    data = Data(MIB)
    data.pwrite(8192, b"x" * 4096)
    disk, view, _ = viewed(data, MIB, 4096)
    disk.file.pwrite(0, b"y" * MIB)
    assert view.stored == 4096
    hole, full = (True, True), (False, False)
    assert view.extents(0, MIB) == [(8192, *hole), (4096, *full), (MIB - 12288, *hole)]


@pytest.mark.slow
def test_one_block_status_covers_a_long_run_of_data_and_finds_its_end():
    data = Data(4 * MIB)
    data.pwrite(0, b"x" * 2 * MIB)
    data.hole = lambda offset, length: 0 if offset < 2 * MIB else length
    _, view, saved = viewed(data, 4 * MIB, 512)
    saved.hole = lambda offset, length: length
    (full, _, _), (hole, _, zero) = view.extents(0, 4 * MIB)
    assert 2 * MIB <= full <= 2.125 * MIB
    assert (full + hole, zero) == (4 * MIB, True)


def test_a_trim_that_fills_the_disk_breaks_the_view_and_not_the_volume():
    data = Data(16 * MIB)
    data.pwrite(0, b"x" * 16 * MIB)
    disk, view, saved = viewed(data, 16 * MIB, 65536)
    saved.room = lambda: LEAST_ROOM + 6 * MIB - view.stored
    disk.file.zero(0, 16 * MIB, True)
    assert not any(data.memory[::512])
    assert (view.stored, "too little space" in view.broken) == (8 * MIB, True)
    for request in (view.read, view.extents, view.zero):
        with pytest.raises(OSError, match="too little space") as raised:
            request(0, 1)
        assert raised.value.errno == errno.EIO


def test_a_volume_on_a_full_disk_takes_the_space_of_its_view():
    data = Data(4096)
    data.pwrite(0, b"old")
    disk, view, saved = viewed(data, 4096, 512)
    data.full, saved.empty = True, lambda: setattr(data, "full", False)
    disk.file.pwrite(0, b"new")
    assert (data.memory[:3], "disk is full" in view.broken) == (b"new", True)
