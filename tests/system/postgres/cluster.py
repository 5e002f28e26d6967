"""Hosts alpha and beta, a witness, and one group: volume, file system, PostgreSQL."""

import asyncio
import re
from pathlib import Path

from holdfast.console.sandbox.demo.cluster_file import SERVICE
from holdfast.console.sandbox.demo.processes import run
from holdfast.wire import StatusReply
from tests.support.cluster import HOSTS, RunningCluster
from tests.support.nats import free_ports
from tests.support.policy_cluster import QUIET
from tests.system.postgres import remains
from tests.system.postgres.database import SIZE, Server, make

GROUP = "database"
VOLUME = "orders"
PROGRAM = Path(__file__).with_name("server")
"""PostgreSQL without systemd: as its own user, and with clients cut off when it is to end."""
COMMAND_WITHIN = 90.0

_MEMBER = """\
[volumes.{volume}.members.{node}]
path = "{folder}/{node}/volume.raw"
port = {port}
socket = "{folder}/{node}/nbd.sock"
"""
_GROUP = """\
[volumes.{volume}]
driver = "replicated"
size = "{size}"
{volume_limits}

{members}
[groups.{group}]
nodes = ["alpha", "beta"]
{group_limits}

[groups.{group}.resources.store]
kind = "volume"
volume = "{volume}"

[groups.{group}.resources.files]
kind = "filesystem"
volume = "{volume}"
mountpoint = "{folder}/{{node}}/root"
type = "ext4"
locks = ["data/postmaster.pid"]

[groups.{group}.resources.postgresql]
kind = "process"
command = ["{program}", "{folder}/{{node}}/root/data", "-h", "{host}", "-p", "{port}"]
checks = [{{ kind = "process" }},
          {{ kind = "command", interval = 1, command = {ready} }}]
start_timeout = 120
stop_timeout = 30

"""
_VOLUME_LIMITS = "member_timeout = 15  # this machine's load must not take a copy out of the set"
_GROUP_LIMITS = "max_moves = 100\nmoves_window = 0.5"


class DatabaseCluster(RunningCluster):
    """A running cluster and what its hosts have outside of their processes.

    `folder` must be passable for the user postgres, and its name short: sockets lie in it.
    `size` is the volume's, in bytes. Without `default_limits`, hosts may fail any number of times,
    and no load degrades them.
    """

    def __init__(self, folder: Path, size: int = SIZE, *, default_limits: bool = False) -> None:
        self.folder, self._size, self._default_limits = folder, size, default_limits
        self.server = Server(SERVICE, free_ports(1)[0])
        self.copies = [folder / host / "volume.raw" for host in HOSTS]
        for host in HOSTS:
            (folder / host).mkdir()
        super().__init__(folder / "cluster", profile="standard", edit=self._with_database)
        self._made = False

    async def start(self) -> None:
        """Make file system and database on one copy first; the other copy follows it."""
        first = self.folder / "first"
        await asyncio.to_thread(make, self.copies[0], first, self.server, self._size)
        await super().start()
        await self.in_sync()

    async def healthy(self) -> None:
        """The group cannot start before its volume is on record."""
        if not self._made:
            self._made = True
            await self.command("volume", "create", VOLUME, "--content-of", HOSTS[0])
        await super().healthy()

    async def in_sync(self) -> None:
        """Both copies have everything."""
        await self.status_where(_in_sync, "both copies are in sync")

    async def kill_host(self, name: str) -> str:
        """Power off: every process at once; then the kernel forgets it, too."""
        began = await super().kill_host(name)
        await asyncio.to_thread(remains.clear, self.folder / name)
        return began

    async def power_on(self, name: str) -> None:
        """Back, healthy, and in sync."""
        await self.local.place(name).start()
        await self.healthy()
        await self.in_sync()

    async def stop(self) -> None:
        """Stop everything; nothing is left."""
        try:
            await super().stop()
        finally:
            for host in HOSTS:
                await asyncio.to_thread(remains.clear, self.folder / host)

    async def command(self, *arguments: str) -> None:
        """`holdfast ...`, which must succeed."""
        code, said = await run(self.holdfast(*arguments), timeout=COMMAND_WITHIN)
        assert code == 0, said

    def _with_database(self, text: str) -> str:
        """The demonstration's file with this group in the place of the ledger's."""
        ports = free_ports(len(HOSTS))
        members = [
            _MEMBER.format(volume=VOLUME, node=host, folder=self.folder, port=port)
            for host, port in zip(HOSTS, ports, strict=True)
        ]
        group = _GROUP.format(
            volume=VOLUME,
            size=f"{self._size >> 20}MiB",
            volume_limits="" if self._default_limits else _VOLUME_LIMITS,
            group_limits="" if self._default_limits else _GROUP_LIMITS,
            members="\n".join(members),
            group=GROUP,
            folder=self.folder,
            program=PROGRAM,
            host=self.server.host,
            port=self.server.port,
            ready=["pg_isready", "-q", "-h", self.server.host, "-p", str(self.server.port)],
        )
        if not self._default_limits:
            text = re.sub(r"(\[nodes\.\w+\]\n)", r"\1max_failures = 100\n", text)
            group += QUIET
        head, _, rest = text.partition("[volumes.ledger]")
        return head + group + "[notifications" + rest.partition("[notifications")[2]


def _in_sync(status: StatusReply) -> bool:
    return len(status.volumes) == len(HOSTS) and all(
        one.heard and one.pulse.standing == "in_sync" and not one.pulse.problem
        for one in status.volumes
    )
