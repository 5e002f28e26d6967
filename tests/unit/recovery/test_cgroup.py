"""What a resource started is held by its control group, or by its kinship where there is none."""

import asyncio
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast import ids
from holdfast.config.model import CommandResource
from holdfast.local import cgroup, proctable
from holdfast.local.cgroup import Cgroup
from holdfast.recovery.shell import ancestry
from holdfast.workloads import processes, termination
from holdfast.workloads.processes import Workload
from tests.support.monitored import workload
from tests.support.program import Resource, open_folder
from tests.support.supervised import supervised
from tests.support.waiting import gone, until

pytestmark = pytest.mark.usefixtures("reaped")

# It has cleared its environment and left session and group, as PostgreSQL's processes look.
STRAY = "env -i setsid sh -c 'echo $$ >{folder}/stray; exec sleep 7654' &"
# The same, and its parent has ended: no kinship tells of it.
DAEMON = "env -i setsid sh -c 'sleep 7654 & echo $! >{folder}/stray' &"


@pytest.fixture
def group(tmp_path: Path) -> Iterator[Cgroup]:
    """A control group of the test's own; skipped where none can be made."""
    made = cgroup.of(str(tmp_path), "web:server")
    if not os.access(made.path.parent.parent, os.W_OK):
        pytest.skip("no control group can be made here")
    yield made
    made.kill()
    made.remove()


@pytest.fixture(params=["cgroup", "no cgroup"])
def held(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> bool:
    """Whether there are control groups."""
    if request.param == "cgroup":
        request.getfixturevalue("group")
        return True
    monkeypatch.setattr(cgroup, "of", lambda *_: cgroup.nowhere())
    return False


@pytest.mark.parametrize("by", ["stop", "switch"])
async def test_nothing_survives_whose_leader_was_killed(
    held: bool, by: str, tmp_path: Path
) -> None:
    web = Resource(tmp_path, f"{STRAY} sleep 7654")
    leader = await web.start()
    stray = await web.said("stray")
    web.follower.poll()
    os.kill(leader, signal.SIGKILL)
    await until(lambda: gone(leader))
    assert not gone(stray)
    if by == "switch":
        web.dead_man.start()
        web.dead_man.arm(0.0)
        await until(lambda: gone(stray))
        web.dead_man.close()
    stopped = await web.kind.stop(web.action("stop"))
    assert (stopped.found, stopped.killed) == (True, by == "switch")
    assert gone(stray)


async def test_hands_that_begin_anew_find_the_group_again(group: Cgroup, tmp_path: Path) -> None:
    leader = await Resource(tmp_path, f"{DAEMON} sleep 7654").start()
    again = Resource(tmp_path, "")
    stray = await again.said("stray")
    os.kill(leader, signal.SIGKILL)
    assert (await again.kind.stop(again.action("stop"))).found
    assert gone(stray)
    assert not group_of(tmp_path).path.exists()


@pytest.mark.skipif(not Path("/proc/thread-self/children").exists(), reason="CONFIG_PROC_CHILDREN")
async def test_what_logind_moves_away_is_followed_without_the_process_table(
    group: Cgroup, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    web = Resource(tmp_path, f"{STRAY} sleep 7654")
    leader = await web.start()
    stray = await web.said("stray")
    group.enter(stray)  # stands for the session's scope
    with monkeypatch.context() as patched:
        patched.setattr(ancestry, "_LOGINS", tmp_path)
        patched.setattr(proctable, "pids", lambda: pytest.fail("all processes are read"))
        web.follower.poll()
    os.kill(leader, signal.SIGKILL)
    await until(lambda: gone(leader))
    assert not gone(stray)
    await web.kind.stop(web.action("stop"))
    assert gone(stray)


def group_of(folder: Path) -> Cgroup:
    """The group of the resource that logs there."""
    return cgroup.of_log(folder / "web.server.log")


async def test_the_program_is_asked_first_and_all_have_their_time(
    held: bool, tmp_path: Path
) -> None:
    """A worker that is asked before its master would end the master's work."""
    worker = (
        "trap 'echo asked >{folder}/asked; exit' TERM; "
        "echo \\$\\$ >{folder}/listens; while :; do sleep 0.1; done"
    )
    master = (
        f'setsid sh -c "{worker}" & trap \'test -e {{folder}}/asked || echo >{{folder}}/first; '
        "sleep 1; exit' TERM; echo $$ >{folder}/up; while :; do sleep 0.1; done"
    )
    web = Resource(tmp_path, master)
    await web.start()
    await web.said("up")
    await web.said("listens")
    stopped = await web.kind.stop(web.action("stop"))
    assert (stopped.found, stopped.killed) == (True, False)
    assert (tmp_path / "first").exists()
    assert (tmp_path / "asked").exists()


async def test_who_takes_no_notice_is_killed_with_all_others(held: bool, tmp_path: Path) -> None:
    web = Resource(tmp_path, f"trap '' TERM; {STRAY} while :; do sleep 1; done", timeout=0.3)
    await web.start()
    stray = await web.said("stray")
    web.follower.poll()
    stopped = await web.kind.stop(web.action("stop"))
    assert (stopped.found, stopped.killed) == (True, True)
    assert gone(stray)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root: su")
async def test_who_was_started_by_su_gets_the_time_to_end(held: bool) -> None:
    script = "trap 'sleep 3; echo >{folder}/in_order; exit' TERM; echo $$ >{folder}/up; "
    script = f'su - nobody -s /bin/sh -c "{script} while :; do sleep 0.1; done"'
    with open_folder() as folder:
        web = Resource(folder, script.replace("$$", "\\$\\$"))
        await web.start()
        await web.said("up")
        stopped = await web.kind.stop(web.action("stop"))
        assert (stopped.found, stopped.killed) == (True, False)
        in_order = folder / "in_order"
        assert in_order.exists(), "su kills what it started two seconds after SIGTERM"


@pytest.mark.parametrize("by", ["stop", "switch"])
async def test_what_a_start_command_leaves_is_held(group: Cgroup, by: str, tmp_path: Path) -> None:
    flag = tmp_path / "flag"
    config = CommandResource(
        start=["/bin/sh", "-c", f"{DAEMON} touch {flag}".format(folder=tmp_path)],
        stop=["/bin/rm", str(flag)],
        probe=["/bin/sh", "-c", f"test -e {flag} || exit 7"],
    )
    with supervised(config, tmp_path) as web:
        await web.start()
        stray = await Resource(tmp_path, "").said("stray")
        assert not gone(stray)
        if by == "switch":
            web.end_lease()
            await until(lambda: gone(stray))
        stopped = await web.stop()
    assert (stopped.found, stopped.killed) == (True, by == "switch")
    assert gone(stray)


def test_a_removal_visits_the_other_groups_of_the_host_only_when_all_are_empty(group, tmp_path):
    ended, other = (cgroup.of(str(tmp_path), name) for name in ("ended", "other"))
    with workload() as process:
        group.enter(process.pid)
        ended.path.mkdir()
        other.path.mkdir()
        ended.remove()
        assert (ended.path.exists(), other.path.exists()) == (False, True)
    asyncio.run(cgroup.Cgroup(group.path.parent).emptied(30.0))
    group.remove()
    assert not group.path.parent.exists()


def test_a_group_that_is_removed_while_it_is_entered_is_made_again(
    group: Cgroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As by the stop of another resource, or by the sweep of a recovery that starts."""
    write = os.write

    def too_late(fd: int, text: bytes) -> int:
        monkeypatch.setattr(os, "write", write)
        group.remove()
        return write(fd, text)

    with workload() as process:
        monkeypatch.setattr(os, "write", too_late)
        group.enter(process.pid)
        assert group.pids() == {process.pid}


@pytest.mark.parametrize("wait", [termination.terminate, processes.wait_gone])
async def test_an_end_is_awaited_until_the_group_counts_as_empty(group, wait, monkeypatch):
    """The kernel lists an exiting process no more a moment before its group is unpopulated."""
    exiting = await asyncio.create_subprocess_exec("cat", stdin=asyncio.subprocess.PIPE)
    group.enter(exiting.pid)
    monkeypatch.setattr(group, "pids", set)
    asyncio.get_running_loop().call_later(0.1, exiting.stdin.close)
    await wait(Workload(None, "", others=(group,)), 10.0)
    assert not group.populated()
    await exiting.wait()


def test_two_owners_share_no_group(tmp_path: Path) -> None:
    one, two = (cgroup.of(str(tmp_path / name), "web:server") for name in ("one", "two"))
    assert one.path != two.path


async def test_stops_share_a_scan_but_none_that_began_before_them(monkeypatch) -> None:
    scans, table = [], proctable.table
    monkeypatch.setattr(proctable, "table", lambda: scans.append(1) or table())
    marked = Workload(None, ids.uuid7())
    assert await processes.members_in_thread(marked) == []
    environment = {processes.TOKEN_VARIABLE: marked.token}
    child = await asyncio.create_subprocess_exec("/bin/sleep", "7654", env=environment)
    try:
        await until(lambda: proctable.environment(child.pid) != [b""])
        with processes._scans._reading:  # a scan is under way, and all ask meanwhile
            asked = [asyncio.create_task(processes.members_in_thread(marked)) for _ in range(4)]
            await asyncio.sleep(0)
        assert await asyncio.gather(*asked) == [[processes.identify(child.pid)]] * 4
        assert len(scans) == 2
    finally:
        child.kill()
        await child.wait()
