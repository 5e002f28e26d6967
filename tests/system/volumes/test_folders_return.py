"""The way back from the volume, on two real file systems: what it keeps, and its interruptions."""

import contextlib
import itertools
import os
import shutil
import subprocess
import sys

import pytest

from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import copying, returning
from holdfast.local import aside
from holdfast.structs import replace
from tests.system.volumes import interrupted_start
from tests.system.volumes.test_folders import described, exposed, node, original  # noqa: F401 (a fixture)
from tests.system.volumes.tools import run

pytestmark = [pytest.mark.volumes, pytest.mark.timeout(900)]


@pytest.fixture
def host(node):  # noqa: F811
    return protected(node)


def protected(host):
    """The data is on the volume. The host has one original, and other files hidden."""
    host.reset()
    host.task = host.config.task()
    host.write("original")
    host.move()
    host.stop()
    host.task = replace(host.config, moving_from=None, move_id=None).task()
    shutil.rmtree(original(host.log))
    (host.log / "file").write_text("own")
    host.start()
    host.write("old")
    return host


def copy_back(host):
    with contextlib.chdir("/"):
        returning.live_pass(host.task, "alpha", lambda _: None)


def kept(host):
    """Return the contents of the folders that are set aside."""
    assert not exposed(host)
    found = (host.disk / aside.ON_OTHER_DISKS).iterdir()
    return sorted((one / "file").read_text() for one in found)


@pytest.mark.parametrize("fault", ["power", "kill", "error"])
def test_an_interruption_at_any_step_leaves_the_newest_data_and_deletes_none(host, fault):
    config = replace(host.config, moving_from=None, move_id=None)
    environment = os.environ | config.commands().environment | {"HOLDFAST_NODE": "alpha"}
    sides = set()
    for step in itertools.count(1):
        copy_back(protected(host))
        host.write("newest")
        copying.sync(str(host.disk))
        host.request("local")
        how = "error" if fault == "error" else "kill"
        argv = [sys.executable, "-I", interrupted_start.__file__, str(step), how]
        code = subprocess.run(argv, env=environment, timeout=120).returncode
        if fault == "power":
            host.lose_power()
        host.stop()
        sides.add(side := host.start())
        assert host.read() == {"newest"}, step
        host.write("later")
        assert (host.move("local"), host.read()) == (("local", ""), {"later"}), step
        assert kept(host) == ["original", "own"], step
        assert (host.store / f"files{host.data}/file").read_text() in ("newest", "later")
        if code == interrupted_start.UNTOUCHED:
            break
    assert sides == {"local", "volume"}
    assert side == "local"


def test_the_folders_arrive_as_they_are_on_the_volume(host):
    script = """set -e; cd "$1"
    echo a >owned; chown 4711:4712 owned .; chmod 4750 owned; chmod 2710 .
    setfacl -m u:4713:rw owned; setfattr -n user.note -v x owned .
    ln owned twin; ln -s ../log link; truncate -s 100M sparse; echo e >gone"""
    run("sh", "-c", script, "sh", host.data)
    copy_back(host)
    (host.data / "gone").unlink()
    times = (host.data / "file").stat()
    (host.data / "file").write_text("new")  # of the same size and time
    os.utime(host.data / "file", ns=(times.st_atime_ns, times.st_mtime_ns))
    before = described(host.data)
    assert host.move("local") == ("local", "")
    assert described(host.data) == before
    assert not original(host.data).exists(), "it would keep `protect` from moving it again"


def test_nothing_starts_on_an_unfinished_copy_or_on_another_node(host):
    copy_back(host)
    host.stop()
    record = (host.store / "moved").rename(host.store / "lost")
    shutil.rmtree(original(host.data))
    with pytest.raises(Problem, match="does not have the data"):
        host.start()
    record.rename(host.store / "moved")
    with pytest.raises(Problem, match="is not mounted"):
        copy_back(host)
    assert host.move("local") == ("local", "")
    host.stop()
    with pytest.raises(Problem, match="returned the data to alpha"):
        host.start("beta")


def test_the_volume_stays_in_use_if_the_return_could_lose_a_write(host, tmp_path, monkeypatch):
    def refused(words, within=60.0):
        side, problem = host.move("local", within)
        assert (side, host.read()) == ("volume", {"old"})
        assert words in problem

    stored = host.store / f"files{host.data}"
    (tmp_path / "elsewhere").mkdir()
    run("mount", "--bind", stored, tmp_path / "elsewhere")
    refused("elsewhere")
    run("umount", tmp_path / "elsewhere")
    refused("--max-downtime", within=0.0)
    with monkeypatch.context() as patched:
        sync = copying.sync
        patched.setattr(copying, "sync", lambda path: ((stored / "late").touch(), sync(path)))
        refused("another program wrote")
    assert host.move("local") == ("local", "")
    assert (host.data / "late").exists()


def test_a_copy_that_would_take_the_reserve_of_the_disk_does_not_begin(host):
    (host.data / "large").write_bytes(b"x" * (10 << 20))
    copying.sync(str(host.data))
    run("fallocate", "--length", "15M", host.disk / "filler")
    assert shutil.disk_usage(host.disk).free > 20 << 20
    with pytest.raises(Problem, match="beyond the disk's reserve"):
        copy_back(host)
    assert not aside.find(str(host.data), aside.RETURNING)
    (host.disk / "filler").unlink()
    copy_back(host)
    assert not returning.measure(host.task).problems, "what is copied needs no more room"


def test_the_data_goes_back_onto_the_volume_and_returns_again(host):
    assert host.move("local") == ("local", "")
    host.write("written by a start that failed")
    assert (host.move(), host.read()) == (("volume", ""), {"written by a start that failed"})
    host.write("newest")
    assert (host.move("local"), host.read()) == (("local", ""), {"newest"})


def test_another_node_loses_only_the_mount_points_that_holdfast_made(host):
    host.stop()
    for folder, mode in ((host.data, 0o700), (host.log, 0o755)):  # one without a mark, its own
        shutil.rmtree(folder)
        folder.mkdir(mode)
    run("umount", host.store)
    returning.remove_mount_points(host.task)
    assert [one.exists() for one in (host.data, host.log, host.store)] == [False, True, False]
    assert (original(host.data) / "file").exists()
