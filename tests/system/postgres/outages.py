"""Hosts that fail and return while pgbench runs without a pause, and the figures of each phase."""

import asyncio
import itertools
import math
import time
from collections.abc import Iterator
from contextlib import contextmanager

from holdfast.clock import wall_time
from tests.support.cluster import HOSTS, eventually
from tests.support.follower import event
from tests.system.postgres.cluster import DatabaseCluster
from tests.system.postgres.database import WHOLE_WITHIN
from tests.system.postgres.load import Load, Promises
from tests.system.postgres.rounds import answers, committed

MIB = 1 << 20
BYTES_PER_SCALE = 14.9 * MIB
"""What one unit of pgbench's scale takes at least, with its index."""
TRANSACTIONS = 2000
"""Committed between two faults."""
CATCHES_UP_WITHIN = 1200.0
_TABLES = "select sum(pg_total_relation_size(relid)) from pg_stat_user_tables"


def say(text: str) -> None:
    """Show progress under `pytest -s`."""
    print(f"{time.strftime('%T')} {text}", flush=True)  # noqa: T201


def other(host: str) -> str:
    """The second of the two hosts."""
    return next(one for one in HOSTS if one != host)


class Outages:
    """Switches hosts off and on. pgbench is started again only after the loss of the owner."""

    def __init__(self, cluster: DatabaseCluster, tables: int) -> None:
        """`tables`: the least size of pgbench's tables, in bytes."""
        self._cluster, self._tables = cluster, tables
        self._scale = math.ceil(tables / BYTES_PER_SCALE)
        self._loads: list[Load] = []
        self._under_load = False
        self._phases: list[tuple[str, float, float]] = []
        self.promises = Promises()

    async def fill(self) -> None:
        """Write pgbench's tables through the volume."""
        server, arguments = self._cluster.server, ("--initialize", f"--scale={self._scale}")
        code, said = await server.tool("pgbench", "--quiet", *arguments, within=WHOLE_WITHIN)
        assert code == 0, said
        ((size,),) = await server.ask(_TABLES)
        assert int(size) >= self._tables
        say(f"{int(size) // MIB} MiB of tables, {said.splitlines()[-1]}")

    def start_load(self) -> None:
        """Start pgbench."""
        cluster = self._cluster
        self._loads.append(Load(cluster.folder, cluster.server, len(self._loads) + 1, self._scale))
        self._under_load = True

    async def serve(self) -> None:
        """Wait until every client still runs and they have committed TRANSACTIONS more."""
        load = self._loads[-1]
        query = f"select count(*) from committed where round = {load.number}"
        ((count,),) = await self._cluster.server.ask(query)
        await committed(self._cluster, load.number, int(count) + TRANSACTIONS)
        load.check_running()

    async def fail_over(self) -> None:
        """Cut the owner's power, which ends pgbench, and wait for a commit on the other host."""
        cluster, load = self._cluster, self._loads[-1]
        owner = await cluster.owner()
        load.check_running()
        await cluster.kill_host(owner)
        self._under_load = False
        self.promises.add(load.number, await asyncio.to_thread(load.noted))
        await answers(cluster, load.number)
        assert await cluster.owner() == other(owner)

    async def catch_up(self, host: str) -> None:
        """Power a host on, and wait until its copy is in sync and the cluster is healthy."""
        cluster, since = self._cluster, wall_time()
        joined = event("volume_member_joined", member=host)

        async def in_sync() -> bool:
            if self._under_load:
                self._loads[-1].check_running()
            return any(map(joined, cluster.follower.since(since)))

        await cluster.local.place(host).start()
        await eventually(in_sync, f"{host} catches up", timeout=CATCHES_UP_WITHIN)
        await cluster.healthy()
        await cluster.in_sync()

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        """Name a row of the figures, and show the resyncs that happen meanwhile."""
        say(name)
        began, since = time.time(), wall_time()
        yield
        self._phases.append((name, began, time.time()))
        for seen in self._cluster.follower.since(since):
            if seen.name.startswith(("volume_resync", "volume_member", "volume_fallback")):
                say(f"    {seen}")

    def end_load(self) -> None:
        """Kill every pgbench that is left."""
        for load in self._loads:
            load.kill()

    def figures(self) -> str:
        """A table of the phases, from the logs of pgbench, which must have ended."""
        commits = sorted(at for load in self._loads for at in load.commit_times())
        lines = ["| phase | seconds | commits a second | longest pause, s |", "|---" * 4 + "|"]
        for name, began, ended in self._phases:
            within = [at for at in commits if began <= at < ended]
            pause = max(b - a for a, b in itertools.pairwise([began, *within, ended]))
            took = ended - began
            lines.append(f"| {name} | {took:.1f} | {len(within) / took:.0f} | {pause:.1f} |")
        return "\n".join([*lines, f"{len(commits)} commits were acknowledged"])
