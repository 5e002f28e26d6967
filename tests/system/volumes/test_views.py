"""Views in real data paths: on a device, on a disk that fills, of a huge volume, under a hold."""

import os
import signal
import time
from contextlib import contextmanager
from pathlib import Path
from random import Random

import psutil
import pytest

from holdfast.local.nbd_client import NbdClient
from holdfast.storage_replication.control import Bounds, Failed, Resize, ViewOrder, encode
from holdfast.storage_replication.engine.ports import MemberLost
from tests.support.loop_device import loop_device
from tests.support.replicated import MIB, PatientVolume, running
from tests.support.view_content import data_of
from tests.system.volumes.nbdkit_device import nbdkit_device
from tests.system.volumes.tools import need, run

pytestmark = pytest.mark.volumes
OLD = Random(1).randbytes(4 * MIB)


def step(node, name, step, **fields):
    return node.order(ViewOrder(id=node.volume.id(), view=name, step=step, **fields))


def opened(node, name="v", **fields):
    """A replica learns a moment after its primary that it is in sync."""

    def attempt():
        replies = [step(node, name, one, **fields) for one in ("prepare", "cut", "serve")]
        return None if isinstance(replies[-1], Failed) else replies[-1].view

    return node.volume.until(attempt, "a view opens")


def test_a_view_of_a_device_outlasts_a_resync_and_a_growth(tmp_path):
    need("nbdcopy")
    file = tmp_path / "device.raw"
    file.write_bytes(bytes(32 * MIB))
    with (
        loop_device(file) as device,
        running(PatientVolume(tmp_path, devices={"b": device})) as volume,
    ):
        a, b = volume.nodes["a"], volume.nodes["b"]
        with NbdClient(a.nbd, "v1") as client:
            client.write(MIB, OLD)
        volume.settled()
        view = opened(b)
        a.end()
        with a.file.open("r+b") as damaged:
            damaged.write(b"!" * 3 * MIB)
        volume.restart("a")
        volume.settled()
        a.done(Resize(id=volume.id(), size=32 * MIB))
        with NbdClient(a.nbd, "v1") as client:
            client.zero(3 * MIB, 20 * MIB)
            client.flush()
        volume.same()
        run("nbdcopy", f"nbd+unix:///v1?socket={view.socket}", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == bytes(MIB) + OLD + bytes(11 * MIB)


def test_a_hold_ends_by_itself_and_then_the_cut_does_not_count(tmp_path):
    with running(PatientVolume(tmp_path)) as volume, NbdClient(volume.primary.nbd, "v1") as client:
        volume.settled()
        for node in volume.nodes.values():
            opened(node, "in sync")
            step(node, "v", "prepare")
            began = time.monotonic()
            step(node, "v", "cut", hold=0.5)
            client.write(0, b"waits")
            assert time.monotonic() - began >= 0.49
            assert "took too long" in step(node, "v", "release").problem


def test_a_member_that_saves_chunks_from_a_slow_disk_stays_in_sync(tmp_path):
    chunks, bounds = range(0, 16 * MIB, MIB // 8), Bounds(member_timeout=3.0)
    with (
        nbdkit_device(tmp_path, "--filter=delay", "memory", "16M", "rdelay=50ms") as device,
        running(
            PatientVolume(tmp_path, bounds=bounds, fresh=True, devices={"b": device})
        ) as volume,
        volume.client() as client,
    ):
        volume.settled()
        assert client.write(0, OLD * 4) == client.flush() == 0
        for cached in (device, tmp_path / "mount/disk"):
            run("dd", f"if={cached}", "iflag=nocache", "count=0")
        view = opened(volume.nodes["b"])
        for offset in chunks:
            client.send_write(offset, b"n" * 4096)
        assert not any(client.reply() for _ in chunks)
        assert not volume.nodes["a"].happened(MemberLost)
        with NbdClient(view.socket, "v1") as old:
            assert old.read(0, MIB) == OLD[:MIB]


def test_a_view_that_is_closed_while_it_is_prepared_harms_nothing(tmp_path):
    with running(PatientVolume(tmp_path, ("a",))) as volume:
        a = volume.nodes["a"]
        for number in range(20):
            orders = (ViewOrder(id=-number, view="v", step=one) for one in ("prepare", "close"))
            a.send(b"".join(map(encode, orders)))
        opened(a, "another")
        assert a.end(signal.SIGTERM) == 0


@contextmanager
def small_disk(folder):
    if os.geteuid() != 0:
        pytest.skip("only root may mount")
    run("mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", folder)
    try:
        yield
    finally:
        run("umount", folder)


def test_a_view_breaks_before_the_disk_of_a_sparse_volume_is_full(tmp_path):
    size = 200 * MIB
    with small_disk(tmp_path), running(PatientVolume(tmp_path, ("a",), size=size)) as volume:
        a = volume.nodes["a"]
        assert "too little space" in step(a, "v", "prepare", keep_free=90.0).problem
        with NbdClient(a.nbd, "v1") as client:
            for offset in range(0, size // 2, len(OLD)):
                client.write(offset, OLD)
            with NbdClient(opened(a).socket, "v1") as view:
                for offset in range(0, size, len(OLD)):
                    client.write(offset, b"n" * len(OLD))
                client.flush()
                with pytest.raises(OSError, match="Input/output"):
                    view.read(0, 1)
        assert f"too little space in {a.folder}" in step(a, "v", "state").view.broken
        assert a.file.read_bytes() == b"n" * size


def test_views_of_a_huge_volume_are_small_and_few_and_a_kill_leaves_none(tmp_path):
    size = 4 << 40
    with running(PatientVolume(tmp_path, ("a",), size=size)) as volume:
        a = volume.nodes["a"]
        with NbdClient(a.nbd, "v1") as client:
            client.write(size - len(OLD), OLD)
        process = psutil.Process(a.pid)
        memory, threads = process.memory_info().rss, process.num_threads()
        views = [opened(a, name, writable=True) for name in "abcd"]
        assert "4 views already" in step(a, "e", "prepare").problem
        with NbdClient(views[0].socket, "v1") as view:
            assert data_of(view) == {size - len(OLD): OLD}
            view.zero(size - (2 << 30), 2 << 30)
            assert not data_of(view)
        assert process.memory_info().rss - memory < 100 * MIB
        assert process.num_threads() - threads <= len(views) + 1
        a.end()
        volume.restart("a")
        assert not any(Path(view.socket).exists() for view in views)
