"""A database in miniature for the tests of strays, and a real recovery service around it."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

from holdfast.local import mounts
from tests.support.recovery_host import host

# As PostgreSQL does, it reads its data at the start, and writes by the full path at its end.
SERVER = """cd {folder}/data
identity=$(cat control)
trap 'echo $identity >{folder}/data/control; rm {folder}/serves; exit' TERM
echo $$ >{folder}/pid; echo $identity >{folder}/serves
while :; do sleep 0.05; done
"""
FILES = """
[groups.web]
nodes = ["alpha"]
redundant = false
[groups.web.resources.files]
kind = "filesystem"
type = "bind"
device = "{folder}/volume"
mountpoint = "{folder}/data"
"""


def run(*command) -> None:
    subprocess.run(command, check=True, timeout=60)


class Shop:
    """The group's data is in `volume`. The node's own is in `data`, which is the mount point."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.server = folder, folder / "server"
        self.server.write_text(SERVER.format(folder=folder))
        for name, identity in (("volume", "production"), ("data", "empty")):
            (folder / name).mkdir()
            (folder / name / "control").write_text(f"{identity}\n")

    def read(self, name: str) -> str:
        with contextlib.suppress(FileNotFoundError):
            return (self.folder / name).read_text().strip()
        return ""

    def serves(self) -> str:
        return self.read("serves")

    def intact(self) -> bool:
        return self.read("volume/control") == "production"

    def mounted(self) -> bool:
        return mounts.at(mounts.read(), str(self.folder / "data")) is not None

    @contextlib.asynccontextmanager
    async def recovery(self, make_bus, server, more: str):
        """`more` follows the group's file system in the cluster file."""
        groups = (FILES + more).format(folder=self.folder)
        try:
            async with host(await make_bus([server]), server, self.folder / "host", groups) as made:
                yield made
        finally:
            if self.serves():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(self.read("pid")), signal.SIGKILL)
            if self.mounted():
                run("umount", "--lazy", self.folder / "data")
