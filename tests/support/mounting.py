"""The program of the kind `filesystem`, as recovery and the monitor run it."""

import contextlib
import fcntl
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import mounts
from holdfast.local.environment import of_resource
from tests.system.volumes.tools import need, need_devices, run

WITHIN = 60.0


class Mounted:
    """One section on node alpha."""

    def __init__(self, config: FilesystemResource, socket: Path | None = None) -> None:
        self.config = config
        self.root = Path(config.mountpoint)
        self._commands = config.commands(str(socket or ""))

    def does(self, verb: str) -> tuple[int, str]:
        """Exit code, and all that it said."""
        command = [*self._commands.probe[:-1], verb]
        environment = of_resource("web", "files", 1, "alpha") | self._commands.environment
        done = subprocess.run(
            command,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=WITHIN,
            text=True,
        )
        return done.returncode, done.stdout.strip()

    def ok(self, verb: str) -> str:
        """It must succeed."""
        code, said = self.does(verb)
        assert code == 0, said
        return said

    def refused(self, verb: str = "start") -> str:
        """It must fail, with a reason; then nothing is mounted."""
        code, said = self.does(verb)
        assert code == 1, said
        assert self.does("probe")[0] != 0
        return said.splitlines()[-1]

    def there(self) -> mounts.Mount | None:
        """As the kernel says."""
        return mounts.at(mounts.read(), str(self.root))


def need_mounts(*tools: str) -> None:
    """Skip by name without root, loop devices, fuse or tools."""
    need_devices("/dev/loop-control", "/dev/fuse")
    need("losetup", "blkid", "mkfs.ext4", *tools)


def unmount(point: Path, *options: str) -> None:
    """By hand, and also from the mount namespaces that other tests have made meanwhile: the kernel
    detaches those copies when the folder is removed."""
    run("umount", *options, point)
    point.rmdir()
    point.mkdir()


@contextlib.contextmanager
def own_link(volume: str) -> Iterator[None]:
    """The machine has one /dev/holdfast/<volume>, and tests of several files make it."""
    with Path(tempfile.gettempdir(), f"holdfast-test-link-{volume}").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def cleared(folder: Path) -> Iterator[None]:
    """Nothing is mounted below it afterwards, whatever happened."""
    try:
        yield
    finally:
        for one in mounts.below(mounts.read(), str(folder)):
            run("umount", "--lazy", one.point)
