"""Snapshots and exports of a group with two volumes, in a cluster of real processes."""

import asyncio
import json
import os
import shlex
from pathlib import Path
from random import Random

import pytest

from holdfast.client.snapshots import change
from holdfast.clock import wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.local.nbd_client import NbdClient
from holdfast.local.volume_image.folder import open_image
from holdfast.local.volume_image.image import BLOCK, data_blocks
from holdfast.wire.images import DeleteSnapshot
from tests.support.cluster import GROUP, HOSTS
from tests.support.cluster_fixture import running
from tests.support.nats import free_ports
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until

pytestmark = pytest.mark.chaos
DATA = Random(1).randbytes(8 << 20)
AT = 400 << 30


class TwoVolumes(VolumeCluster):
    """The group also has `bulk`, of 500 GiB and nearly empty."""

    def __init__(self, folder):
        super().__init__(folder, member_timeout=15)
        text = '\n[volumes.bulk]\ndriver = "replicated"\nsize = "500GiB"\n'
        for node, port in zip(HOSTS, free_ports(2), strict=True):
            text += f'[volumes.bulk.members.{node}]\npath = "{folder}/bulk-{node}.raw"\n'
            text += f'port = {port}\nsocket = "{folder}/bulk-{node}.nbd"\n'
        text += '[groups.ledger.resources.bulk]\nkind = "volume"\nvolume = "bulk"\n'
        with (folder / "cluster.toml").open("a") as config:
            config.write(text)

    def write(self, node, data, times=1):
        with NbdClient(self.folder / f"bulk-{node}.nbd", "bulk") as client:
            for number in range(times):
                client.write(AT + number * len(data), data)
            client.flush()

    async def shell(self, script):
        """EXPORT in the script stands for the command."""
        export = shlex.join(self.holdfast("volume", "export", GROUP))
        return await run(
            ["bash", "-c", "set -o pipefail; " + script.replace("EXPORT", export)], timeout=90
        )


def bulk_in(path):
    """The data of `bulk` in an image of both volumes, which is verified."""
    with open_image(Path(path)) as image:
        assert [one.name for one in image.manifest.volumes] == ["bulk", "ledger"]
        blocks = {
            piece.offset + start: bytes(block)
            for piece in image.pieces
            if piece.volume == "bulk"
            for start, block in data_blocks(piece.data)
        }
    assert list(blocks) == list(range(AT, AT + len(DATA), BLOCK))
    return b"".join(blocks.values())


async def test_snapshots_and_exports(tmp_path):
    async with running(TwoVolumes(tmp_path)) as cluster:
        await cluster.in_sync()
        owner = await cluster.owner()
        (standby,) = set(HOSTS) - {owner}
        await asyncio.to_thread(cluster.write, owner, DATA)
        async with cluster.observed():
            await exports(cluster, standby)
            await snapshots(cluster, owner, standby)
        await interruptions(cluster, owner, standby)


async def exports(cluster, standby):
    file = cluster.folder / "export.tar"
    code, said = await cluster.shell(f"EXPORT {file}")
    assert (code, f"from {standby}" in said) == (0, True), said
    assert bulk_in(file) == DATA
    assert (file.stat().st_size < 80 << 20, file.stat().st_mode & 0o777) == (True, 0o600)
    assert (await cluster.shell(f"EXPORT - | cat > {file}"))[0] == 0
    assert bulk_in(file) == DATA
    for script, cause in (
        (f"EXPORT {file}", "exists already"),
        ("EXPORT - > /dev/full", "No space left"),
        ("EXPORT - | head -c 100 > /dev/null", "Broken pipe"),
        ('script -qec "EXPORT -" /dev/null', "it is a terminal"),
        (f"ulimit -f 100; EXPORT {file}2", "File too large"),
    ):
        code, said = await cluster.shell(script)
        assert (code, cause in said) == (2, True), said
    assert not os.path.exists(f"{file}2")  # noqa: ASYNC240
    await cluster.seen("export_failed", reason="standard output: Broken pipe")
    export = await asyncio.create_subprocess_exec(
        *cluster.holdfast("volume", "export", GROUP, "-"), stdout=asyncio.subprocess.PIPE
    )
    await export.stdout.readexactly(1)
    export.kill()
    await export.communicate()
    await cluster.seen("export_failed", reason="the command was interrupted or killed")


async def snapshots(cluster, owner, standby):
    code, said = await cluster.command("volume", "snapshot", "create", "bulk", "first", "--json")
    assert code == 0, said
    made = json.loads(said.splitlines()[-1])
    folder = cluster.folder / "holdfast-snapshots" / standby / "ledger.first"
    assert (made["folder"], folder.stat().st_mode & 0o777) == (str(folder), 0o700)
    await asyncio.to_thread(cluster.write, owner, DATA[::-1])
    assert bulk_in(folder) == DATA
    assert (await cluster.command("volume", "snapshot", "create", GROUP, "first"))[0] == 2
    code, said = await cluster.command("volume", "snapshot", "create", GROUP, "own", "--on", owner)
    assert code == 0, said
    assert (await cluster.command("volume", "snapshot", "delete", GROUP, "first"))[0] == 0
    assert not list(folder.parent.iterdir())
    await cluster.seen("snapshot_deleted", name="first")


async def too_little_room(cluster, home):
    """The data would fit, but not with the disk's reserve."""
    assert (await run(["mount", "-t", "tmpfs", "-o", "size=150m", "none", str(home)], timeout=30))[
        0
    ] == 0
    try:
        code, said = await cluster.command("volume", "snapshot", "create", GROUP, "large")
        assert (code, "too little space" in said) == (2, True), said
        assert not list(home.iterdir())
    finally:
        await run(["umount", str(home)], timeout=30)


async def interruptions(cluster, owner, standby):
    await asyncio.to_thread(cluster.write, owner, DATA, 16)
    home = cluster.folder / "holdfast-snapshots" / standby
    if os.geteuid() == 0:
        await too_little_room(cluster, home)
    creating = asyncio.create_task(cluster.command("volume", "snapshot", "create", GROUP, "no"))
    await until(lambda: any(home.glob("*/bulk.raw")), within=60, what="the copying begins")
    cancel = DeleteSnapshot(group=GROUP, name="no", operator="test")
    assert not (await change(cluster.operator, standby, cancel)).problem
    assert not list(home.iterdir())
    assert (await creating)[0] == 2

    began = wall_time()
    creating = asyncio.create_task(cluster.command("volume", "snapshot", "create", GROUP, "cut"))
    await until(lambda: any(home.glob("*/bulk.raw")), within=60, what="the copying begins")
    await cluster.kill_host(standby)
    assert [one.suffix for one in home.iterdir()] == [".unfinished"]
    code, said = await cluster.command("volume", "snapshot", "list")
    assert (code, "own" in said, f"{standby} may have" in said) == (1, True, True), said
    await cluster.local.place(standby).start()
    await cluster.seen("snapshot_failed", name="cut", since=began)
    assert (await creating)[0] == 2
    assert not list(home.iterdir())

    await cluster.healthy()
    await cluster.in_sync()
    pid = cluster.data_path(standby)
    kill = f"{{ head -c 1000000; kill -9 {pid}; cat; }} > /dev/null"
    code, said = await cluster.shell(f"EXPORT - | {kill}")
    assert (code, "view of volume ledger" in said) == (2, True), said
    await cluster.audit()
