"""A data path serves its volume as a FUSE file, to a real kernel."""

import contextlib
import os
import random
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from holdfast.kinds.filesystem import tuning
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.volume.attaching import attach, device
from holdfast.kinds.volume.attaching.attachments import AttachmentStore
from holdfast.nbd_protocol import FUSE_SOCKET, OPEN_ENDED
from tests.support.data_path import DataPath, running
from tests.support.freezing import freeze
from tests.support.mounting import Mounted, cleared, need_mounts, own_link
from tests.system.volumes.tools import DEADLINE, run

SIZE = 16 << 20


@pytest.fixture
def path(tmp_path, monkeypatch):
    need_mounts("nbdfuse", "fusermount3")
    monkeypatch.setattr(device, "possible", lambda: False)
    with running(DataPath(tmp_path, size=SIZE)) as made:
        yield made


@contextlib.contextmanager
def attached(path, export="v1"):
    store = AttachmentStore(path.file.parent)
    known = attach.attach(store, "v1", export, str(path.socket), "")
    try:
        with contextlib.ExitStack() as stack:
            fd = os.open(known.path, os.O_RDWR | os.O_DIRECT)
            stack.callback(os.closerange, fd, fd + 1)  # without the error of a dead mount
            yield known, fd
    finally:
        attach.detach(store, known)
    assert not os.path.lexists(known.path)


def test_random_requests_agree_with_a_model(path):
    chance, model = random.Random(1), bytearray(SIZE)
    with attached(path) as (known, fd):
        assert (known.direct, os.fstat(fd).st_size) == (True, SIZE)
        for _ in range(200):
            offset = chance.randrange(SIZE)
            length = min(chance.randint(1, 1 << chance.randrange(23)), SIZE - offset)
            part = slice(offset, offset + length)
            assert os.pread(fd, length, offset) == model[part]
            if how := chance.choice(["", "", "", "", "", "--punch-hole", "--zero-range"]):
                run("fallocate", how, "-o", offset, "-l", length, known.path)
                model[part] = bytes(length)
            else:
                model[part] = chance.randbytes(length)
                assert os.pwrite(fd, model[part], offset) == length
    assert path.file.read_bytes() == model


def test_an_open_ended_file_ends_with_its_volume(path):
    with attached(path, f"v1{OPEN_ENDED}") as (_, fd):
        assert os.fstat(fd).st_size > SIZE
        assert os.pread(fd, 8, SIZE - 4) == bytes(4)
        with pytest.raises(OSError, match="No space"):
            os.pwrite(fd, b"xx", SIZE - 1)


def test_a_flush_fails_if_the_data_path_dies_before_it_answers(path):
    with attached(path) as (known, fd), ThreadPoolExecutor() as threads:
        os.fsync(fd)
        freeze(path.pid)
        flush = threads.submit(os.fsync, fd)
        path.kill()
        assert isinstance(flush.exception(DEADLINE), OSError)
        assert not attach.alive(known)
    path.start()
    with attached(path) as (known, _):
        assert known.direct, "the socket of the dead data path is replaced"
        assert path.stop() == 0
        assert not attach.alive(known)


def test_nbdfuse_serves_for_a_data_path_without_that_socket(path):
    os.unlink(f"{path.socket}{FUSE_SOCKET}")
    with attached(path) as (known, fd):
        assert (known.direct, attach.alive(known), os.pread(fd, 4, 0)) == (False, True, bytes(4))


def test_a_descriptor_that_is_no_mount_is_closed(path):
    ours, theirs = socket.socketpair()
    with ours, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.connect(f"{path.socket}{FUSE_SOCKET}")
        with theirs:
            socket.send_fds(client, [b"v1"], [theirs.fileno()])
        ours.settimeout(DEADLINE)
        assert ours.recv(1) == b""


@pytest.mark.slow
def test_the_page_cache_of_its_file_system_is_bounded(path, tmp_path):
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), volume="v1", type="ext4")
    mounted = Mounted(config, path.socket)
    with own_link("v1"), cleared(tmp_path):
        mounted.ok("start")
        number = mounted.root.stat().st_dev
        limit = Path(f"/sys/class/bdi/{os.major(number)}:{os.minor(number)}/max_bytes")
        found = int(limit.read_text()) if os.access(limit, os.W_OK) else None
        share = int(limit.with_name("max_ratio").read_text())
        mounted.ok("stop")
    if found is None:
        pytest.skip("this kernel has no limit for one device")
    assert share >= tuning.LEAST_SHARE
    if share > tuning.LEAST_SHARE:
        assert found < 2 * tuning.MOST_DIRTY, "the kernel keeps it as a share of the free memory"
