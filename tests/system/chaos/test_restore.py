"""A group with two volumes is restored, and the restore is interrupted at each step."""

import asyncio
import contextlib
import os
import re
import shlex
import signal
import time
from asyncio.subprocess import PIPE, STDOUT

import pytest
import pytest_asyncio

from holdfast.clock import wall_time
from holdfast.local.nbd_client import NbdClient
from holdfast.local.stopping import end
from holdfast.volumes import VolumeStore
from tests.support.cluster import HOSTS
from tests.support.cluster_fixture import running
from tests.support.follower import event
from tests.support.nats import free_ports
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos, pytest.mark.timeout(400)]
MIB = 1 << 20
SIZE = 48 * MIB
WANTED = os.urandom(SIZE - 8 * MIB).ljust(SIZE, b"\0")
MISTAKE = b"\xff" * MIB
STEPS = {
    "stopping": event("ownership_changed", phase="stopping"),
    "stopped": event("group_stopped"),
    "marked": event("volume_restore_started", volume="ledger"),
    "promoted": event("volume_set_changed", volume="ledger", change="promoted"),
    "one_is_done": event("volume_restored", volume="ledger"),
    "all_are_done": event("volume_restored", volume="files"),
}


class TwoVolumes(VolumeCluster):
    """The group also has the volume `files`, which only the tests write."""

    def __init__(self, folder):
        super().__init__(folder, size="16MiB", member_timeout=5)
        text = f'[volumes.files]\ndriver = "replicated"\nsize = "{SIZE // MIB}MiB"\n'
        for host, port in zip(HOSTS, free_ports(2), strict=True):
            text += f'[volumes.files.members.{host}]\npath = "{folder}/{host}-files.raw"\n'
            text += f'port = {port}\nsocket = "{folder}/{host}.files.nbd"\n'
        text += '[groups.ledger.resources.files]\nkind = "volume"\nvolume = "files"\n'
        with (folder / "cluster.toml").open("a") as config:
            config.write(text)
        self.image = str(folder / "image.tar")

    def files(self, host):
        return (self.folder / f"{host}-files.raw").read_bytes()

    async def write(self, data):
        await self.wait_active()
        await self.in_sync()
        socket = self.folder / f"{await self.owner()}.files.nbd"

        def write():
            with NbdClient(socket, "files") as client:
                for offset in range(0, len(data), MIB):
                    client.write(offset, data[offset : offset + MIB])
                client.flush()

        await asyncio.to_thread(write)

    async def does(self, *arguments, code=0):
        found, said = await self.command(*arguments)
        assert found == code, said
        return " ".join(said.split())

    @contextlib.asynccontextmanager
    async def restoring(self, node):
        options = ["--on", node, "--from", self.image, "--yes"]
        command = self.holdfast("volume", "restore", "ledger", *options)
        process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=STDOUT)
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()

    @contextlib.asynccontextmanager
    async def half_restored(self, node):
        """`ledger` is written, `files` partly, and the command stands still."""

        def stop_it(pid):
            deadline = time.monotonic() + 90
            with (self.folder / f"{node}-files.raw").open("rb", buffering=0) as copy:
                while os.pread(copy.fileno(), 64, 2 * MIB) == MISTAKE[:64]:
                    assert time.monotonic() < deadline, "the restore does not write"
                    time.sleep(0.001)
            os.kill(pid, signal.SIGSTOP)

        await self.write(MISTAKE * (SIZE // MIB))
        async with self.restoring(node) as process:
            await asyncio.to_thread(stop_it, process.pid)
            assert self.files(node).endswith(MISTAKE)
            yield process

    async def is_restored(self, on):
        await self.wait_active(on=on)
        await self.healthy()
        await self.in_sync()
        assert [self.files(host) == WANTED for host in HOSTS] == [True, True]

    async def may_fall_back_again(self):
        """Until each copy has reported that no undo log of the restore is left."""
        records = {}
        bus = await self.local.connect("storage_replication@alpha")
        store = VolumeStore(bus)
        watching = asyncio.create_task(
            store.watch(lambda record, _: records.update({record.volume: record}), lambda: None)
        )

        def epochs():
            return [one.restore_epoch for of in records.values() for one in of.members.values()]

        await until(lambda: epochs() == [0] * 4, what="no member has a `restore_epoch`")
        await end(watching)
        await bus.close()

    async def cure(self):
        """What `status` says to type."""
        await self.status_where(lambda s: "volume restore" in s.groups[0].command, "a cure")
        said = await self.does("status", code=1)
        assert "was interrupted" in said
        return shlex.split((await self.group()).command)[1:]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    async with running(TwoVolumes(tmp_path_factory.mktemp("r"))) as made:
        await made.write(WANTED)
        await made.does("volume", "export", "ledger", made.image)
        await made.does("volume", "snapshot", "create", "ledger", "sound")
        yield made


async def test_only_what_differs_is_written_and_the_kept_state_comes_back(cluster):
    owner = await cluster.owner()
    await cluster.write(MISTAKE)
    with (cluster.folder / "alpha-files.raw").open("r+b") as silently_damaged:
        os.pwrite(silently_damaged.fileno(), b"rot", SIZE - 1000)
    restore = ("volume", "restore", "ledger", "--snapshot")
    assert "not a terminal" in await cluster.does(*restore, "sound", code=2)
    plan = await cluster.does(*restore, "sound", "--dry-run")
    assert re.search(f"stopped on {owner}.*beta writes.*lost.*started on {owner}", plan), plan
    began = wall_time()
    await cluster.does(*restore, "sound", "--keep", "wrong", "--yes")
    await cluster.is_restored(owner)
    await cluster.may_fall_back_again()
    assert (await cluster.seen("volume_restored", since=began, volume="files")).data[
        "changed"
    ] == MIB

    await cluster.does("stop", "ledger")
    keyboard, terminal = os.openpty()
    os.write(keyboard, b"y\ny\n")
    asking = cluster.holdfast(*restore, "wrong")
    process = await asyncio.create_subprocess_exec(*asking, stdin=terminal, stdout=PIPE)
    said = (await process.communicate())[0].decode()
    os.close(keyboard), os.close(terminal)
    assert process.returncode == 0, said
    assert re.search(r"(?s)stays stopped.*Restore it\?.*as snapshot before-restore-", said), said
    assert (await cluster.group()).owner is None
    await cluster.in_sync()
    assert all(cluster.files(host)[:-MIB] == MISTAKE + WANTED[MIB:-MIB] for host in HOSTS)
    await cluster.does("start", "ledger", "--on", owner)


async def test_nothing_uses_half_restored_volumes(cluster):
    owner = await cluster.owner()
    async with cluster.half_restored("alpha"):
        await cluster.status_where(lambda s: all(v.pulse.restore for v in s.volumes), "marks")
        began = wall_time()
        assert re.search(r"restore on alpha is at \d+ %", await cluster.does("status", code=1))
        assert not (await cluster.group()).command
        assert not cluster.socket("alpha").exists()
        await cluster.does("volume", "attach", "files", code=2)
    cure = await cluster.cure()
    for arguments in (
        ("start", "ledger"),
        ("start", "ledger", "--on", "beta", "--accept-loss"),
        ("volume", "attach", "ledger"),
        ("volume", "snapshot", "create", "ledger", "half"),
        ("volume", "export", "ledger", str(cluster.folder / "half.tar")),
    ):
        code, said = await cluster.command(*arguments)
        assert (bool(code), "restore" in said) == (True, True), said
    assert not [
        s for s in cluster.follower.seen if s.name == "order_sent" and s.envelope.time > began
    ]
    await cluster.does(*cure, "--yes")
    await cluster.is_restored(owner)


@pytest.mark.parametrize("victim", ["storage", "data_path", "leader"])
async def test_a_process_is_killed_in_the_middle(cluster, victim):
    owner = await cluster.owner()
    async with cluster.half_restored("alpha") as process:
        if victim == "data_path":
            os.kill(cluster.data_path("alpha-files"), signal.SIGKILL)
        elif victim == "storage":
            cluster.send("alpha", "storage_replication", signal.SIGKILL)
        else:
            leader = (await cluster.status_where(bool, "a leader")).leader
            cluster.send(leader, "failover_decider", signal.SIGKILL)
        process.send_signal(signal.SIGCONT)
        said = " ".join((await process.communicate())[0].decode().split())
    assert process.returncode == (0 if victim == "leader" else 2), said
    if victim != "leader":
        assert "repeat `holdfast volume restore ledger --on alpha --from" in said
        await cluster.cure()
        await cluster.does("volume", "restore", "ledger", "--snapshot", "sound", "--yes")
    await cluster.is_restored(owner)


async def test_the_writer_loses_power_and_its_copy_stays_unusable_until_its_resync(cluster):
    async with cluster.half_restored("alpha"):
        await cluster.kill_host("alpha")
    await cluster.cure()
    said = await cluster.does("volume", "restore", "ledger", "--snapshot", "sound", "--yes")
    assert "The copy on alpha is away" in said
    await cluster.wait_active(on="beta")
    await cluster.does("stop", "ledger")
    await cluster.kill_host("beta")
    await cluster.local.place("alpha").start()
    await cluster.status_where(
        lambda s: [v.pulse.unrestored for v in s.volumes if v.node == "alpha"] == [True, True],
        "alpha knows that it missed the end",
    )
    said = await cluster.does("start", "ledger", "--on", "alpha", "--accept-loss", code=1)
    assert "missed the end of a restore" in said
    await cluster.does("volume", "restore", "ledger", "--from", cluster.image, "--yes")
    await cluster.status_where(lambda s: s.nodes[0].lease_valid, "alpha has its lease again")
    await cluster.does("start", "ledger")
    await cluster.local.place("beta").start()
    await cluster.is_restored("alpha")


async def test_the_whole_cluster_reboots(cluster):
    owner = await cluster.owner()
    places = cluster.local.places.values()
    async with cluster.half_restored("beta"):
        await asyncio.gather(*(place.kill() for place in places))
    await asyncio.gather(*(place.start() for place in places))
    await cluster.status_where(
        lambda s: (
            all(n.lease_valid for n in s.nodes)
            and [v.pulse.role for v in s.volumes] == ["replica"] * 4
        ),
        "all are back",
    )
    cure = await cluster.cure()
    assert "restore" in await cluster.does("start", "ledger", code=1)
    await cluster.does(*cure, "--yes")
    await cluster.is_restored(owner)


@pytest.mark.parametrize("step", STEPS)
async def test_command_and_storage_service_are_killed_at_a_step(cluster, step):
    owner = await cluster.owner()
    await cluster.write(MISTAKE * 8)
    began = wall_time()
    async with cluster.restoring("beta") as process:
        await cluster.seen_where(STEPS[step], what=step, since=began, timeout=90)
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        pid = cluster.send("beta", "storage_replication", signal.SIGKILL)
    await cluster.seen("service_started", since=began, service="storage_replication")
    await cluster.restarted("beta", "storage_replication", pid)
    await cluster.does("volume", "restore", "ledger", "--snapshot", "sound", "--yes")
    await cluster.is_restored(owner)


async def test_the_record_explains_everything(cluster):
    await cluster.audit()
