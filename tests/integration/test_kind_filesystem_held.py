"""Each way in which the kernel holds a file system: a stop ends it, or it is named beforehand."""

import itertools
import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from holdfast.config.model import CommandResource, ProcessResource
from holdfast.kinds.filesystem import (
    holders,
    mounting,
    namespaces,
    notes,
    remains,
    renewing,
    unmounting,
)
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.local import block_device, mounts
from holdfast.recovery.shell.readiness import ability, poller
from holdfast.structs import replace
from tests.integration.test_kind_filesystem_troubled import (
    any_task,
    disk,
    own_notes,
    stopped,
    task,
    user,
)
from tests.support import holders as ways
from tests.support.mounting import Mounted, cleared
from tests.system.volumes.tools import need, run
from tests.unit.recovery import test_ability

pytestmark = pytest.mark.slow

__all__ = ["any_task", "own_notes", "task"]
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
ROOTLESS = (*NOBODY, "unshare", "--user", "--map-root-user", "--mount")
LOCKING = ROOTLESS[len(NOBODY) :]


@contextmanager
def holding(way, folder, program=sys.executable):
    command = [program, ways.__file__, way, folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd="/") as process:
        try:
            if not process.stdout.readline() and way == "io_uring":
                pytest.skip("this kernel allows no io_uring")
            assert process.poll() is None
            yield process
        finally:
            process.kill()


@pytest.fixture
def sshd(tmp_path):
    """A Python under a name that is never killed."""
    (tmp_path / "sshd").symlink_to(os.path.realpath(sys.executable))
    return tmp_path / "sshd"


@pytest.fixture
def predicted(capsys):
    def texts(task):
        capsys.readouterr()
        holders.report(task)
        return [one["text"] for one in json.loads(capsys.readouterr().out)]

    return texts


def released(task, folder):
    number = block_device.number(task.device)
    stopped(task, folder)
    assert not (number and block_device.held(number))


def copies(pid, folder):
    return mounts.below(mounts.read(Path(f"/proc/{pid}/mountinfo")), str(folder))


def image_on(task):
    image = Path(task.mountpoint, "image")
    image.write_bytes(bytes(2 << 20))
    image.chmod(0o600)
    return image


@pytest.mark.parametrize(
    "way",
    [
        *("mapped", "root", "folder_of_thread", "file_of_thread", "bound_socket", "in_flight"),
        *("io_uring", "detached_tree", "detached_mapping"),
    ],
)
def test_a_user_is_ended_and_a_spared_one_is_named_first(task, tmp_path, way, sshd, predicted):
    with holding(way, task.mountpoint, sshd) as spared:
        if way == "io_uring" and any("io_uring" in one.how for one in holders.users.suspects()):
            pytest.skip("this kernel names only the last part of the path")
        (text,) = predicted(task)
        assert text.startswith(f"sshd ({spared.pid}: ")
    Path(task.mountpoint, "socket").unlink(missing_ok=True)
    with holding(way, task.mountpoint) as other:
        assert predicted(task) == []
        released(task, tmp_path)
        assert other.wait(10) == -signal.SIGTERM


@pytest.mark.parametrize(
    "way", ["namespace_of_thread", "namespace_by_descriptor", "namespace_behind_chroot", "inotify"]
)
def test_who_uses_no_file_is_left_alone(task, tmp_path, way, sshd, predicted):
    with holding(way, task.mountpoint, sshd) as idle:
        assert predicted(task) == []
        released(task, tmp_path)
        assert idle.poll() is None


def test_a_holder_that_cannot_be_seen_fails_the_stop_and_is_suspected(task):
    with holding("behind_a_message", task.mountpoint) as hidden:
        with pytest.raises(Problem, match=rf"no holder is seen; perhaps .*{hidden.pid}: was sent"):
            unmounting.stop(replace(task, stop_timeout=0.5))
        assert hidden.poll() is None


def test_a_search_without_descriptors_confirms_nothing(tmp_path, monkeypatch):
    task = Task(mountpoint=str(tmp_path / "root"), device="memory", type="tmpfs")
    with cleared(tmp_path):
        mounting.start(task)
        with user(task.mountpoint):
            run("umount", "--lazy", task.mountpoint)
            listdir = os.listdir

            def lacking(path):
                if str(path).endswith("/task"):
                    raise OSError(24, "Too many open files")
                return listdir(path)

            with monkeypatch.context() as patch:
                patch.setattr(os, "listdir", lacking)
                with pytest.raises(OSError, match="Too many"):
                    unmounting.stop(task)


def test_a_detached_copy_is_found_without_a_disk(tmp_path):
    task = Task(mountpoint=str(tmp_path / "root"), device="memory", type="tmpfs")
    with cleared(tmp_path):
        mounting.start(task)
        with holding("detached_mapping", task.mountpoint) as inside:
            stopped(task, tmp_path)
            assert inside.wait(10) == -signal.SIGTERM


@pytest.mark.parametrize("type", ["xfs", "btrfs"])
def test_other_file_systems_are_released_too(tmp_path, type):
    with disk(tmp_path, type) as task:
        mounting.start(task)
        run("losetup", "--find", image_on(task))
        with holding("mapped", task.mountpoint) as inside, user("/", *ROOTLESS) as idle:
            run("fsfreeze", "--freeze", task.mountpoint)
            released(task, tmp_path)
            assert (inside.wait(10), idle.poll()) == (-signal.SIGTERM, None)


def test_a_locked_copy_is_detached_and_only_its_users_are_ended(any_task, tmp_path, predicted):
    with user("/", *ROOTLESS) as idle, user(any_task.mountpoint, *LOCKING) as inside:
        assert copies(idle.pid, tmp_path)
        assert predicted(any_task) == []
        released(any_task, tmp_path)
        assert inside.wait(10) == -signal.SIGTERM
        assert idle.poll() is None
        assert copies(idle.pid, tmp_path) == []


def test_a_stream_of_new_namespaces_does_not_keep_it_mounted(task, tmp_path, monkeypatch):
    find = remains.find
    with ExitStack() as stack:

        def after_a_new_one(*arguments, **keys):
            stack.enter_context(user("/", *ROOTLESS))
            assert next(searches) < 20
            return find(*arguments, **keys)

        searches = itertools.count()
        monkeypatch.setattr(remains, "find", after_a_new_one)
        released(task, tmp_path)


def test_the_replaced_mount_point_is_as_before(tmp_path):
    need("chattr")
    with disk(tmp_path) as task:
        mounting.start(task)
        point = Path(task.mountpoint, "point")
        (point / "hidden").mkdir(parents=True)
        os.chown(point, 12, 34)
        point.chmod(0o2750)
        os.setxattr(point, "trusted.mark", b"x")
        run("chattr", "+i", point)
        before = point.stat()
        renewing.renew(str(point))
        now = point.stat()
        assert now.st_ino != before.st_ino
        assert (now.st_uid, now.st_gid, now.st_mode) == (12, 34, before.st_mode)
        assert (os.listdir(point), os.getxattr(point, "trusted.mark")) == (["hidden"], b"x")
        assert sorted(os.listdir(task.mountpoint)) == ["lost+found", "point"]
        with pytest.raises(PermissionError):
            (point / "new").touch()


@contextmanager
def sandbox(task, tmp_path, program):
    """It has the file system locked at a place of its own."""
    (tmp_path / "inside").mkdir(exist_ok=True)
    script = f'mount --bind {task.mountpoint} {tmp_path}/inside && exec "$@"'
    waits = [program, "-c", "import time; print(flush=True); time.sleep(600)"]
    command = ["unshare", "--mount", "sh", "-c", script, "sh", *LOCKING, *waits]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd="/") as process:
        try:
            assert process.stdout.readline()
            yield process
        finally:
            process.kill()


def test_a_locked_copy_elsewhere_ends_with_its_namespace(task, tmp_path, sshd, predicted):
    with sandbox(task, tmp_path, sshd) as spared:
        (text,) = predicted(task)
        assert f"sshd ({spared.pid}: keeps a locked copy at {tmp_path}/inside)" in text
    with sandbox(task, tmp_path, sys.executable) as other:
        assert predicted(task) == []
        released(task, tmp_path)
        assert other.wait(10) == -signal.SIGTERM


def bind_namespace(make, pin):
    """The kernel binds only a namespace that is numbered after ours, and each processor has its
    own range of numbers."""
    processors = os.sched_getaffinity(0)
    try:
        for one in processors:
            os.sched_setaffinity(0, {one})
            with make() as first:
                command = ["mount", "--bind", f"/proc/{first.pid}/ns/mnt", pin]
                if not subprocess.run(command, capture_output=True).returncode:
                    return
    finally:
        os.sched_setaffinity(0, processors)
    pytest.fail("no namespace could be bound")


@pytest.fixture
def pin(task, tmp_path):
    """A file to which a namespace can be bound. The teardown of `task` unmounts both."""
    (pins := tmp_path / "pins").mkdir()
    run("mount", "--make-private", "-t", "tmpfs", "pins", pins)
    (file := pins / "a pin").touch()
    return file


@pytest.mark.parametrize("locked", [False, True])
def test_a_namespace_that_is_only_bound_to_a_file(task, tmp_path, pin, predicted, locked):
    plain = partial(user, "/", "unshare", "--mount")
    bind_namespace(partial(sandbox, task, tmp_path, sys.executable) if locked else plain, pin)
    if locked:
        (text,) = predicted(task)
        cure = f"umount --lazy '{pin}'"
        assert text.endswith(f"run `{cure}`")
        with pytest.raises(Problem, match=f"run `{cure}`"):
            unmounting.stop(replace(task, stop_timeout=0.5))
        with pin.open():  # as the search of another resource does
            run("sh", "-c", cure)
    assert predicted(task) == []
    unmounting.stop(task)
    assert not block_device.held(block_device.number(task.device))


@pytest.mark.parametrize("kept_by", ["file", "descriptor"])
@pytest.mark.parametrize("ends", ["during the search", "after the search"])
def test_a_namespace_is_reached_after_its_last_member(
    task, tmp_path, pin, monkeypatch, kept_by, ends
):
    bind_namespace(partial(sandbox, task, tmp_path, sys.executable), pin)
    name, read = f"mnt:[{pin.stat().st_ino}]", mounts.read

    def end_member_first(*path):
        if path == (Path(f"/proc/{member.pid}/mountinfo"),):
            member.kill()
            member.wait(10)
        return read(*path)

    with pin.open():
        with user("/", "nsenter", f"--mount={pin}") as member:
            if kept_by == "descriptor":
                run("umount", "--lazy", pin)
            if ends == "during the search":
                monkeypatch.setattr(mounts, "read", end_member_first)
            (space,) = [one for one in namespaces.find(descriptors=True) if one.name == name]
        assert namespaces.locked(space, mounts.at(space.table, f"{tmp_path}/inside"))


def test_a_search_survives_the_signal_that_ends_the_members_of_a_namespace(monkeypatch):
    enter = os.setns

    def enter_and_be_signalled(descriptor, kind):
        enter(descriptor, kind)
        os.kill(os.getpid(), signal.SIGTERM)

    monkeypatch.setattr(os, "setns", enter_and_be_signalled)
    with holding("namespace_by_descriptor", "/") as keeper:
        assert any(keeper.pid in one.pids for one in namespaces.find(descriptors=True)[1:])


@pytest.mark.parametrize("how", ["idle", "open", "mounted", "after a lazy unmount"])
def test_a_loop_device_on_it_is_detached(task, tmp_path, how, predicted):
    run("mkfs.ext4", "-q", "-O", "^has_journal", image := image_on(task))
    loop = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    (inner := tmp_path / "inner").mkdir()
    if how == "mounted":
        run("mount", loop, inner)
    opens = ("sh", "-c", f'exec "$@" 5<{loop}', "sh") if how == "open" else ()
    with user(inner, *opens) as other:
        assert predicted(task) == []
        if "lazy" in how:
            run("umount", "--lazy", task.mountpoint)
        released(task, tmp_path)
        if how in ("open", "mounted"):
            assert other.wait(10) == -signal.SIGTERM
        else:
            assert other.poll() is None


@pytest.mark.parametrize("layer", ["lower", "upper"])
def test_an_overlay_with_a_layer_on_it_is_unmounted(task, tmp_path, layer, predicted):
    on = {"lower": tmp_path, "upper": tmp_path, layer: Path(task.mountpoint)}
    folders = on["lower"] / "l", on["upper"] / "u", on["upper"] / "w", tmp_path / "merged"
    for folder in folders:
        folder.mkdir()
    options = "lowerdir={},upperdir={},workdir={}".format(*folders)
    run("mount", "-t", "overlay", "-o", options, "overlay", folders[-1])
    with user(folders[-1]) as inside, user("/", *ROOTLESS) as idle:
        assert predicted(task) == []
        released(task, tmp_path)
        assert inside.wait(10) == -signal.SIGTERM
        assert idle.poll() is None


def test_the_user_of_a_mount_within_keeps_its_files(task, tmp_path, monkeypatch):
    monkeypatch.setattr(unmounting, "ASKED", 0.01)
    run("mount", "-t", "tmpfs", "inner", inner := Path(task.mountpoint, "lost+found"))
    with user(inner) as inside:
        released(task, tmp_path)
        assert inside.poll() is None


def test_a_frozen_file_system_is_named_and_thawed(task, tmp_path, predicted):
    run("fsfreeze", "--freeze", task.mountpoint)
    try:
        cure = f"{task.mountpoint} is frozen: run `fsfreeze --unfreeze {task.mountpoint}`"
        assert predicted(task) == [cure]
        writer = (notes.folder(task) / "writer").read_text()
        assert predicted(task) == [cure]
        assert (notes.folder(task) / "writer").read_text() == writer
        released(task, tmp_path)
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", task.mountpoint], capture_output=True)


def test_the_search_of_another_stop_is_no_user(task):
    search = (left := remains.find(task)).search(left.placed)
    script = "import sys, holdfast.kinds.filesystem.files as files; print(flush=True)\n"
    script += "while files.opened(sys.argv[1]): pass"
    with user(task.mountpoint) as real:
        command = [sys.executable, "-c", script, f"/proc/{real.pid}/cwd"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as other:
            assert other.stdout.readline()
            found = {one.pid for _ in range(30) for one in search.users([real.pid, other.pid])}
            other.kill()
    assert (found, other.returncode) == ({real.pid}, -signal.SIGKILL)


def test_a_copy_whose_namespace_ends_is_not_blamed(task, sshd, monkeypatch):
    unmount = namespaces.unmount
    with (
        holding("mapped", task.mountpoint, sshd) as spared,
        user("/", "unshare", "--mount") as brief,
    ):

        def after_its_end(*arguments):
            brief.kill()
            brief.wait(10)
            return unmount(*arguments)

        monkeypatch.setattr(namespaces, "unmount", after_its_end)
        with pytest.raises(Problem, match=rf"sshd \({spared.pid}: "):
            unmounting.stop(replace(task, stop_timeout=0.0))
        assert brief.returncode == -signal.SIGKILL


def test_a_second_mount_and_a_cover_of_its_parent_are_named(task, tmp_path, predicted):
    (tmp_path / "other").mkdir()
    run("mount", task.device, tmp_path / "other")
    run("mount", "-t", "tmpfs", "cover", tmp_path / "srv")
    assert [one.rpartition(": ")[2] for one in predicted(task)] == [
        f"run `umount {tmp_path}/other`",
        f"run `umount {tmp_path}/srv`",
    ]


@pytest.fixture
def owner(tmp_path, monkeypatch):
    """Makes the readiness of a running group with a file system, and resources after it."""
    monkeypatch.setattr(ability, "WITHIN", 60.0)
    monkeypatch.setattr("holdfast.recovery.shell.readiness.holders.WITHIN", 60.0)

    def make(processes=lambda _: ([], []), **later):
        plan = test_ability.plan(files=it.config, **later)
        state = replace(test_ability.stopped(plan), phase="active")
        return poller.Readiness(plan, lambda: state, lambda: None, processes)

    with disk(tmp_path) as task:
        it = Mounted(FilesystemResource(mountpoint=task.mountpoint, device=task.device))
        it.ok("start")
        make.task = task
        with cleared(tmp_path):
            yield make
        it.ok("stop")  # before the loop device is free: another test may have it next


async def test_a_process_of_the_group_is_no_reason_to_refuse(owner, sshd):
    with holding("mapped", owner.task.mountpoint, sshd) as spared:
        reply = await owner().preflight()
        assert reply.unable == reply.held
        assert reply.held.startswith(f"files is held: sshd ({spared.pid}: has ")
        server = ProcessResource(command=["true"], after=["files"])
        own = owner(lambda name: ([], [spared.pid] * (name == "server")), server=server)
        assert not (await own.preflight()).unable


async def test_what_was_there_after_the_start_belongs_to_the_group(owner, tmp_path):
    node = owner(script=CommandResource(start=["true"], stop=["true"], probe=["true"]))
    for name in ("own", "foreign"):
        (tmp_path / name).mkdir()
        run("mount", owner.task.device, tmp_path / name)
        await node._holders.note_own()
    held = (await node.preflight()).held
    assert (f"{tmp_path}/foreign" in held, f"{tmp_path}/own" in held) == (True, False)


async def test_a_slow_search_is_waited_for_and_answers_the_next_request(owner, sshd, monkeypatch):
    node = owner()
    monkeypatch.setattr(ability, "WITHIN", 0.01)
    with holding("mapped", owner.task.mountpoint, sshd):
        assert (await node.preflight()).pending
        await node._holders._search
        assert "sshd" in (await node.preflight()).held
        await node._holders._search
