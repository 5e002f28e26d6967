"""What a storage service makes of a data path that it cannot start, or end."""

import asyncio
import fcntl
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path

import pytest

from holdfast.config.volumes import VolumeMember
from holdfast.prose import limits
from holdfast.storage_replication import control
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.replicated import removal, supervisor
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.lease import VolumeLease
from holdfast.storage_replication.shell.replicated.local_copy import LOG, SUPERBLOCK, LocalCopy
from holdfast.storage_replication.shell.replicated.member_sync import MemberSync
from holdfast.storage_replication.shell.replicated.set_changes import SetChanges
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor, kill
from holdfast.storage_replication.shell.reports import Reports
from holdfast.wire.volumes import VolumePulse
from tests.support.lone_copy import Known, lone_place, lone_record
from tests.support.nats import free_ports
from tests.support.waiting import until


def place(folder: Path, port: int = 0) -> LocalCopy:
    return lone_place(folder, folder / "a.raw", "4KiB", port=port)


@asynccontextmanager
async def supervised(
    where: LocalCopy, instance: str
) -> AsyncIterator[tuple[Supervisor, asyncio.Task[None], list[str]]]:
    """Beside it, why it was unable to, or why a data path ended."""
    unable: list[str] = []

    async def resume() -> None:
        return

    known = Known(lone_record(4096, instance))
    paths = Supervisor(where, known, lambda _: None, resume, unable.append, unable.append)  # type: ignore[arg-type]
    task = asyncio.create_task(paths.run())
    try:
        yield paths, task, unable
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.parametrize(
    ("name", "instance", "problem"),
    [(SUPERBLOCK, "", "its checksum is wrong"), ("instance", "i", "has lost the files")],
)
async def test_a_damaged_file_of_one_copy_ends_no_service(
    tmp_path: Path, name: str, instance: str, problem: str
) -> None:
    where = place(tmp_path)
    where.folder.mkdir()
    (where.folder / name).write_bytes(b"\xff rotten")
    async with supervised(where, instance) as (paths, task, unable):
        await until(lambda: bool(unable) or task.done(), what="it says what is wrong")
        assert not task.done()
        assert problem in paths.problem


async def test_a_pulse_has_room_for_the_cause_and_the_cure_of_a_damaged_superblock(tmp_path):
    where = place(tmp_path)
    instance = where.make_instance()
    (where.folder / SUPERBLOCK).write_bytes(b"\xff rotten")
    async with supervised(where, instance) as (_, _, unable):
        await until(lambda: bool(unable), what="it says what is wrong")
    assert "superblock: its checksum is wrong" in unable[0]
    assert unable[0].endswith("--overwrite")
    assert len(unable[0]) <= dict(limits(VolumePulse))["problem"], unable[0]


@contextmanager
def says_nothing(where: LocalCopy) -> Iterator[None]:
    """A data path that takes connections, as one does that hangs on its disk."""
    where.folder.mkdir(exist_ok=True)
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(where.control_socket))
        listening.listen()
        yield


async def test_one_that_hangs_and_cannot_be_killed_is_told_of(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def kill(_pid: int) -> bool:
        return False

    monkeypatch.setattr(supervisor, "kill", kill)
    monkeypatch.setattr(supervisor, "START_TIMEOUT", 0.1)
    monkeypatch.setattr(supervisor, "BACKOFF", (0.01,))
    where = place(tmp_path)
    instance = where.make_instance()
    with says_nothing(where):
        async with supervised(where, instance) as (_, _, unable):
            await until(lambda: bool(unable), what="that there is none is told")
    assert "cannot be killed" in unable[0]


async def test_one_that_does_not_come_to_its_sockets_is_told_of(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "START_TIMEOUT", 0.1)
    monkeypatch.setattr(supervisor, "BACKOFF", (0.01,))
    monkeypatch.setattr(LocalCopy, "command", lambda *_: ["sleep", "60"])
    where = place(tmp_path)
    async with supervised(where, where.make_instance()) as (paths, _, unable):
        await until(lambda: bool(unable), what="that there is none is told")
        assert paths._process is not None
        paths._process._popen.kill()
        await paths._process.ended.wait()
    assert "cannot be started" in unable[0]


async def test_a_connection_that_ends_before_the_first_state_is_not_waited_for(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(supervisor, "START_TIMEOUT", 600.0)
    where = place(tmp_path)
    instance = where.make_instance()
    with ExitStack() as listening:
        listening.enter_context(says_nothing(where))
        async with supervised(where, instance) as (paths, _, _):
            await until(lambda: paths.client is not None, what="it is connected")
            listening.close()
            await until(paths.ready.is_set, what="another one runs")
            pid = paths.state.pid
    await kill(pid)


async def test_a_release_spares_the_data_path_that_is_just_starting(tmp_path, monkeypatch):
    """Recovery releases the volume of a new group, and activates it a moment later."""
    monkeypatch.setattr(supervisor, "START_TIMEOUT", 600.0)
    monkeypatch.setattr(supervisor, "POLL", 600.0)
    where = place(tmp_path)
    gate, command = tmp_path / "gate", LocalCopy.command
    monkeypatch.setattr(LocalCopy, "command", lambda *of: ["flock", "-F", gate, *command(*of)])
    async with supervised(where, where.make_instance()) as (paths, _, _):
        with gate.open("w") as shut:  # until the first attempt to connect has failed
            fcntl.flock(shut, fcntl.LOCK_EX)
            await until(lambda: paths._process is not None, what="it is started")
        log = where.folder / LOG
        await until(lambda: log.exists() and "member at port" in log.read_text(), what="it listens")
        await paths.end_unheard()
        assert not await supervisor.gone(paths._process._popen.pid, 0.01)
    await paths.end_unheard()
    await until(paths._process.ended.is_set, what="one that nobody attends is ended")


async def test_one_that_listens_where_it_is_looked_for_no_more_is_started_anew(
    tmp_path: Path,
) -> None:
    """The cluster file was changed, and the service restarted: the data path outlives that."""
    before, now = (place(tmp_path, port) for port in free_ports(2))
    instance = before.make_instance()
    async with supervised(before, instance) as (paths, _, _):
        await until(paths.ready.is_set, what="it runs")
        assert paths.state is not None
        pid = paths.state.pid
    async with supervised(now, instance) as (paths, _, ends):
        port = now.hosts["a"][1]
        await until(
            lambda: paths.state is not None and paths.state.port == port, what="it is there"
        )
        assert paths.state is not None
        assert paths.state.pid != pid
        assert paths.state.intact
        assert "and was killed" in ends[0]
        pid = paths.state.pid
    await kill(pid)


@pytest.mark.parametrize("part", [SetChanges, MemberSync, VolumeLease, Supervisor])
async def test_a_part_of_a_service_that_ends_is_not_missed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, part: type
) -> None:
    """A question that nobody answers any more would freeze the volume for good."""

    async def broken(_: object) -> None:
        raise RuntimeError("unexpected")

    monkeypatch.setattr(part, "run", broken)
    reports = Reports("a", lambda _: None, lambda: None)
    known = Known(lone_record(4096, "lost"))
    agent = Agent(place(tmp_path), "boot", known, EpochStore(tmp_path), reports)  # type: ignore[arg-type]
    with pytest.raises(RuntimeError, match="unexpected"):
        async with asyncio.timeout(5.0):
            await agent.run()


def test_how_a_volume_is_served_outlasts_its_entry_in_the_configuration(tmp_path: Path) -> None:
    served = place(tmp_path, 7801)
    served.config.members["a"] = VolumeMember(path="/srv/v1.raw", port=7801)
    assert removal.load_copy(served.folder) is None
    removal.save_copy(served)
    assert removal.load_copy(served.folder) == served


async def test_an_outdated_data_path_ends_the_service_and_gets_no_order(tmp_path: Path) -> None:
    where, received = place(tmp_path), asyncio.Future[bytes]()
    instance = where.make_instance()
    state = control.State(
        volume=where.volume, member="a", uuid="u", size=4096, role="primary", epoch=1, port=0,
        pid=0, primary="a", intact=True, resyncing=False, fallback=False,
        version=control.VERSION - 1,
    )  # fmt: skip

    async def data_path(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(control.encode(state))
        received.set_result(await reader.read())
        writer.close()

    async with (
        await asyncio.start_unix_server(data_path, where.control_socket),
        supervised(where, instance) as (paths, task, ended),
        asyncio.timeout(30),
    ):
        with pytest.raises(supervisor.OutdatedDataPath):
            await task
        assert (await received, ended, paths.ready.is_set()) == (b"", [], False)
