"""What PostgreSQL rests on: an fsync of its file system is one of the volume."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from holdfast.kinds.filesystem.section import FilesystemResource
from tests.support.data_path import DataPath, running
from tests.support.mounting import Mounted, cleared, need_mounts
from tests.support.waiting import wait_for
from tests.system.volumes.tools import need, run

pytestmark = pytest.mark.postgres
SIZE = 64 << 20
WITHIN = 20.0


@contextmanager
def logged(path: DataPath, folder: Path) -> Iterator[tuple[Path, Path]]:
    """The socket of an nbdkit that passes everything on to the volume, and the log of that."""
    socket, log = folder / "log.sock", folder / "nbd.log"
    command = ["nbdkit", "--foreground", "--unix", str(socket), "--filter=log", "nbd", path.uri]
    with subprocess.Popen([*command, f"logfile={log}"]) as process:
        try:
            wait_for(socket.exists, f"{socket} appears", WITHIN)
            yield socket, log
        finally:
            process.terminate()


def test_an_fsync_returns_after_a_flush_of_the_volume(tmp_path: Path) -> None:
    need_mounts("nbdfuse", "fusermount3")
    need("nbdkit")
    path = DataPath(tmp_path, size=SIZE)
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), volume="v1", type="ext4")
    with running(path), cleared(tmp_path), logged(path, tmp_path) as (socket, log):
        mounted = Mounted(config, socket)
        mounted.ok("start")
        descriptor = os.open(mounted.root / "file", os.O_CREAT | os.O_WRONLY)
        try:
            for number in range(20):
                before = log.read_text().count("...Flush")
                os.pwrite(descriptor, os.urandom(8192), 8192 * number)
                os.fdatasync(descriptor)
                assert log.read_text().count("...Flush") > before, f"fdatasync {number}"
        finally:
            os.close(descriptor)
        mounted.ok("stop")
    run("e2fsck", "-f", "-n", path.file)
