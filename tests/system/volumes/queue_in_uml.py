"""Run inside a user-mode Linux whose kernel has nbd: the queue of a volume's device."""

import asyncio
import fcntl
import os
import signal
import socket
import struct
import subprocess
import sys
import termios
from pathlib import Path
from unittest import mock

from holdfast.kinds.filesystem import tuning
from holdfast.kinds.volume.attaching import attach, device, file, send_buffer
from holdfast.kinds.volume.attaching.attachments import AttachmentStore
from holdfast.local.stopping import end
from holdfast.recovery.shell import schedulers
from tests.support.data_path import DataPath, running
from tests.support.waiting import until, wait_for
from tests.system.volumes.tools import run

MIB = 1 << 20
WRITER = """
import os, select, sys
fd, data = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT), os.urandom(4 << 20)
while not select.select([0], [], [], 0)[0]:
    os.pwrite(fd, data, 0)
    os.fsync(fd)
"""
DIRECT_WRITER = """
import mmap, os, sys
data = mmap.mmap(-1, int(sys.argv[2]))
data.write(os.urandom(len(data)))
os.write(os.open(sys.argv[1], os.O_WRONLY | os.O_DIRECT), data)
"""


def setting(disk, name):
    return device.BLOCKS / Path(disk).name / "queue" / name


def scheduler(disk):
    return setting(disk, "scheduler").read_text().partition("[")[2].partition("]")[0]


def limits(disk):
    return tuple(int(setting(disk, name).read_text()) for name in ("nr_requests", "max_sectors_kb"))


def attached(store, path):
    with store.locked("v1"):
        return attach.attach(store, "v1", "v1", str(path.socket), "")


def a_new_device_has_its_size_and_no_scheduler(path):
    store = AttachmentStore()
    for _ in range(5):
        setting(device.free(), "scheduler").write_text("mq-deadline")
        done = attached(store, path)
        assert int((device.BLOCKS / Path(done.path).name / "size").read_text()) == 64 * MIB // 512
        assert scheduler(done.path) == "none"
        tuning.apply(done.path)
        assert scheduler(done.path) == "none"
        assert limits(done.path) == send_buffer.QUEUE
        tuning.reset(done.path)
        attach.detach(store, done)
        assert limits(done.path) == (128, 1280)


def send_while_the_data_path_stands_still(disk, path):
    """Fill the queue, and return whether all its requests are sent without a wait."""
    size = send_buffer.QUEUE[0] * send_buffer.QUEUE[1] << 10
    os.close(os.open(disk, os.O_RDONLY))  # the first open looks for partitions
    os.kill(path.pid, signal.SIGSTOP)
    try:
        writer = subprocess.Popen([sys.executable, "-c", DIRECT_WRITER, disk, str(size)])
        with send_buffer._socket_of(device.BLOCKS / Path(disk).name) as connection:
            room = connection.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)

            def used():
                return struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))[0]

            def waits():
                state = Path(f"/proc/{writer.pid}/stat").read_text().split()[2]
                return used() >= min(size, room) and state in "SD"

            wait_for(waits, "the writer waits", 60)
            sent = used() < room
    finally:
        os.kill(path.pid, signal.SIGCONT)
    assert writer.wait(60) == 0
    return sent


def no_send_waits_unless_the_buffer_is_left_as_it_is(path):
    store = AttachmentStore()
    done = attached(store, path)
    assert send_while_the_data_path_stands_still(done.path, path)
    attach.detach(store, done)
    with mock.patch.object(send_buffer, "enlarge"):
        done = attached(store, path)
    assert not send_while_the_data_path_stands_still(done.path, path)
    folder = device.BLOCKS / Path(done.path).name
    asyncio.run(keep_off_until(lambda: not send_buffer.too_small(folder)))
    assert send_while_the_data_path_stands_still(done.path, path)
    attach.detach(store, done)


async def keep_off_until(condition, sockets=()):
    keeper = asyncio.create_task(schedulers.keep_off(lambda: sockets))
    await until(condition)
    await end(keeper)


def recovery_repairs_a_mounted_device(path):
    store, point = AttachmentStore(), Path("/run/m")
    done = attached(store, path)
    point.mkdir()
    run("mkfs.ext4", "-qF", done.path)
    run("mount", done.path, point)
    writer = subprocess.Popen([sys.executable, "-c", WRITER, point / "data"], stdin=subprocess.PIPE)
    setting(done.path, "scheduler").write_text("mq-deadline")
    setting(done.path, "max_sectors_kb").write_text("256")
    wait_for((point / "data").exists, "the writer writes", 60)

    def repaired():
        return scheduler(done.path) == "none" and limits(done.path) == send_buffer.QUEUE

    asyncio.run(keep_off_until(repaired))
    writer.communicate()
    assert writer.returncode == 0
    run("umount", point)
    attach.detach(store, done)


def recovery_tells_its_devices_from_those_of_others(path):
    Path("/run/other").mkdir()
    store, others = AttachmentStore(Path("/run/at")), AttachmentStore(Path("/run/other"))
    with running(DataPath(Path("/run/other"), size=MIB)) as server:
        foreign, ours = attached(others, server), attached(store, path)
        for done in (foreign, ours):
            setting(done.path, "scheduler").write_text("mq-deadline")
        asyncio.run(keep_off_until(lambda: scheduler(ours.path) == "none", [str(path.socket)]))
        assert scheduler(foreign.path) == "mq-deadline"
        attach.detach(others, foreign)
    attach.detach(store, ours)


def a_large_host_keeps_a_useful_share_of_dirty_pages():
    bdi = device.BLOCKS / "nbd0/bdi"
    if not (bdi / "max_bytes").exists():  # before Linux 6.2
        return
    shares = {25600: tuning.LEAST_SHARE, 2048: 12, 1024: tuning.MOST_SHARE, 128: tuning.MOST_SHARE}
    for host_mib, share in shares.items():
        Path("/proc/sys/vm/dirty_bytes").write_text(str(host_mib << 20))
        tuning.apply("/dev/nbd0")
        assert int((bdi / "max_ratio").read_text()) == share
        assert int((bdi / "strict_limit").read_text())
        tuning.reset("/dev/nbd0")


def way(path):
    store = AttachmentStore()
    done = attached(store, path)
    attach.detach(store, done)
    return done.how


def fuse_is_preferred_where_the_device_could_be_disconnected(path):
    assert file.possible()
    enforce = Path("/run/enforce")  # this kernel has no SELinux
    with mock.patch.object(device, "ENFORCE", enforce):
        enforce.write_text("0")
        assert way(path) == "device"
        enforce.write_text("1")
        assert way(path) == "file"
        with mock.patch.object(file, "possible", return_value=False):
            assert way(path) == "device", "a host without FUSE keeps what it has"
    run("mount", "-o", "remount,bind,ro", "/sys")
    assert way(path) == "file"


def main():
    Path("/run/v").mkdir()
    with running(DataPath(Path("/run/v"), size=64 * MIB)) as path:
        a_new_device_has_its_size_and_no_scheduler(path)
        no_send_waits_unless_the_buffer_is_left_as_it_is(path)
        recovery_repairs_a_mounted_device(path)
        recovery_tells_its_devices_from_those_of_others(path)
        a_large_host_keeps_a_useful_share_of_dirty_pages()
        fuse_is_preferred_where_the_device_could_be_disconnected(path)


if __name__ == "__main__":
    main()
