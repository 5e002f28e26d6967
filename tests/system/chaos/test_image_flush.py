"""A snapshot or an export has what the owner's kernel still cached, or says that it may not."""

import asyncio
import contextlib
import json
import shlex

import pytest

from holdfast.clock import wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.wire.images import FLUSH_WITHIN
from tests.support.cluster import GROUP, HOSTS
from tests.support.cluster_fixture import running
from tests.support.mounting import cleared, need_mounts
from tests.support.nats import free_ports
from tests.support.volume_cluster import VolumeCluster

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(600)]
MOUNTED, BY_HAND = "flush-mounted", "flush-by-hand"


class CachingCluster(VolumeCluster):
    """The group also has a volume that it mounts, and one that the test attaches."""

    def __init__(self, folder):
        super().__init__(folder, member_timeout=15)
        text = ""
        for name in MOUNTED, BY_HAND:
            text += f'\n[volumes.{name}]\ndriver = "replicated"\nsize = "64MiB"\n'
            for node, port in zip(HOSTS, free_ports(2), strict=True):
                text += f'members.{node} = {{ path = "{folder}/{name}-{node}", port = {port} }}\n'
            text += f'[groups.ledger.resources.{name}]\nkind = "volume"\nvolume = "{name}"\n'
        text += f'[groups.ledger.resources.files]\nkind = "filesystem"\nvolume = "{MOUNTED}"\n'
        text += f'mountpoint = "{folder}/{{node}}-files"\ntype = "ext4"\n'
        with (folder / "cluster.toml").open("a") as config:
            config.write(text)

    async def shell(self, script, expected=0):
        """Run a script in the cluster's folder, with `holdfast` as a function."""
        *program, option, state = self.holdfast()
        own = f'holdfast() {{ {shlex.join(program)} "$@" {option} {state}; }}; cd {self.folder}\n'
        code, said = await run(["bash", "-ec", own + script], timeout=3 * FLUSH_WITHIN)
        assert code == expected, said
        return said

    async def image(self, command, expected=0):
        """Return the JSON of `holdfast volume COMMAND`, and whether it warned."""
        result = await self.shell(f"holdfast volume {command} --json 2>warnings", expected)
        return json.loads(result), "warning" in (self.folder / "warnings").read_text()

    @contextlib.asynccontextmanager
    async def mounted_by_hand(self):
        """`outer` is a file system on the attached volume, and `inner` one in a file on that.

        The group is stopped afterwards, so that nothing stays attached.
        """
        try:
            await self.shell(
                f"disk=$(holdfast volume attach {BY_HAND} --at shelf); mkfs.ext4 -qF $disk\n"
                "mkdir outer inner; mount -o loop $disk outer\n"
                "mkfs.ext4 -qF outer/image 16M; mount -o loop outer/image inner"
            )
            yield
        finally:
            # Removing a folder detaches its mount's copies in the namespaces of other tests.
            await self.shell(
                "set +e; fsfreeze --unfreeze outer; sync -f inner\n"
                "for point in inner outer; do umount $point; rmdir $point; sleep 1; done\n"
                f"for try in 1 2 3; do holdfast volume detach {BY_HAND} --at shelf && break\n"
                "sleep 1; done\n"
                f"holdfast stop {GROUP}"
            )

    async def require_file(self, image, name):
        """Fail unless each file system in the image's folder has the file."""
        await self.shell(
            f"mkdir {name}; cp --sparse=always {image}/*.raw {name}; cd {name}; mkdir a b c\n"
            "trap 'umount a c b; rmdir a c b' EXIT\n"
            f"mount -o loop {MOUNTED}.raw a; mount -o loop {BY_HAND}.raw b\n"
            "mount -o loop b/image c\n"
            f"for point in a b c; do seq 20000 | cmp - $point/{name}; done"
        )


@pytest.fixture
def folder(tmp_path):
    need_mounts("fsfreeze")
    with cleared(tmp_path):
        yield tmp_path


async def test_an_image_has_the_last_writes_or_says_that_it_may_not(folder):
    async with running(CachingCluster(folder)) as cluster:
        await cluster.in_sync()
        owner = await cluster.owner()
        await cluster.shell(f"holdfast volume attach {MOUNTED}", 2)
        async with cluster.mounted_by_hand():
            await last_writes_are_there(cluster, owner)
            await a_flush_hangs(cluster)
        made, warned = await cluster.image(f"snapshot create {GROUP} stopped")
        assert (made["flushed"], warned) == (True, False)


async def last_writes_are_there(cluster, owner):
    write = f"seq 20000 | tee {owner}-files/NAME outer/NAME >inner/NAME"
    await cluster.shell(write.replace("NAME", "first"))
    made, warned = await cluster.image(f"snapshot create {GROUP} first")
    assert (made["flushed"], made["flush_problem"], warned) == (True, "", False)
    assert made["node"] != owner
    await cluster.require_file(made["folder"], "first")

    await cluster.shell(write.replace("NAME", "second"))
    made, warned = await cluster.image(f"export {GROUP} second.tar")
    assert (made["flushed"], warned) == (True, False)
    await cluster.shell("mkdir unpacked; tar -xf second.tar -C unpacked")
    await cluster.require_file("unpacked", "second")


async def a_flush_hangs(cluster):
    """The inner file system cannot be written out while the outer one is frozen."""
    since = wall_time()
    await cluster.shell("fsfreeze --freeze outer; seq 20000 >inner/third")
    async with cluster.observed():
        results = await asyncio.gather(
            cluster.image(f"snapshot create {GROUP} late", 1),
            cluster.shell(f"holdfast volume export {GROUP} late.tar --json 2>export-warnings", 1),
        )
    (made, warned), exported = results[0], json.loads(results[1])
    assert (made["flushed"], exported["flushed"], warned) == (False, False, True)
    for name, result in ("snapshot_created", made), ("export_finished", exported):
        seen = await cluster.seen(name, since=since)
        assert seen.data["flush_problem"] == result["flush_problem"] != ""
    plan = await cluster.shell(f"holdfast volume restore {GROUP} --snapshot late --dry-run")
    assert made["flush_problem"] in " ".join(plan.split())
    assert not [one for one in cluster.follower.seen if one.name == "lease_lost"]
    await cluster.shell("fsfreeze --unfreeze outer; sync -f inner")
    assert (await cluster.image(f"snapshot create {GROUP} again"))[0]["flushed"]
