"""A database in miniature for the tests of strays, and a real recovery service around it."""

import asyncio
import contextlib
import os
import signal
import subprocess
from pathlib import Path

from holdfast.local import mounts
from tests.support.recovery_host import host
from tests.support.waiting import until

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
    async def recovery(self, make_bus, server, more: str, **options):
        """A running recovery service. `more` follows the group's file system in its file."""
        groups = (FILES + more).format(folder=self.folder)
        try:
            bus = await make_bus([server])
            async with host(bus, server, self.folder / "host", groups, **options) as made:
                yield made
        finally:
            if self.serves():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(self.read("pid")), signal.SIGKILL)
            if self.mounted():
                run("umount", "--lazy", self.folder / "data")


async def ends_before_the_mount(kind, part, nats_server, make_bus, tmp_path):
    """A test for any kind: what was started by hand is stopped first, and not taken over."""
    section = part.section.replace("{", "{{").replace("}", "}}")
    more = f'[groups.web.resources.server]\nkind = "{kind}"\n{section}\n'
    shop = Shop(tmp_path)
    async with shop.recovery(make_bus, nats_server, more, profile="tolerant") as made:
        part.begin()
        assert (stray := part.runs())
        starting = asyncio.create_task(made.done("start", 1, "a"))
        await until(lambda: shop.mounted() or starting.done(), within=120)
        assert part.runs() != stray
        assert (await starting).error == ""
        assert part.runs() not in ("", stray)
        assert (await made.done("stop", 1, "b")).error == ""
