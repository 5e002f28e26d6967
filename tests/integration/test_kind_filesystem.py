"""File systems that are really mounted: of devices, of folders, and of volumes by FUSE."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec
import pytest

from holdfast.kinds.filesystem import notes, unmounting
from holdfast.kinds.filesystem.disk import LINKS, loops
from holdfast.kinds.filesystem.kind import supported
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Task
from holdfast.local import mounts
from holdfast.storage_replication.control import Resize
from tests.support import replicated
from tests.support.data_path import DataPath, running
from tests.support.loop_device import loop_device
from tests.support.mounting import Mounted, cleared, need_mounts, own_link, unmount
from tests.system.volumes.tools import run

SIZE = 64 << 20


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Path]:
    """One with ext4 and a label."""
    need_mounts()
    file = tmp_path / "disk.raw"
    file.touch()
    os.truncate(file, SIZE)
    run("mkfs.ext4", "-q", file)
    with loop_device(file) as made, cleared(tmp_path):
        yield made


@pytest.fixture
def served(tmp_path: Path) -> Iterator[DataPath]:
    """A blank volume."""
    need_mounts("nbdfuse", "fusermount3", "nbdinfo")
    path = DataPath(tmp_path, size=SIZE)
    with running(path), cleared(tmp_path):
        yield path


@contextmanager
def busy(*command: str, where: Path) -> Iterator[subprocess.Popen[str]]:
    """A program that works in a folder, when it is heard of."""
    process = subprocess.Popen(command, cwd=where, stdout=subprocess.PIPE, text=True)
    try:
        assert process.stdout is not None
        process.stdout.readline()
        yield process
    finally:
        process.kill()
        process.communicate()


def files(tmp_path: Path, device: Path, **keys: object) -> Mounted:
    """A section, of a mount point that does not exist yet."""
    given = {"mountpoint": str(tmp_path / "a b/root"), "device": str(device), **keys}
    return Mounted(FilesystemResource(**given))  # type: ignore[arg-type]


def of_volume(path: DataPath, **keys: object) -> Mounted:
    """The same of a volume."""
    point = str(path.file.parent / "root")
    given = {"mountpoint": point, "volume": "v1", "type": "ext4", **keys}
    return Mounted(FilesystemResource(**given), path.socket)  # type: ignore[arg-type]


@pytest.mark.slow
def test_a_device_is_mounted_and_unmounted_as_often_as_told(device: Path, tmp_path: Path) -> None:
    it = files(tmp_path, device, locks=["data/pid", "none"])
    assert it.does("probe")[0] == 7
    for _ in range(2):
        it.ok("start")
        before = it.there()
        it.ok("start")
        assert it.there() == before
        assert it.ok("look").startswith("mounted")
        assert not (it.root / "data/pid").exists()
        (it.root / "data").mkdir(exist_ok=True)
        (it.root / "data/pid").touch()
        it.ok("stop")
        it.ok("stop")
        assert it.does("probe")[0] == 7
        assert it.there() is None


@pytest.mark.slow
def test_users_are_named_asked_and_killed_and_nobody_else(device: Path, tmp_path: Path) -> None:
    it = files(tmp_path, device, stop_timeout=30.0)
    it.ok("start")
    stubborn = ("sh", "-c", "trap '' TERM; echo; while :; do sleep 0.1; done")
    with (
        busy(*stubborn, where=it.root) as inside,
        busy("sh", "-c", "echo; exec sleep 60", where=it.root.parent) as around,
    ):
        said = it.ok("stop")
        assert f"ending sh ({inside.pid}: works in {it.root})" in said
        assert f"killing sh ({inside.pid}" in said
        assert said.splitlines()[-1].startswith("killed: pid")
        assert inside.wait(10) == -signal.SIGKILL
        assert around.poll() is None
    assert it.there() is None


@pytest.mark.slow
def test_a_bind_mount_is_not_the_file_system_that_it_lies_on(tmp_path: Path) -> None:
    """Whoever uses that, this test first of all, has nothing to fear."""
    need_mounts()
    shown = tmp_path / "shown"
    shown.mkdir()
    it = files(tmp_path, shown, type="bind")
    with cleared(tmp_path), busy("sh", "-c", "echo; exec sleep 60", where=shown) as outside:
        it.ok("start")
        with busy("sh", "-c", "echo; exec sleep 60", where=it.root) as inside:
            it.ok("stop")
            assert inside.wait(10) == -signal.SIGTERM
        assert outside.poll() is None


@pytest.mark.slow
def test_who_is_spared_keeps_it_mounted_and_is_named(device: Path, tmp_path: Path) -> None:
    it = files(tmp_path, device, stop_timeout=1.0)
    it.ok("start")
    program = tmp_path / "sshd"
    program.symlink_to("/bin/sleep")
    with subprocess.Popen([program, "60"], cwd=it.root) as way_in:
        code, said = it.does("stop")
        assert code == 1
        assert f"sshd ({way_in.pid}: works in {it.root}), which Holdfast does not kill" in said
        assert it.does("probe")[0] == 0
        way_in.kill()
    files(tmp_path, device).ok("stop")


@pytest.mark.slow
def test_what_was_unmounted_lazily_is_stopped_when_nobody_has_it(
    device: Path, tmp_path: Path
) -> None:
    """It is in no table, and its users write to the disk all the same."""
    it = files(tmp_path, device)
    it.ok("start")
    with (
        busy("sh", "-c", "exec 5>file; echo; exec sleep 60", where=it.root) as inside,
        busy("sh", "-c", "echo; exec sleep 60", where=tmp_path) as around,
    ):
        unmount(it.root, "--lazy")
        assert it.there() is None
        code, said = it.does("probe")
        assert code == 1
        assert f"has not let go of {device}" in said
        it.ok("stop")
        assert inside.wait(10) == -signal.SIGTERM
        assert around.poll() is None
    assert it.does("probe")[0] == 7


@pytest.mark.slow
def test_a_disk_that_is_mounted_elsewhere_is_left_alone(device: Path, tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    run("mount", device, other)
    it = files(tmp_path, device, stop_timeout=2.0)
    assert f"mounted at {other} already" in it.refused()
    unmount(other)
    it.ok("start")
    run("mount", device, other)
    with busy("sh", "-c", "echo; exec sleep 60", where=other) as there:
        assert f"mounted at {other}, too" in it.does("stop")[1]
        assert there.poll() is None
    unmount(other)
    files(tmp_path, device).ok("stop")


@pytest.mark.slow
def test_what_is_in_the_way_is_told(device: Path, tmp_path: Path) -> None:
    it = files(tmp_path, device)
    it.root.parent.mkdir()
    it.root.touch()
    assert "is not a folder" in it.refused()
    it.root.unlink()
    it.root.mkdir()
    run("mount", "-t", "tmpfs", "other", it.root)
    assert f"other is mounted at {it.root}, not {device}" in it.refused()
    it.ok("stop")
    assert it.there() is not None, "it unmounted what is not its own"
    assert "not there on this node" in files(tmp_path / "x", Path("/dev/none")).refused()
    wrong = files(tmp_path / "y", device, type="xfs")
    assert "holds ext4, not `xfs`" in wrong.refused()


@pytest.mark.slow
def test_damage_is_a_finding_and_repaired_when_told(device: Path, tmp_path: Path) -> None:
    it = files(tmp_path, device)
    run("debugfs", "-w", "-R", "clri <2>", device)
    run("debugfs", "-w", "-R", "ssv state 2", device)
    said = it.refused()
    assert f"run `fsck.ext4 -f {device}`" in said
    assert 'check = "repair"' in said
    files(tmp_path, device, check="repair").ok("start")
    it.ok("stop")


def test_a_new_volume_gets_a_file_system_and_keeps_it(served: DataPath) -> None:
    it = of_volume(served)
    with own_link("v1"):
        assert "making ext4" in it.ok("start")
        (it.root / "kept").write_text("kept")
        assert (LINKS / "v1").is_block_device()
        it.ok("stop")
        assert not (LINKS / "v1").is_symlink()
    assert "making" not in it.ok("start")
    assert (it.root / "kept").read_text() == "kept"
    it.ok("stop")


@pytest.mark.slow
def test_an_xfs_volume_mounts_beside_its_image(tmp_path: Path) -> None:
    need_mounts("nbdfuse", "fusermount3", "nbdinfo", "mkfs.xfs")
    if not supported("xfs"):
        pytest.skip("the kernel has no xfs")
    file, image, shown = (tmp_path / name for name in ("copy.raw", "image.raw", "image"))
    file.touch()
    os.truncate(file, 5 * SIZE)
    run("mkfs.xfs", "-q", file)
    run("cp", "--sparse=always", file, image)
    shown.mkdir()
    served = DataPath(tmp_path, file=file)
    with running(served), cleared(tmp_path):
        run("mount", "-o", "loop", image, shown)
        it = of_volume(served, type="xfs")
        it.ok("start")
        run("umount", shown)
        run("mount", "-o", "loop", image, shown)
        it.ok("stop")


@pytest.mark.slow
@pytest.mark.parametrize(
    "type", ["xfs", "btrfs"]
)  # ext4 needs CAP_SYS_RESOURCE: see tests/system/storage
def test_it_grows_with_its_volume_in_use_and_at_a_start(tmp_path: Path, type: str) -> None:
    need_mounts("nbdfuse", "fusermount3", "nbdinfo", f"mkfs.{type}")
    if not supported(type):
        pytest.skip(f"the kernel has no {type}")
    made = replicated.Volume(tmp_path, size=5 * SIZE, fresh=True)
    with replicated.running(made) as volume, cleared(tmp_path):
        volume.settled()
        name = volume.primary.state.volume
        section = FilesystemResource(mountpoint=str(tmp_path / "root"), volume=name, type=type)
        it = Mounted(section, volume.primary.nbd)
        try:
            assert "grown" not in it.ok("start") + it.ok("grow")
            first = shutil.disk_usage(it.root).total
            with (it.root / "open").open("w") as file:
                volume.primary.done(Resize(id=volume.id(), size=6 * SIZE))
                assert it.ok("grow").endswith("has grown")
                file.write("kept")
            assert shutil.disk_usage(it.root).total == first + SIZE
            it.ok("stop")
            volume.primary.done(Resize(id=volume.id(), size=7 * SIZE))
            it.ok("start")
            assert shutil.disk_usage(it.root).total == first + 2 * SIZE
            assert (it.root / "open").read_text() == "kept"
        finally:
            it.ok("stop")


@pytest.mark.slow
def test_a_volume_that_holds_anything_is_not_overwritten(served: DataPath) -> None:
    """Also in its last byte."""
    with served.file.open("r+b") as file:
        file.seek(SIZE - 1)
        file.write(b"x")
    before = served.file.read_bytes()
    it = of_volume(served)
    assert f"not blank (byte {SIZE - 1})" in it.refused()
    it.ok("stop")
    assert it.does("probe")[0] == 7
    assert served.file.read_bytes() == before


@pytest.mark.slow
def test_without_a_type_nothing_is_made(served: DataPath) -> None:
    it = of_volume(served, type=None)
    assert 'write `type = "ext4"`' in it.refused()
    it.ok("stop")


@pytest.mark.slow
def test_files_are_not_hidden_by_an_empty_new_volume(served: DataPath) -> None:
    it = of_volume(served)
    (it.root / "15").mkdir(parents=True)
    assert "holds 15, which an empty new file system would hide" in it.refused()
    it.ok("stop")


@pytest.mark.slow
def test_a_lost_data_path_is_seen_and_a_new_one_mounted(served: DataPath) -> None:
    it = of_volume(served)
    it.ok("start")
    descriptor = os.open(it.root / "kept", os.O_CREAT | os.O_WRONLY)
    os.write(descriptor, b"kept")
    os.fsync(descriptor)
    os.close(descriptor)
    served.kill()
    assert "disk fails" in it.does("look")[1]
    served.start()
    code, said = it.does("start")
    assert code == 1
    assert "must be stopped first" in said
    it.ok("stop")
    it.ok("start")
    assert (it.root / "kept").read_bytes() == b"kept"
    it.ok("stop")


@pytest.mark.slow
def test_a_start_that_was_ended_halfway_is_undone(served: DataPath) -> None:
    it = of_volume(served)
    it.ok("start")
    disk = next(iter(loops_of(it)))
    run("umount", it.root)
    code, said = it.does("probe")
    assert code == 1
    assert f"{disk} is still attached" in said
    it.ok("stop")
    assert loops_of(it) == []


def loops_of(it: Mounted) -> list[str]:
    """Its loop devices."""
    return loops(str(notes.folder(Task(mountpoint=str(it.root))) / "v1"))


@pytest.mark.slow
def test_a_volume_that_another_mount_namespace_has_copied_is_detached(served):
    it = of_volume(served)
    it.ok("start")
    with busy("unshare", "--mount", "sh", "-c", "echo; exec sleep 60", where=Path("/")) as idle:
        it.ok("stop")
        assert idle.poll() is None
    assert loops_of(it) == []


def test_a_stop_leaves_another_disk_with_the_same_numbers_alone(tmp_path, device):
    """The note is edited, since a test beside this one could take the numbers that are freed."""
    it, other = files(tmp_path, device), tmp_path / "other"
    it.ok("start")
    task = it.config.task()
    if not (note := notes.read(task)).medium:
        pytest.skip("this kernel does not number its disks")
    other.mkdir()
    run("umount", it.root)
    run("mount", device, other)
    seen = notes.Seen.of(mounts.at(mounts.read(), str(other)))
    earlier = msgspec.structs.replace(note, mount=seen, medium="0")
    (notes.folder(task) / "mounted.json").write_bytes(msgspec.json.encode(earlier))
    with busy("sh", "-c", "echo; exec sleep 1d", where=other) as user:
        unmounting._Ending(task).written_out(earlier)  # a stop that was waiting already
        it.ok("stop")
        assert user.poll() is None
    assert os.path.ismount(other)
