"""Rehearses a group on this machine without a cluster. nbdkit serves the view of an image."""

import contextlib
import subprocess
import time
from pathlib import Path

from holdfast import ids
from holdfast.config.load import load
from holdfast.local import mounts
from holdfast.local.rehearsing import FOLDER
from holdfast.recovery.rehearsal import needs
from holdfast.recovery.rehearsal.run import Run
from holdfast.wire.views import View
from tests.support.cluster_file import write_cluster_file

SIZE = 320 << 20
_VOLUME = """
[volumes.data]
driver = "replicated"
size = "320MiB"
members.alpha = {{ path = "{folder}/alpha.img", port = 7801 }}
members.beta = {{ path = "{folder}/beta.img", port = 7802 }}
"""
_GROUP = '\n[groups.shop]\nnodes = ["alpha", "beta"]\n'


def on_volume(point, type="ext4"):
    """The resources that mount the volume."""
    return f"""
resources.volume = {{ kind = "volume", volume = "data" }}
resources.disk = {{ kind = "filesystem", volume = "data", mountpoint = "{point}", type = "{type}" }}
"""


def sh(script):
    ended = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=240)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


class Standby:
    """The node beta."""

    def __init__(self, folder: Path):
        self.folder, self.image = folder, folder / "view.img"
        self.secrets, self.state = folder / "secrets", folder / "state" / "recovery"
        self.secrets.mkdir()
        self.state.mkdir(parents=True)
        self.steps = []

    def fill(self, content):
        """Give the volume an ext4 with the content of a folder."""
        sh(f"mkfs.ext4 -qF -d {content} {self.image} {SIZE >> 10}k")

    async def rehearse(self, resources, command=""):
        """The result. Nothing may be left afterwards."""
        async with self.prepared(resources, command) as (_, performing):
            return await performing

    @contextlib.asynccontextmanager
    async def prepared(self, resources, command=""):
        """The run, and its `perform` to be awaited."""
        volume = _VOLUME.format(folder=self.folder) * ('"volume"' in resources)
        cluster = load(write_cluster_file(self.folder, [], extra=volume + _GROUP + resources))
        assert await needs.refusal(cluster, "shop", "beta") is None
        self.id, self.steps = ids.uuid7(), []
        with self._served() if volume else contextlib.nullcontext([]) as views:

            async def look():
                return views

            async def production():
                return {}

            run = Run(self.id, self.state)
            try:
                yield (
                    run,
                    run.perform(
                        cluster,
                        "shop",
                        "beta",
                        views=views,
                        command=command,
                        hidden=[self.secrets, self.state.parent],
                        progress=self.steps.append,
                        look=look,
                        production=production,
                    ),
                )
            finally:
                await Run(self.id, self.state).remove()  # as a restarted recovery would
                assert await run.ended(10)
        assert not (left := self.left()), left

    def left(self):
        """What there is of the last run."""
        backing = []
        for one in Path("/sys/block").glob("loop*"):
            with contextlib.suppress(OSError):  # it has no file, or another test just detached it
                backing.append((one / "loop/backing_file").read_text())
        table = mounts.read()
        tops = [FOLDER, *(Path(one.point) for one in table if one.type.startswith("cgroup"))]
        names = [*backing, *(one.point for one in table)]
        names += [str(one) for top in tops for one in top.glob("*")]
        return [one for one in names if self.id.replace("-", "") in one.replace("-", "")]

    @contextlib.contextmanager
    def _served(self):
        socket, ready = self.folder / "view.sock", self.folder / "view.pid"
        command = ["nbdkit", "-f", "-U", socket, "-P", ready, "--filter=cow", "file", self.image]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
            self.server = server
            try:
                while not ready.exists():
                    assert server.poll() is None
                    time.sleep(0.01)
                about = {"size": SIZE, "uuid": "u", "epoch": 3, "cut_at": ""}
                yield [View(volume="data", socket=str(socket), export="data", **about)]
            finally:
                server.kill()
                socket.unlink(missing_ok=True)
                ready.unlink(missing_ok=True)
