"""What is set aside lies outside the data's tree, closed to users, also after version 1.1.0."""

import asyncio
import contextlib
import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.kinds.folders import closing
from holdfast.local import aside
from holdfast.recovery.shell.originals import Originals
from holdfast.structs import replace
from tests.system.volumes.test_folders import exposed, original
from tests.system.volumes.test_folders import node as node
from tests.system.volumes.test_folders_return import copy_back, kept, protected
from tests.system.volumes.tools import run

pytestmark = pytest.mark.volumes
NOBODY = 65534


@pytest.fixture(autouse=True)
def usual_place(tmp_path, monkeypatch):
    """The kind's own program still writes its list on this machine."""
    real, existed = aside.ORIGINALS, aside.ORIGINALS.exists()
    monkeypatch.setattr(aside, "ORIGINALS", tmp_path / "originals")
    monkeypatch.setattr(os, "nice", lambda _: 0)
    yield
    if not existed:
        with contextlib.suppress(OSError):
            (real / closing.LIST).unlink()
            real.rmdir()


def private_folder(path: Path) -> str:
    path.mkdir(parents=True)
    (path / "file").write_text("private")
    return str(path)


def readable(disk: Path) -> list[str]:
    """Return the files of a disk that an ordinary user finds."""
    command = ["find", ".", "-type", "f", "-readable"]
    options = {"cwd": disk, "user": NOBODY, "group": NOBODY, "extra_groups": [], "timeout": 30}
    return subprocess.run(command, capture_output=True, text=True, **options).stdout.split()


def as_1_1_0_left_them(node) -> None:
    for one in (place := node.disk / aside.ON_OTHER_DISKS).iterdir():
        one.rename(node.disk / one.name)
    place.rmdir()


def test_an_original_leaves_the_web_root_and_no_user_can_read_it(node):
    path = private_folder(node.disk / "www/shop/private")
    assert readable(node.disk)
    target = aside.put(path, path, aside.KEPT)
    assert target == f"{node.disk}/.holdfast-originals/www/shop/private.before-holdfast"
    assert (aside.find(path, aside.KEPT), readable(node.disk)) == (target, [])

    run("chown", "-R", str(NOBODY), node.disk)
    aside.put(private_folder(Path(path)), path, aside.KEPT)
    assert (len(aside.find_all(path)), readable(node.disk)) == (2, [])


def test_the_usual_place_takes_what_lies_on_its_file_system(tmp_path):
    (image := tmp_path / "erp.qcow2").touch()
    target = aside.put(str(image), str(image), aside.KEPT)
    assert target == f"{aside.ORIGINALS}{image}.before-holdfast"
    assert aside.ORIGINALS.stat().st_mode & 0o777 == 0o700


def test_a_web_root_that_is_a_bind_mount_keeps_nothing(node, tmp_path):
    private_folder(node.disk / "www/private")
    (root := tmp_path / "root").mkdir()
    run("mount", "--bind", node.disk / "www", root)
    target = aside.put(path := f"{root}/private", path, aside.MOVING)
    assert (os.listdir(root), aside.find(path, aside.MOVING)) == ([], target)
    aside.rename(target, path)
    assert os.listdir(root) == ["private"]


def test_a_link_in_place_of_the_private_folder_is_not_followed(node):
    path = private_folder(node.disk / "www/private")
    (node.disk / aside.ON_OTHER_DISKS).symlink_to(node.data)
    aside.put(path, path, aside.KEPT)
    assert (os.listdir(node.data), readable(node.disk)) == ([], [])


@pytest.mark.parametrize("closed_first", [False, True])
@pytest.mark.parametrize("recorded", [False, True])
def test_a_move_that_1_1_0_began_resumes(node, recorded, closed_first):
    node.write("data")
    if recorded:
        node.move()
        node.stop()
    for one in (node.data, node.log):
        (original(one) if recorded else one).rename(f"{one}{aside.MOVING}")
    if closed_first:
        closing.close(node.task)
        assert not exposed(node)
    assert (node.start(), node.read()) == ("volume" if recorded else "local", {"data"})
    assert (exposed(node), original(node.data).exists()) == (set(), recorded)


def test_a_return_that_1_1_0_began_resumes(node):
    copy_back(host := protected(node))
    as_1_1_0_left_them(host)
    host.write("newest")
    assert (host.move("local"), host.read()) == (("local", ""), {"newest"})
    assert kept(host) == ["original", "own"]


def test_the_start_of_recovery_closes_the_originals_of_1_1_0(node, tmp_path, caplog):
    host = protected(node)
    as_1_1_0_left_them(host)
    private_folder(Path(f"{host.log}.holdfast-original-20261231-230529"))
    folders = replace(host.config, moving_from=None, move_id=None)
    cluster = SimpleNamespace(groups={"shop": SimpleNamespace(resources={"folders": folders})})
    (booted := asyncio.Event()).set()
    asyncio.run(Originals(lambda: cluster, tmp_path).run(booted))
    assert (kept(host), host.read()) == (["original", "private"], {"old"})
    assert str(original(host.data)) in caplog.text


def test_the_search_finds_what_no_group_names(node):
    (images := node.disk / "images").mkdir()
    (images / "erp.qcow2.before-holdfast").write_text("private")
    private_folder(node.disk / "www/former.holdfast-replaced-1798758329000000000")
    staying = [
        private_folder(node.disk / one)
        for one in ("group/a.before-holdfast", "used.before-holdfast", "notes.holdfast-original")
    ]
    system = ("etc", "usr", "var/a.before-holdfast")
    staying += [private_folder(node.disk / "container" / name) for name in system]
    with contextlib.chdir(staying[1]):
        closing.search([f"{node.disk}/group"], str(node.disk))
    assert all(map(os.path.isdir, staying))
    assert os.listdir(images) == os.listdir(node.disk / "www") == []
    (image,) = aside.find_all(f"{images}/erp.qcow2")
    assert image in (aside.ORIGINALS / closing.LIST).read_text()
