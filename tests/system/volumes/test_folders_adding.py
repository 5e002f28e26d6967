"""A folder that joins the volume later: each interruption, a failover meanwhile, and other ids."""

import contextlib
import itertools
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.kinds.folders import adding, copying
from holdfast.kinds.folders import task as notes
from holdfast.structs import replace
from tests.system.volumes import interrupted_start
from tests.system.volumes.test_folders import node as node
from tests.system.volumes.test_folders_ids import BIN, DAEMON, MAIL, owner
from tests.system.volumes.test_folders_ids import standby as standby

pytestmark = pytest.mark.volumes


def copied(node):
    """The file of a new folder, which has had its first pass and is in the task."""
    (more := node.disk / "more").mkdir()
    (more / "file").write_text("old")
    os.chown(more / "file", DAEMON, MAIL)
    with contextlib.chdir("/"):
        adding.live_pass(replace(node.task, paths=[str(more)]), "alpha", lambda _: None)
    node.task = replace(node.task, paths=[*node.task.paths, str(more)])
    (more / "file").write_text("newest")
    copying.sync(str(more))
    return more / "file"


def test_a_loss_of_power_at_any_step_keeps_the_newest_data(node):
    mounted = set()
    for step in itertools.count(1):
        node.reset()
        node.task = node.config.task()
        node.move()
        file = copied(node)
        node.request("volume")
        environment = replace(node.config, paths=node.task.paths).commands().environment
        argv = [sys.executable, "-I", interrupted_start.__file__, str(step), "kill"]
        code = subprocess.run(argv, env=environment, timeout=120).returncode
        assert code in (-signal.SIGKILL, interrupted_start.UNTOUCHED), step
        node.lose_power()
        node.start()
        mounted.add(file.parent.is_mount())
        assert bool(notes.unmounted(node.task)) != file.parent.is_mount(), step
        assert file.read_text() == "newest", step
        file.write_text("later")
        assert node.move() == ("volume", ""), step
        assert (file.read_text(), file.parent.is_mount()) == ("later", True), step
        if code == interrupted_start.UNTOUCHED:
            break
    assert mounted == {False, True}


def test_the_files_get_the_ids_of_the_volume(standby):
    file = copied(standby)
    standby.start("beta")
    assert not file.parent.is_mount(), "a start without a request has used an unfinished copy"
    assert standby.move() == ("volume", "")
    assert (file.read_text(), owner(file)) == ("newest", (DAEMON, MAIL))
    assert owner(Path(f"{standby.store}/files{file}")) == (BIN, 4712)
