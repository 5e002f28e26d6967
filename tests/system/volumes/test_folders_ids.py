"""The kind `folders` on a node whose user and group ids differ from the volume's."""

import asyncio
import grp
import os
import pwd
import signal
import subprocess
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import idmap, points, watch
from holdfast.structs import replace
from tests.system.volumes.test_folders import node as node
from tests.system.volumes.tools import run

pytestmark = pytest.mark.volumes
DAEMON, BIN = (pwd.getpwnam(name).pw_uid for name in ("daemon", "bin"))
MAIL = grp.getgrnam("mail").gr_gid


@pytest.fixture
def standby(node):
    """The volume's ids of two users are swapped here, and that of a group is another."""
    if why := idmap.unsupported():
        pytest.skip(why)
    script = f"""set -e; cd "$1"; touch of-bin unnamed displaced; mkdir drop
    chown {BIN}:4712 . drop; chmod 2730 drop; chown {DAEMON} of-bin; chown 4711:4711 unnamed
    chgrp {MAIL} displaced; setfacl -m u:{BIN}:rw,g:4712:r of-bin; setfacl -d -m u:{DAEMON}:r drop
    """
    run("sh", "-c", script, "sh", node.data)
    node.move()
    node.stop()
    node.task = replace(node.task, users={"daemon": BIN, "bin": DAEMON}, groups={"mail": 4712})
    node.files = Path(f"{node.store}/files{node.data}")
    return node


def owner(path):
    return path.stat().st_uid, path.stat().st_gid


def test_each_name_keeps_its_files_and_other_ids_stay(standby):
    data = standby.data
    assert idmap.unable(standby.task) == ""
    assert standby.start("beta") == standby.start("beta") == "volume"
    names = ("", "of-bin", "unnamed", "displaced")
    found = [owner(data / name) for name in names]
    assert found == [(DAEMON, MAIL), (BIN, 0), (4711, 4711), (0, 4712)]
    assert {"user:daemon:rw-", "group:mail:r--"} <= {*run("getfacl", data / "of-bin").split()}

    script = "echo x >>of-bin && touch drop/new"
    subprocess.run(["sh", "-c", script], cwd=data, user=DAEMON, group=4713, check=True)
    assert owner(data / "drop/new") == (DAEMON, MAIL)
    assert owner(standby.files / "drop/new") == (BIN, 4712)
    assert f"user:{DAEMON}:r--" in run("getfacl", "--numeric", standby.files / "drop/new")


def test_the_data_returns_with_the_ids_of_this_node(standby):
    standby.task = replace(standby.task, moving_from="", move_id="")
    standby.request("local")
    assert standby.start("beta") == "local"
    assert owner(standby.data) == (DAEMON, MAIL)
    assert "user:daemon:rw-" in run("getfacl", standby.data / "of-bin")


def test_no_data_moves_from_a_node_whose_ids_have_changed_since_the_plan(node):
    node.task = replace(node.task, users={"daemon": 4711})
    side, problem = node.move()
    assert (side, "no longer those in `users`" in problem) == ("local", True)


def test_a_unit_gets_the_mount_and_a_stop_ends_its_use(standby):
    run("mount", "--make-shared", standby.disk)
    script = 'echo; read _; exec 3>>"$1/of-bin"; stat -c %u "$1"; exec sleep 600'
    argv = ["unshare", "-m", "--propagation=slave", "sh", "-c", script, "sh", standby.data]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as unit:
        try:
            unit.stdout.readline()
            standby.start("beta")
            unit.stdin.write(b"\n")
            assert int(unit.stdout.readline()) == DAEMON
            standby.stop()
            assert unit.wait(60) == -signal.SIGTERM
        finally:
            unit.kill()


async def degraded(task):
    """The reason, once the watcher reports that."""
    reports = asyncio.Queue()
    watching = asyncio.create_task(watch.FoldersWatcher(task).run(lambda *a: reports.put_nowait(a)))
    while (report := await reports.get())[0] != Health.DEGRADED:
        assert report[0] == Health.OK
    watching.cancel()
    return report[1]


def test_changed_ids_are_reported_and_used_from_the_next_start_on(standby):
    standby.start("beta")
    assert watch.outdated(standby.task) == ""
    assert "no user gone" in watch.outdated(replace(standby.task, users={"gone": 4711}))
    standby.task = replace(standby.task, users={}, groups={})
    standby.start("beta")
    assert "restart the group" in asyncio.run(asyncio.wait_for(degraded(standby.task), 60))
    assert owner(standby.data) == (DAEMON, MAIL)
    standby.stop()
    standby.start("beta")
    assert (owner(standby.data), watch.outdated(standby.task)) == ((BIN, 4712), "")


def test_no_start_is_with_the_ids_of_another_node(standby):
    run("mount", "--bind", standby.files, standby.data)
    with pytest.raises(Problem, match="without this node's ids"):
        standby.start("beta")
    standby.stop()

    run("mount", "-t", "ramfs", "untranslatable", standby.store)
    (standby.store / "moved").write_text("first")
    standby.files.mkdir(parents=True)
    with pytest.raises(Problem, match=r"cannot translate.*groupmod -g 4712 mail && f -gid"):
        standby.start("beta")
    assert not standby.data.is_mount()


def test_missing_folders_are_passable_and_can_be_removed_again(node):
    path = node.disk / "new/inner/data"
    files = Path(f"{node.store}/files{path}")
    files.mkdir(parents=True)
    os.chown(files, DAEMON, 0)
    (node.store / "moved").write_text("first")
    (node.data / "own").write_text("of the standby")
    Path(f"{node.store}/files{node.data}").mkdir()
    Path(f"{node.store}/files{node.log}").mkdir()
    node.task = replace(node.task, paths=[*node.task.paths, str(path)])
    umask = os.umask(0o077)
    try:
        node.start("beta")
    finally:
        os.umask(umask)
    subprocess.run(["touch", "new/inner/data/x"], cwd=node.disk, user=DAEMON, check=True)
    assert not (node.data / "own").exists()
    points.remove(str(path))
    assert (path / "x").exists()
    node.stop()
    points.remove(str(path))
    assert not (node.disk / "new").exists()
    points.remove(str(node.log))
    assert node.log.exists()
    assert (node.data / "own").read_text() == "of the standby"
