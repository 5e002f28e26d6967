"""Run inside a user-mode Linux: a mounted volume dies, is found at once, and is mounted again."""

import asyncio
import contextlib
import fcntl
import os
import shutil
from pathlib import Path

from holdfast.events import Health
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local.stopping import end
from tests.support.data_path import DataPath, running
from tests.support.mounting import Mounted
from tests.support.waiting import until
from tests.system.volumes.tools import run

POINT = Path("/run/m")
CONFIG = FilesystemResource(mountpoint=str(POINT), volume="v1", type="ext4")
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, (2).to_bytes(4, "little")


def write(name):
    with (POINT / name).open("w") as file:
        file.write(name)
        file.flush()
        os.fsync(file.fileno())


def kill(path):
    path.kill()
    path.start()


def kill_and_write(path):
    """The kernel logs nothing of a dead FUSE file until it is used."""
    kill(path)
    with contextlib.suppress(OSError):
        write("lost")


def disconnect(_):
    run("nbd-client", "-d", os.path.realpath("/dev/holdfast/v1"))


def abort(_):
    run("mount", "-o", "remount,abort", POINT)


def shut_down(_):
    folder = os.open(POINT, os.O_RDONLY)
    fcntl.ioctl(folder, SHUTDOWN, WITHOUT_FLUSH)
    os.close(folder)


async def reason_after(fault, path):
    seen = {}
    watcher = asyncio.create_task(watch.FilesystemWatcher(CONFIG).run(seen.setdefault))
    await until(lambda: Health.OK in seen)
    fault(path)
    await until(lambda: Health.FAILED in seen, what=fault.__name__)
    await end(watcher)
    return seen[Health.FAILED]


def survives(path, device, *faults):
    mounted = Mounted(CONFIG, path.socket)
    mounted.ok("start")
    for fault in faults:
        assert os.readlink("/dev/holdfast/v1").startswith(device)
        write(fault.__name__)
        reason = asyncio.run(reason_after(fault, path))
        lost = "has lost its connection to volume v1" in reason
        assert lost == (fault not in (abort, shut_down)), reason
        mounted.ok("stop")
        mounted.ok("start")
        assert (POINT / fault.__name__).read_text() == fault.__name__
    mounted.ok("stop")


def main():
    watch.POLL_INTERVAL = 3600.0  # only the kernel's word may lead to the next look
    Path("/run/v").mkdir()
    with running(DataPath(Path("/run/v"), size=64 << 20)) as path:
        survives(path, "/dev/nbd", kill, disconnect, abort, shut_down)
        run("mount", "--bind", "/dev/null", shutil.which("nbd-client"))
        survives(path, "/dev/loop", kill_and_write)


if __name__ == "__main__":
    main()
