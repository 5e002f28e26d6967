"""The kind `folders` on two real file systems: what a move keeps, and each of its interruptions."""

import contextlib
import fcntl
import itertools
import mmap
import os
import random
import shutil
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast import clock
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import copying, inspecting, measuring, mounting, moving
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.section import PROGRAM, FoldersResource
from holdfast.kinds.folders.task import Outcome, Request
from holdfast.local import aside
from holdfast.structs import replace
from tests.support.mounting import cleared
from tests.system.volumes import interrupted_start
from tests.system.volumes.tools import need, need_devices, run

pytestmark = pytest.mark.volumes
_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, struct.pack("I", 2)
"""ext4's ioctl that drops all that is not on the disk yet."""


class Node:
    """A disk with two data folders, and the file system of a volume."""

    def __init__(self, folder: Path) -> None:
        self.disk, self.store = folder / "disk", folder / "store"
        self.data, self.log = self.disk / "da ta", self.disk / "log"
        self.config = FoldersResource(
            store=str(self.store),
            paths=[str(self.data), str(self.log)],
            moving_from="alpha",
            move_id="first",
        )
        self.task = self.config.task()
        for point, size in ((self.disk, "64M"), (self.store, "32M")):
            point.mkdir()
            run("mkfs.ext4", "-q", f"{point}.img", size)
            run("mount", "-o", "loop", f"{point}.img", point)
        self.reset()

    def reset(self) -> None:
        self.stop()
        for point in (self.disk, self.store):
            run("find", point, "-mindepth", "1", "-delete")
        for one in (self.data, self.log):
            one.mkdir()

    def write(self, text: str) -> None:
        """As the service does: to both folders, durably."""
        for one in (self.data, self.log):
            (one / "file").write_text(text)
            copying.sync(str(one))

    def read(self) -> set[str]:
        return {(one / "file").read_text() for one in (self.data, self.log)}

    def copy(self) -> None:
        with contextlib.chdir("/"):
            moving.live_pass(self.task, lambda _: None)

    def request(self, to, within=60.0) -> None:
        self.stop()
        notes.write(self.task, Request(to=to, within=within, expires=clock.monotonic() + 600))

    def start(self, node="alpha"):
        """The side that the service gets."""
        with contextlib.chdir("/"):
            mounting.start(self.task, node)
        assert mounting.state(self.task)[0] == Answer.THERE
        (mounted,) = {one.is_mount() for one in (self.data, self.log)}
        return "volume" if mounted else "local"

    def move(self, to="volume", within=60.0):
        """The side afterwards, and why."""
        self.request(to, within)
        return self.start(), notes.read(self.task, Outcome).problem

    def stop(self) -> None:
        mounting.stop(self.task)
        assert mounting.state(self.task)[0] == Answer.GONE

    def lose_power(self) -> None:
        for point in (self.disk, self.store):
            fd = os.open(point, os.O_RDONLY)
            fcntl.ioctl(fd, _SHUTDOWN, _NO_LOG_FLUSH)
            os.close(fd)
        shutil.rmtree(notes.notes(self.task))
        for point in (self.disk, self.store):
            run("umount", "--recursive", point)
        for point in (self.disk, self.store):
            # A new file: another test's mount namespace may still hold the dead file system.
            run("cp", "--sparse=always", f"{point}.img", f"{point}.new")
            run("mount", "-o", "loop", Path(f"{point}.new").rename(f"{point}.img"), point)


def original(folder: Path) -> Path:
    """Return where a folder at the top of its disk is kept."""
    return folder.parent / aside.ON_OTHER_DISKS / f"{folder.name}{aside.KEPT}"


def exposed(node: Node) -> set[str]:
    """Return the names of whatever else lies beside the data."""
    expected = {node.data.name, node.log.name, aside.ON_OTHER_DISKS}
    return {one.name for one in node.disk.iterdir()} - expected


@pytest.fixture
def node(tmp_path, monkeypatch):
    need_devices("/dev/loop-control")
    need("mkfs.ext4", "rsync", "setfacl", "getfattr")
    monkeypatch.setattr(copying, "SETTLED_AFTER", -1.0)  # the test's files count as old at once
    with cleared(tmp_path):
        made = Node(tmp_path)
        yield made
        made.stop()
        shutil.rmtree(notes.notes(made.task), ignore_errors=True)


@pytest.mark.parametrize("fault", ["power", "kill", "error"])
@pytest.mark.parametrize("to", ["volume", "local"])
def test_an_interruption_at_any_step_leaves_one_whole_copy(node, to, fault):
    environment = os.environ | node.config.commands().environment | {"HOLDFAST_NODE": "alpha"}
    sides = set()
    for step in itertools.count(1):
        node.reset()
        node.write("old")
        node.copy()
        if to == "local":
            node.move()
        node.write("newest")
        node.request(to)
        how = "error" if fault == "error" else "kill"
        argv = [sys.executable, "-I", interrupted_start.__file__, str(step), how]
        code = subprocess.run(argv, env=environment, timeout=120).returncode
        if fault == "power":
            node.lose_power()
        assert not exposed(node), step
        node.stop()
        sides.add(side := node.start())
        assert node.read() == {"newest"}, step
        node.write("later")
        node.stop()
        if side == "volume":  # nothing is left at the paths on which the service could start
            assert not [*node.data.iterdir(), *node.log.iterdir()], step
        assert (node.move(), node.read()) == (("volume", ""), {"later"}), step
        if code == interrupted_start.UNTOUCHED:
            break
    assert sides == {"local", "volume"}
    assert side == to


def described(folder):
    facts = "%P %y %m %U %G %n %l %T@\n"
    listed = sorted(run("find", folder, "-printf", facts).splitlines())
    script = 'cd "$1"; find . -print0 | sort -z | xargs -0 getfattr -h -d -m - -e hex'
    contents = {p.relative_to(folder): p.read_bytes() for p in folder.rglob("*") if p.is_file()}
    return listed, run("sh", "-c", script, "sh", folder), contents


def test_owners_modes_acls_attributes_links_and_holes_are_kept(node):
    script = """set -e; cd "$1"
    echo a >owned; chown 4711:4712 owned .; chmod 4750 owned; chmod 2710 .
    setfacl -m u:4713:rw owned; setfacl -d -m g:4714:r .; setfattr -n user.note -v x owned
    setfattr -n security.selinux -v system_u:object_r:postgresql_db_t:s0 owned .
    ln owned twin; ln -s ../log link; mkfifo pipe; echo b >"$(printf -- '-odd\\n\\377*')"
    truncate -s 100M sparse; echo c >>sparse; echo d >parted; ln parted second; echo e >gone"""
    run("sh", "-c", script, "sh", node.data)
    node.copy()
    run("sh", "-c", 'cd "$1"; rm second gone; echo other >second', "sh", node.data)
    before = described(node.data)
    assert node.move() == ("volume", "")
    assert described(node.data) == before == described(original(node.data))
    assert (node.data / "sparse").stat().st_blocks < 100


def test_the_last_pass_finds_changes_that_keep_size_and_time(node):
    for name in ("plain", "mapped", "a/file", "b/file"):
        (node.data / name).parent.mkdir(exist_ok=True)
        (node.data / name).write_text(name[0] * 4096)
        os.utime(node.data / name, (1e9, 1e9))
    with (node.data / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[:1] = b"1"
        node.copy()
        page[:1] = b"2"
    (node.data / "plain").write_text("x" * 4096)
    os.utime(node.data / "plain", (1e9, 1e9))
    for old, new in ("ac", "ba", "cb"):
        (node.data / old).rename(node.data / new)
    assert node.move() == ("volume", "")
    found = [(node.data / name).read_text()[0] for name in ("plain", "mapped", "a/file", "b/file")]
    assert found == ["x", "2", "b", "a"]


@pytest.mark.parametrize("seed", range(5))
def test_the_copy_is_exact_after_random_changes_between_passes(node, seed):
    draw = random.Random(seed)
    names = [node.data / outer / inner for outer in "abc" for inner in ("", "x", "y")]

    def write(path, _):
        fd = os.open(path, os.O_WRONLY | os.O_CREAT)
        os.pwrite(fd, draw.randbytes(draw.randrange(9000)), draw.randrange(600_000))
        os.utime(fd, (1e9, 1e9))
        os.close(fd)

    changes = [
        *[write] * 4,
        *[os.rename, os.link] * 2,
        lambda path, _: os.truncate(path, draw.choice([0, 4096, 300_000, 700_000])),
        lambda path, _: path.mkdir(),
        lambda path, _: shutil.rmtree(path) if path.is_dir() else path.unlink(),
        lambda path, other: path.symlink_to(other.name),
    ]
    for _ in range(8):
        node.copy()
        for _ in range(20):
            with contextlib.suppress(OSError):
                draw.choice(changes)(*draw.sample(names, 2))
    before = described(node.data)
    assert node.move() == ("volume", "")
    assert described(node.data) == before


def test_a_renamed_file_is_not_copied_again(node):
    node.write("data")
    node.copy()
    (node.log / "file").rename(node.log / "recycled")
    with Path(f"{node.store}/files{node.log}/file").open("rb") as held:
        inode = os.fstat(held.fileno()).st_ino
        node.copy()
        assert Path(f"{node.store}/files{node.log}/recycled").stat().st_ino == inode


def test_the_originals_stay_in_use_if_the_move_could_lose_a_write(node, tmp_path, monkeypatch):
    def refused(words, within=60.0):
        side, problem = node.move(within=within)
        assert (side, node.read()) == ("local", {"data"})
        assert words in problem

    node.write("data")
    with (node.log / "file").open("a"):
        refused(f"(process {os.getpid()}) uses {node.log}/file")
    (tmp_path / "elsewhere").mkdir()
    run("mount", "--bind", node.data, tmp_path / "elsewhere")
    refused("is also mounted at")
    run("umount", tmp_path / "elsewhere")
    (node.data / "inner").mkdir()
    run("mount", "-t", "tmpfs", "inner", node.data / "inner")
    refused("is mounted within")
    run("umount", node.data / "inner")
    refused("--max-downtime", within=0.0)
    run("fallocate", "--length", "20M", node.store / "filler")
    (node.data / "large").write_bytes(b"x" * (10 << 20))
    refused("No space left")
    (node.store / "filler").unlink()

    first, second, *rest = moving.STEPS["volume"]
    late = (first, second, lambda _: (node.data / "late").touch(), *rest)
    with monkeypatch.context() as patched:
        patched.setitem(moving.STEPS, "volume", late)
        refused("another program wrote")
    assert node.move() == ("volume", "")
    assert (node.data / "late").exists()


def test_no_start_is_on_data_that_may_be_outdated(node):
    node.write("old")
    node.copy()
    with pytest.raises(Problem, match="does not have the data"):
        node.start("beta")
    node.move()
    node.write("new")
    with pytest.raises(Problem, match="already"):
        node.copy()
    node.stop()
    moved = (node.store / "moved").rename(node.store / "lost")
    with pytest.raises(Problem, match="may be outdated"):
        node.start()
    moved.rename(node.store / "moved")
    run("umount", node.store)
    with pytest.raises(Problem, match="nothing is mounted"):
        node.start()
    run("mount", "-o", "loop", f"{node.store}.img", node.store)

    # The operator has returned to the originals, and moves them again onto the same volume.
    for one in (node.data, node.log):
        original(one).rename(one)
    node.task = replace(node.task, move_id="second")
    side, problem = node.move()
    assert (side, node.read()) == ("local", {"old"})
    assert "earlier move" in problem


def test_the_plan_has_the_linked_folders_and_names_what_stays(node, monkeypatch):
    # The test's folder may be in /tmp.
    monkeypatch.setattr(inspecting, "NOT_DATA", ("/etc",))
    monkeypatch.setattr(measuring, "_EXPENDABLE", ())
    script = """set -e; cd "$1"; mkdir ../others ../app ../app/db ../app/uploads; touch ../key
    ln -s ../log wal; ln -s /etc etc; ln -s . own; ln -s ../key "$(printf 'key\\033\\377')"
    ln -s ../others planted; chown -h 4711 planted ../app ../app/db"""
    run("sh", "-c", script, "sh", node.data)
    given = [node.data, node.disk / "app/db", node.store, "/var/lib", node.disk / "key"]
    found = measuring.measure(list(map(str, given)), [], follow=True)
    assert list(found.used) == [f"{node.disk}/app/db", str(node.data), str(node.log)]
    assert sorted(found.warnings) == [
        f"{node.disk}/app/uploads is not moved: if it is data, add --data {node.disk}/app",
        f"{node.data}/key?? leads to {node.disk}/key, which is not moved",
        f"{node.data}/planted leads to {node.disk}/others, which is not moved",
    ]
    for words in ("is a mount point", "files of others", "is not a folder"):
        assert any(words in one for one in found.unmovable)


def test_a_disk_without_room_for_the_volume_is_found_before_the_copy(node):
    def reserve(size):
        run("truncate", "--size", size, node.disk / "copy.raw")
        argv = [*PROGRAM, "reserve", node.disk / "copy.raw"]
        environment = node.config.commands().environment
        return subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=120)

    assert reserve("8M").returncode == 0
    assert (node.disk / "copy.raw").stat().st_blocks >= (8 << 20) // 512
    assert "too full" in reserve("1G").stdout
    all_but_a_megabyte = (8 << 20) + shutil.disk_usage(node.disk).free - (1 << 20)
    assert "too full" in reserve(str(all_but_a_megabyte)).stdout, "the disk keeps its reserve"
    node.write("the service still has room")
