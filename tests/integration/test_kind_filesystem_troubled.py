"""A mount whose name, place or file system changes behind Holdfast's back."""

import errno
import fcntl
import os
import signal
import struct
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from holdfast.kinds.filesystem import content, freezing, mounting, notes, probe, unmounting
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.task import ALONE, Problem, Task
from holdfast.local import mounts
from holdfast.structs import replace
from tests.support.loop_device import loop_device
from tests.support.mounting import cleared, need_mounts
from tests.support.waiting import until
from tests.system.volumes.tools import need, run

pytestmark = pytest.mark.slow

SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2


@pytest.fixture(autouse=True)
def own_notes(tmp_path, monkeypatch):
    need_mounts("unshare")
    monkeypatch.setattr(notes, "FOLDER", tmp_path / "notes")


@contextmanager
def disk(folder, type="ext4", name="link"):
    """A task whose disk is named by a link."""
    need(f"mkfs.{type}")
    if type not in Path("/proc/filesystems").read_text().split():
        pytest.skip(f"the kernel has no {type}")
    image = folder / f"{name}.raw"
    image.touch()
    os.truncate(image, (16 if type == "ext4" else 320) << 20)
    # mkfs.btrfs examines the file of each mounted loop device, and other tests kill their servers.
    blind = ("unshare", "--mount", "sh", "-c", 'mount --bind /dev/null /proc/$$/mounts; exec "$@"')
    run(*((*blind, "sh") if type == "btrfs" else ()), f"mkfs.{type}", "-q", image)
    with loop_device(image) as device, cleared(folder):
        (folder / name).symlink_to(device)
        yield Task(mountpoint=str(folder / "srv/root"), device=str(folder / name), stop_timeout=30)


@pytest.fixture
def task(tmp_path):
    with disk(tmp_path) as made:
        mounting.start(made)
        yield made


@pytest.fixture(params=["ext4", "tmpfs", "bind"])
def any_task(request, tmp_path):
    if request.param == "ext4":
        yield request.getfixturevalue("task")
        return
    (tmp_path / "shown").mkdir()
    device = str(tmp_path / "shown") if request.param == "bind" else "memory"
    made = Task(mountpoint=str(tmp_path / "srv/root"), device=device, type=request.param)
    with cleared(tmp_path):
        mounting.start(made)
        yield made


@contextmanager
def user(where, *before):
    command = [*before, "sh", "-c", f"cd {where} && echo && exec sleep 60"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline()
            yield process
        finally:
            process.kill()


def stopped(task, folder):
    unmounting.stop(task)
    assert mounts.below(mounts.read(), str(folder)) == []
    assert probe.probe(task)[0] is Answer.GONE


def shut_down(task):
    fd = os.open(task.mountpoint, os.O_RDONLY)
    try:
        fcntl.ioctl(fd, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
    finally:
        os.close(fd)


@pytest.mark.parametrize("link", ["vanishes", "leads elsewhere"])
def test_a_mount_is_known_whatever_becomes_of_its_link(task, tmp_path, link):
    with disk(tmp_path, name="other") as other:
        os.unlink(task.device)
        if link == "leads elsewhere":
            os.symlink(other.device, task.device)
        assert probe.inspect(task)[0] is Answer.THERE
        assert probe.probe(task)[0] is Answer.THERE
        stopped(task, tmp_path)


def test_a_covered_mount_is_unmounted_with_its_cover(any_task, tmp_path):
    with user(any_task.mountpoint) as below:
        run("mount", "-t", "tmpfs", "cover", any_task.mountpoint)
        assert probe.probe(any_task)[0] is Answer.FAILED
        assert "covered by cover" in probe.inspect(any_task)[1]
        stopped(any_task, tmp_path)
        assert below.wait(10) == -signal.SIGTERM


def test_the_user_of_a_cover_is_not_ended(task, tmp_path, monkeypatch):
    monkeypatch.setattr(unmounting, "ASKED", 0.01)
    run("mount", "-t", "tmpfs", "cover", task.mountpoint)
    with user(task.mountpoint) as above:
        stopped(task, tmp_path)
        assert above.poll() is None


def test_a_mount_below_a_covered_folder_is_not_stopped(task, tmp_path):
    run("mount", "-t", "tmpfs", "cover", tmp_path / "srv")
    with pytest.raises(Problem, match="hidden by cover"):
        unmounting.stop(task)
    assert probe.probe(task)[0] is Answer.FAILED
    run("umount", tmp_path / "srv")
    stopped(task, tmp_path)


def test_a_moved_mount_is_unmounted_where_it_is(tmp_path):
    (tmp_path / "srv").mkdir()
    with disk(tmp_path) as task:
        run("mount", "--make-private", "-t", "tmpfs", "private", tmp_path / "srv")
        (tmp_path / "srv/new").mkdir()
        mounting.start(task)
        run("mount", "--move", task.mountpoint, tmp_path / "srv/new")
        assert probe.probe(task)[0] is Answer.FAILED
        unmounting.stop(task)
        run("umount", tmp_path / "srv")
        stopped(task, tmp_path)


@pytest.mark.parametrize("part", ["", "lost+found"])
def test_a_bind_mount_of_it_is_unmounted_too(task, tmp_path, part):
    (tmp_path / "bound").mkdir()
    run("mount", "--make-shared", task.mountpoint)
    run("mount", "--bind", Path(task.mountpoint, part), tmp_path / "bound")
    with user(tmp_path / "bound") as there:
        stopped(task, tmp_path)
        assert there.wait(10) == -signal.SIGTERM


def test_the_users_of_a_lazily_unmounted_mount_are_ended(any_task, tmp_path):
    with user(any_task.mountpoint) as inside, user(tmp_path) as around:
        run("umount", "--lazy", any_task.mountpoint)
        if any_task.device.endswith("link"):
            os.unlink(any_task.device)
        assert probe.probe(any_task)[0] is Answer.FAILED
        stopped(any_task, tmp_path)
        assert inside.wait(10) == -signal.SIGTERM
        assert around.poll() is None


def test_copies_in_other_namespaces_are_unmounted_and_only_their_users_ended(any_task, tmp_path):
    private = "unshare", "--mount"
    with user("/", *private) as idle, user(any_task.mountpoint, *private) as inside:
        stopped(any_task, tmp_path)
        assert inside.wait(10) == -signal.SIGTERM
        assert idle.poll() is None
        assert not mounts.below(mounts.read(Path(f"/proc/{idle.pid}/mountinfo")), str(tmp_path))


@pytest.mark.parametrize("options", ["", "ro"])
@pytest.mark.parametrize("type", ["ext4", "xfs"])
def test_a_file_system_that_the_kernel_has_shut_down_has_failed(tmp_path, type, options):
    with disk(tmp_path, type) as task:
        task = replace(task, options=options)
        mounting.start(task)
        before = os.listdir(task.mountpoint), os.stat(task.mountpoint).st_mtime_ns
        assert probe.inspect(task)[0] is Answer.THERE
        assert (os.listdir(task.mountpoint), os.stat(task.mountpoint).st_mtime_ns) == before
        shut_down(task)
        if not options:  # as on kernels whose mount table does not tell
            assert probe._unwritable(mounts.at(mounts.read(), task.mountpoint))
        if not options or type == "xfs":
            assert probe.inspect(task)[0] is Answer.FAILED
        stopped(task, tmp_path)


def test_a_full_file_system_is_reported_and_has_not_failed(task):
    # Block by block: with large folios, one large write fails while up to 2 MiB are still free.
    with Path(task.mountpoint, "all").open("wb", buffering=0) as file:
        blocks = [bytes(1024)] * (16 << 10)
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            file.writelines(blocks)
    assert probe.inspect(task)[0] is Answer.FULL


def test_without_nameless_files_only_the_access_time_is_written(task):
    os.utime(task.mountpoint, (1, 1))
    probe._touch(task.mountpoint)
    about = os.stat(task.mountpoint)
    assert about.st_mtime == 1 < about.st_atime


@pytest.mark.parametrize("type", ["xfs", "btrfs"])
def test_a_repair_after_a_crash_keeps_what_was_synced(tmp_path, type, capsys):
    with disk(tmp_path, type) as task:
        mounting.start(task)
        kept = Path(task.mountpoint, "kept")
        kept.write_text("kept")
        run("sync", kept)
        crashed = tmp_path / "crashed.raw"
        run("cp", "--sparse=always", tmp_path / "link.raw", crashed)
        unmounting.stop(task)
    with loop_device(crashed) as device, cleared(tmp_path):
        task = replace(task, device=str(device))
        mounting.start(replace(task, check="repair"))
        assert "log is replayed" in capsys.readouterr().out
        assert kept.read_text() == "kept"
        stopped(task, tmp_path)


def test_a_share_is_no_path_that_is_missing(tmp_path):
    task = Task(mountpoint=str(tmp_path / "root"), device="//server/share", type="tmpfs")
    with cleared(tmp_path):
        probe.check(task, [ALONE])
        mounting.start(task)  # tmpfs takes any source, and shows it as cifs does
        notes.forget(task)
        assert probe.probe(task)[0] is Answer.THERE
        stopped(task, tmp_path)


def test_a_new_ext4_ignores_the_nodes_default_features(tmp_path, monkeypatch):
    (defaults := tmp_path / "conf").write_text("[fs_types]\next4 = {\nfeatures = orphan_file\n}\n")
    monkeypatch.setenv("MKE2FS_CONFIG", str(defaults))
    run("truncate", "--size=16M", image := tmp_path / "image")
    with loop_device(image) as device:
        content.make(Task(mountpoint="/srv", volume="data", type="ext4"), str(device), "")
        features = run("dumpe2fs", "-h", device)
    assert "orphan_file" not in features
    assert "has_journal" in features


@pytest.mark.parametrize("check", [{}, {"check": "repair"}])
def test_an_unknown_feature_is_no_damage(tmp_path, check):
    with disk(tmp_path) as task:
        run("debugfs", "-w", "-R", "feature FEATURE_C30", task.device)
        with pytest.raises(Problem, match=r"FEATURE_C30.*newer e2fsprogs"):
            mounting.start(replace(task, **check))


async def test_a_writer_that_sleeps_for_another_reason_shows_no_freeze(task, tmp_path):
    """A parent of `vfork` sleeps as deeply as one who waits for a folder's lock."""
    os.mkfifo(pipe := tmp_path / "pipe")
    opening = [(os.POSIX_SPAWN_OPEN, 0, str(pipe), os.O_RDONLY, 0)]
    script = f"import os; os.posix_spawn('/bin/true', ['true'], {{}}, file_actions={opening})"
    with subprocess.Popen([sys.executable, "-c", script]) as writer:  # noqa: ASYNC220
        try:
            await until(lambda: ") D " in Path(f"/proc/{writer.pid}/stat").read_text())
            (notes.folder(task) / "writer").write_text(str(writer.pid))
            assert not freezing.frozen(task)
        finally:
            pipe.write_text("")
