"""A block device with ext4 whose speed a test sets: nbdkit's rate filter behind a loop device."""

import contextlib
import os
import signal
import subprocess
import time
from types import SimpleNamespace

from holdfast.kinds.filesystem import tuning
from tests.support.loop_device import loop_device
from tests.support.mounting import need_mounts
from tests.system.volumes.tools import DEADLINE, run


@contextlib.contextmanager
def slow_disk(folder, size, rate):
    """Has `device`, and `server`, which SIGSTOP makes hang. `rate` is in bytes a second."""
    need_mounts("nbdkit", "nbdfuse", "fusermount3")
    folder.mkdir()
    image, shown, ready = folder / "image", folder / "disk", folder / "pid"
    image.touch()
    shown.touch()
    os.truncate(image, size)
    run("mkfs.ext4", "-q", "-b", "4096", "-E", "assume_storage_prezeroed=1", image)
    nbdkit = ["nbdkit", "-s", "-t", "1", "--filter=rate", "file", image, f"rate={8 * rate}"]
    server = subprocess.Popen(["nbdfuse", "-P", ready, shown, "--command", *nbdkit])
    try:
        deadline = time.monotonic() + DEADLINE
        while not ready.exists():
            assert server.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.05)
        with loop_device(shown) as device:
            try:
                run("losetup", "--direct-io=on", device)
                tuning.reset(device)  # a simulated host may have lost its power with this device
                yield SimpleNamespace(device=device, server=server)
            finally:
                server.send_signal(signal.SIGCONT)
                subprocess.run(["umount", "--quiet", device], timeout=DEADLINE)
    finally:
        subprocess.run(["fusermount3", "-uz", shown], timeout=DEADLINE)
        server.kill()
        server.wait(DEADLINE)
