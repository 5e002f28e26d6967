"""The page on backups as it is written, and an export during which the owner loses power."""

import asyncio
import json
import os
import re
from contextlib import asynccontextmanager

import pytest

from tests.support.cluster import HOSTS
from tests.support.cluster_fixture import running
from tests.support.documents import DOCS, blocks, run_session
from tests.system.postgres import rounds
from tests.system.postgres.cluster import GROUP, DatabaseCluster
from tests.system.postgres.load import Load, Promises
from tests.system.volumes.tools import need

pytestmark = pytest.mark.postgres
FOLDERS = ("/etc/systemd/system", "/usr/local/sbin", "/srv/backup", "/var/tmp", "/mnt")
NEXT_NIGHT = "tag --set complete,2000-01-01"
UNCHANGED = 32 << 20
"""Random bytes. In pgbench's uniform rows restic finds no boundaries, so that it stores them
again whenever a write shifts them in the archive."""
CUT_SHORT = """
restic() {
    if [[ $1 == backup ]]; then head -c 3000000 | command restic "$@"; else command restic "$@"; fi
}
export -f restic
"""
"""The export fails, and restic succeeds with what it got."""


def added(said):
    number, unit = re.search(r"Added to the repo\w*: ([\d.]+) (\w)", said).groups()
    return float(number) * 1024 ** "BKMG".index(unit)


@asynccontextmanager
async def monitoring(heard):
    async def answer(reader, writer):
        heard.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


class Page:
    """The blocks of the page. Only its folders and its URL are replaced, by the test's own."""

    def __init__(self, cluster, url):
        self._cluster, self.root = cluster, cluster.folder / "page"
        text = "\0".join(blocks(DOCS / "backup.md", "sh"))
        paths = (*FOLDERS, "/etc/holdfast-backup")
        for path in paths:
            (self.root / path[1:]).mkdir(parents=True)
        # One pass, because the test's own folder may lie below /var/tmp.
        text = re.sub("|".join(paths), lambda found: f"{self.root}{found[0]}", text)
        text = text.replace("https://monitoring.example.org", url)
        *self.set_up, self.restore, self.unpack = text.split("\0")
        self.script = f"{self.root}/usr/local/sbin/holdfast-backup {GROUP}"

    async def run(self, *commands):
        own = f"export XDG_CACHE_HOME={self.root} no_proxy=127.0.0.1"
        own += f" HOLDFAST_HOME={self._cluster.local.state}"
        return await asyncio.to_thread(run_session, [own, *commands], self.root, deadline=200)

    async def on(self, node, command):
        """With nothing but that node's state folder, as on a host without an operator's key."""
        state = f"{self._cluster.local.state}/places/{node}"
        return await self.run(f"unset HOLDFAST_HOME; HOLDFAST_STATE={state} {command}")

    async def restic(self, arguments):
        settings = f". {self.root}/etc/holdfast-backup/{GROUP}.env"
        return (await self.run(f"{settings}; restic {arguments}")).splitlines()[-1]

    async def backups(self):
        return [one["tags"] for one in json.loads(await self.restic("snapshots --json"))]


async def test_a_dropped_table_comes_back_from_restic(folder):
    need("restic", "curl")
    heard = []
    async with running(DatabaseCluster(folder)) as cluster, monitoring(heard) as url:
        page, ask = Page(cluster, url), cluster.server.ask
        owner = await cluster.owner()
        (standby,) = set(HOSTS) - {owner}
        with (folder / owner / "root/unchanged").open("wb") as file:
            file.write(os.urandom(UNCHANGED))
            os.fsync(file)
        first = added(await page.run(*page.set_up))
        assert len(heard) == 1
        await cluster.seen("export_finished", node=standby)
        assert f"{standby} makes the backup" in await page.on(owner, page.script)
        assert "exists" in await page.on(standby, page.script)

        await page.restic(NEXT_NIGHT)
        assert added(await page.on(standby, page.script)) < first - UNCHANGED / 2
        heard.clear()

        # The standby is off, and the first run fails.
        await page.restic(NEXT_NIGHT)
        assert (await cluster.server.tool("pgbench", "--no-vacuum", "--transactions=50"))[0] == 0
        await ask("create table customers as select generate_series(1, 1000) id")
        await cluster.kill_host(standby)
        await ask("checkpoint")
        # Until the cluster has noticed the loss, the script leaves the backup to the standby.
        where = f"holdfast volume export {GROUP} --where"
        await page.run(f"until [[ $({where}) == {owner} ]]; do sleep 0.2; done")
        await page.run(CUT_SHORT, f"{page.script} && exit 1; true")
        await cluster.seen("export_failed", node=owner)
        assert sum("complete" not in tags for tags in await page.backups()) == 1
        assert not heard
        await page.on(owner, page.script)
        assert all("complete" in tags for tags in await page.backups())
        assert len(heard) == 1

        await cluster.power_on(standby)
        await ask("drop table customers")
        await page.run(page.restore)
        await cluster.wait_active()
        assert await ask("select count(*) from customers") == [["1000"]]
        await cluster.server.is_sound()
        assert "data" in (await page.run(page.unpack)).split()
        await cluster.audit()


async def test_the_owner_loses_power_during_an_export(folder):
    async with running(DatabaseCluster(folder)) as cluster:
        owner, promises = await cluster.owner(), Promises()
        load = Load(folder, cluster.server, 1)
        reader, writer = os.pipe()
        try:
            await rounds.committed(cluster, 1, 200)
            command = cluster.holdfast("volume", "export", GROUP, "-")
            export = await asyncio.create_subprocess_exec(*command, stdout=writer)
            os.close(writer)
            with open(reader, "rb", closefd=False) as pipe:  # noqa: ASYNC230
                archive = await asyncio.to_thread(pipe.read, 4 << 20)
                await rounds.committed(cluster, 1, 600)
                await cluster.kill_host(owner)
                promises.add(1, await asyncio.to_thread(load.noted))
                await rounds.answers(cluster, 1)
                assert export.returncode is None
                archive += await asyncio.to_thread(pipe.read)
        finally:
            load.kill()
            os.close(reader)
        assert await export.wait() == 0
        assert await promises.lost(cluster.server) == 0
        await cluster.server.is_sound()

        (file := folder / "export.tar").write_bytes(archive)
        await cluster.power_on(owner)
        await cluster.command("volume", "restore", GROUP, "--from", str(file), "--yes")
        await cluster.wait_active()
        await cluster.server.is_sound()
        assert await cluster.server.ask("select count(*) from answered") == [["0"]]
        assert int((await cluster.server.ask("select count(*) from committed"))[0][0]) >= 200
