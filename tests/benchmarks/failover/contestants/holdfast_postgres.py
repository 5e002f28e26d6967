"""Holdfast with PostgreSQL on ext4 on a replicated volume, under a light load of writes."""

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from holdfast.clock import monotonic
from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.disk import LINKS
from holdfast.kinds.filesystem.task import Task
from holdfast.kinds.volume.attaching.attachments import AttachmentStore
from holdfast.wire import StatusReply
from tests.benchmarks.failover.contestant import HOSTS, PORT, WITNESS, eventually
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.postgres_client import Client
from tests.benchmarks.failover.contestants.postgres_writes import Writes
from tests.benchmarks.failover.node.loops import Loops
from tests.benchmarks.failover.packages import installed
from tests.benchmarks.failover.probe import Ask, Probe
from tests.benchmarks.failover.results import HOST
from tests.support.lab import Lab
from tests.system.postgres import database
from tests.system.postgres.cluster import COMMAND_WITHIN, PROGRAM
from tests.system.volumes.tools import run

VOLUME = "bench"
COMMIT_WITHIN = 2.0
"""Longer than the ledger gets: the first commit of a new server reads from a cold volume."""
_MEMBER = """
[volumes.{volume}.members.{node}]
path = "{folder}/{node}/volume.raw"
port = 7800
socket = "{folder}/{node}/nbd.sock"
"""
_GROUP = """\
[volumes.{volume}]
driver = "replicated"
size = "{size}MiB"
{members}
[groups.database]
nodes = ["alpha", "beta"]
max_moves = 100

[groups.database.resources.store]
kind = "volume"
volume = "{volume}"

[groups.database.resources.files]
kind = "filesystem"
volume = "{volume}"
mountpoint = "{folder}/{{node}}/root"
type = "ext4"
locks = ["data/postmaster.pid"]

[groups.database.resources.postgresql]
kind = "process"
command = ["{program}", "{folder}/{{node}}/root/data", "-h", "0.0.0.0", "-p", "{port}",
           "-c", "hba_file={folder}/pg_hba.conf"]
checks = [{{ kind = "process" }},
          {{ kind = "command", command = ["{ready}", "-h127.0.0.1", "-p{port}", "-Upostgres"] }}]
"""


class Postgres(Holdfast):
    """To answer is to commit a row."""

    faults: Sequence[str] = (HOST,)

    def __init__(self, lab: Lab, folder: Path) -> None:
        self._folder = folder
        super().__init__(lab, folder, name="holdfast-postgres")
        self.title += ", PostgreSQL on a volume"
        (folder / "pg_hba.conf").write_text("host all all samenet trust\n")
        self._loops = [Loops(self.nodes[host], _attached(folder / host / "root")) for host in HOSTS]
        self._writes = Writes()
        self._clients = contextlib.ExitStack()
        self._observers = self._writers()
        self._begun = False

    def versions(self) -> dict[str, str]:
        """The database's, too."""
        return super().versions() | installed(f"postgresql-{database.BIN.parent.name}")

    def askers(self) -> Mapping[str, Ask]:
        """Their rows count as acknowledged, as those of the load do."""
        return self._observers

    async def start(self) -> None:
        """Both copies in sync, too. The first call makes the database and begins the load."""
        if not self._begun:
            self._begun = True
            self._make_database()
            await self.boot()
            await eventually(self._create_volume, "the volume is created")
            self._clients.enter_context(Probe(self._writers()).looking())
        await super().start()

    async def boot(self) -> None:
        """Without what the kernel has kept of the last boot."""
        for loops in self._loops:
            await loops.clear()
        await super().boot()
        for loops in self._loops:
            await loops.follow()

    async def by_hand(self, host: str) -> float:
        """From the mount of a copy of the lost host's image until the first commit."""
        image, root = self._folder / "by-hand.raw", self._folder / "by-hand"
        run("cp", self.nodes[host].folder / "volume.raw", image)
        run("sync", image)
        client = Client("127.0.0.1", PORT, COMMIT_WITHIN)

        def commit() -> str | None:
            with contextlib.suppress(OSError):
                return client.ask("insert into answered select min(round) - 1 from answered")
            return None

        began = monotonic()
        with database.mounted(image, root), contextlib.closing(client):
            (root / "data/postmaster.pid").unlink()
            argv = [PROGRAM, root / "data", "-h", "127.0.0.1", "-p", str(PORT)]
            server = await asyncio.create_subprocess_exec(*argv, stderr=subprocess.DEVNULL)
            try:
                with Probe({"by hand": commit}).looking() as probe:
                    return probe.answering(COMMAND_WITHIN).answered - began
            finally:
                server.terminate()
                await server.wait()

    async def verify(self) -> None:
        """On the host that is left. Raises LostWrites."""
        (host,) = (host for host in HOSTS if self.nodes[host].on)
        client = Client(self.lab.address(host), PORT, database.ASK_WITHIN)
        with contextlib.closing(client):
            await asyncio.to_thread(self._writes.verify, client)

    async def stop(self) -> None:
        """The load, the nodes, and then what the kernel has kept of them."""
        async with contextlib.AsyncExitStack() as last_first:
            last_first.callback((LINKS / VOLUME).unlink, missing_ok=True)
            for loops in self._loops:
                last_first.push_async_callback(loops.clear)
            last_first.push_async_callback(super().stop)
            self._clients.close()

    def _cluster_file(self, profile: str, devices: list[str]) -> str:
        places, _, _ = super()._cluster_file(profile, devices).partition("[volumes.ledger]")
        members = [_MEMBER.format(volume=VOLUME, node=host, folder=self._folder) for host in HOSTS]
        return places + _GROUP.format(
            volume=VOLUME,
            size=database.SIZE >> 20,
            members="".join(members),
            folder=self._folder,
            program=PROGRAM,
            ready=database.BIN / "pg_isready",
            port=PORT,
        )

    def _writers(self) -> dict[str, Ask]:
        writers: dict[str, Ask] = {}
        for host in HOSTS:
            client = Client(self.lab.address(host), PORT, COMMIT_WITHIN)
            self._clients.callback(client.close)
            writers[host] = partial(self._writes.commit, client)
        return writers

    def _make_database(self) -> None:
        """In this thread, so that an interruption waits until its file is unmounted."""
        mount = self._folder / "first"
        copy = self.nodes[HOSTS[0]].folder / "volume.raw"
        database.make(copy, mount, database.Server("127.0.0.1", PORT))
        mount.rmdir()  # a node of another cluster that booted meanwhile has a copy of the mount

    async def _create_volume(self) -> bool:
        """On a node, so that the command ends with the cluster."""
        command = [sys.executable, "-m", "holdfast.console", "volume", "create", VOLUME]
        command += ["--content-of", HOSTS[0]]
        command += ["--config", str(self._config), "--secrets", str(self._secrets)]
        try:
            await asyncio.to_thread(self.nodes[WITNESS].run, *command, timeout=COMMAND_WITHIN)
        except LookupError, subprocess.CalledProcessError:
            return False
        return True

    def _placed(self, status: StatusReply) -> bool:
        standings = [
            one.pulse.standing for one in status.volumes if one.heard and not one.pulse.problem
        ]
        return standings == ["in_sync"] * len(HOSTS) and super()._placed(status)


def _attached(mountpoint: Path) -> Path:
    """The file as which a node shows the volume that it mounts there."""
    return AttachmentStore(notes.folder(Task(mountpoint=str(mountpoint)))).file_of(VOLUME)
