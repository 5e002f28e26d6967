"""What `holdfast volume attach` notes, whom it finds using it, and where it refuses."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.console.commands import volume_attach
from holdfast.kinds.volume.attaching import file
from holdfast.kinds.volume.attaching.attachments import AttachError, Attachment, AttachmentStore
from holdfast.kinds.volume.attaching.in_use import users
from holdfast.wire.volumes import VolumePulse, VolumeStatus
from tests.unit.console.test_doctor import GUEST, cluster

NOTE = Attachment(volume="v", uri="nbd+unix:///v?socket=/s", how="file", path="/p", pid=7, ticks=9)


def test_what_is_noted_is_read_back_and_forgotten(tmp_path: Path) -> None:
    store = AttachmentStore(tmp_path / "shelf")
    with store.locked("v"), pytest.raises(AttachError, match="another command"), store.locked("v"):
        pass
    assert store.read("v") is None
    store.keep(NOTE)
    assert store.read("v") == NOTE
    (store.folder / ".v.json").write_text("{")
    with pytest.raises(AttachError, match="cannot be read"):
        store.read("v")
    store.forget("v")
    assert store.read("v") is None


def test_a_user_without_a_place_is_told_to_name_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setenv("XDG_RUNTIME_DIR", "/run/user/1000")
    assert AttachmentStore().folder == Path("/run/user/1000/holdfast/volumes")
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    with pytest.raises(AttachError, match="name a folder"):
        AttachmentStore()


@contextlib.contextmanager
def holding(path: Path) -> Iterator[int]:
    """The pid of a `cat` that has it open. Popen may return before the process has that name."""
    pipe = subprocess.PIPE
    with (
        path.open() as held,
        subprocess.Popen(["cat"], bufsize=0, stdin=pipe, stdout=pipe, stderr=held) as process,
    ):
        process.stdin.write(b"\n")
        assert process.stdout.readline()
        yield process.pid


def test_who_has_it_open_is_named(tmp_path: Path) -> None:
    held = tmp_path / "held"
    held.touch()
    assert users(held) == []
    with holding(held) as pid:
        assert users(held) == [f"open in cat ({pid})"]


def test_a_user_that_closes_another_file_meanwhile_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    held, listdir = tmp_path / "held", os.listdir
    held.touch()
    with holding(held) as pid:
        closed = {f"/proc/{pid}/fd": ["99"]}
        monkeypatch.setattr(os, "listdir", lambda path: closed.get(path, []) + listdir(path))
        assert users(held) == [f"open in cat ({pid})"]


def test_what_was_not_finished_is_undone(tmp_path: Path) -> None:
    """The command was killed between its note and its deed."""
    path = tmp_path / "v"
    path.touch()
    begun = Attachment(volume="v", uri=NOTE.uri, how="file", path=str(path))
    assert not file.alive(begun)
    file.detach(begun)
    assert not path.exists()


@pytest.mark.parametrize(
    ("socket", "problem"), [("", "does not say where"), ("/nonexistent/nbd.sock", "not this host")]
)
def test_it_is_refused_where_the_primary_is_not(socket: str, problem: str) -> None:
    pulse = VolumePulse(
        volume="v", standing="in_sync", role="primary", epoch=1, size=4096, socket=socket
    )
    with pytest.raises(AttachError, match=problem):
        volume_attach.socket_of(VolumeStatus(node="alpha", heard=True, pulse=pulse))


def test_a_path_with_odd_characters_is_one_uri() -> None:
    pulse = VolumePulse(
        volume="v", standing="in_sync", role="primary", epoch=1, size=4096,
        socket="/srv/a b&c.sock", export="v",
    )  # fmt: skip
    status = VolumeStatus(node="alpha", heard=True, pulse=pulse)
    assert volume_attach.uri_of(status) == "nbd+unix:///v?socket=/srv/a%20b%26c.sock"


VM = 'kind = "vm", domain = "guest"'


@pytest.mark.parametrize(
    "writer", [VM, 'kind = "filesystem", volume = "disk", mountpoint = "/srv/shop", type = "ext4"']
)
def test_a_volume_with_a_guest_or_a_mount_is_refused(writer):
    with pytest.raises(AttachError):
        volume_attach.require_unused(cluster(more=GUEST.replace(VM, writer)), "disk")


def test_a_volume_beside_a_program_may_be_attached():
    volume_attach.require_unused(
        cluster(more=GUEST.replace(VM, 'kind = "process", command = ["true"]')), "disk"
    )
