"""The file of a backup: whole or refused, and nothing that is there is written over."""

import gzip
import io
import tarfile
from pathlib import Path

import msgspec
import pytest

from holdfast.client.connection import state_folder
from holdfast.console.commands.backup import restore
from holdfast.console.provision.backup import MANIFEST, BadBackup, Manifest, read, save
from holdfast.errors import HoldfastError

MADE = Manifest(
    cluster="test",
    made_at="2026-05-01T12:00:00+00:00",
    version="0.1.0",
    configuration=3,
    places=["alpha", "beta"],
    without_keys=["beta"],
    stopped=["shop"],
    events=2,
)
FILES = {
    "cluster.toml": b"# the cluster\n",
    "configurations/2.toml": b"# before\n",
    "secrets/public_keys.json": b"{}",
    "secrets/operators.json": b"{}",
    "secrets/pins.json": b"{}",
    "secrets/alpha/monitor.nk": b"SEED",
    "secrets/alpha/public_keys.json": b"{}",
    "secrets/ca/ca.key": b"KEY",
}
EVENTS = b'{"a":1}\n{"b":2}\n'


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "events").write_bytes(EVENTS)
    path = tmp_path / "backup.tar.gz"
    path.touch(0o644)
    save(path, MADE, FILES, tmp_path / "events")
    return path


def under(folder: Path) -> dict[str, bytes]:
    found = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in found}


def test_everything_comes_back_and_only_its_owner_may_read_it(file: Path, tmp_path: Path) -> None:
    assert file.stat().st_mode & 0o777 == 0o600
    out = tmp_path / "out"
    assert restore(file, out=out) == 0
    beside_keys = {"secrets/cluster.toml": FILES["cluster.toml"]}
    assert under(out) == {**FILES, **beside_keys, "record.jsonl": EVENTS}
    assert state_folder(out) == state_folder(out / "secrets") == out / "secrets"
    assert (out / "secrets/alpha/monitor.nk").stat().st_mode & 0o777 == 0o600
    assert restore(file, out=out) == 0, "again: all is as it should be"


def test_a_place_gets_its_own_keys_and_no_others(file: Path, tmp_path: Path) -> None:
    assert restore(file, out=tmp_path / "etc", place="alpha") == 0
    assert under(tmp_path / "etc") == {
        "cluster.toml": FILES["cluster.toml"],
        "secrets/monitor.nk": b"SEED",
        "secrets/public_keys.json": b"{}",
    }
    for place, said in (("beta", "has no keys of beta"), ("gamma", "no such place")):
        with pytest.raises(HoldfastError, match=said):
            restore(file, out=tmp_path / "other", place=place)
    assert not (tmp_path / "other").exists()


@pytest.mark.parametrize("name", ["cluster.toml", "record.jsonl"])
def test_what_is_there_is_not_written_over(file: Path, tmp_path: Path, name: str) -> None:
    out = tmp_path / "out"
    out.mkdir()
    (out / name).write_text("mine")
    with pytest.raises(HoldfastError, match="already exists"):
        restore(file, out=out)
    assert under(out) == {name: b"mine"}


def test_one_that_is_cut_off_anywhere_changes_nothing(file: Path, tmp_path: Path) -> None:
    whole = file.read_bytes()
    for length in range(0, len(whole), 7):
        file.write_bytes(whole[:length])
        with pytest.raises(BadBackup):
            restore(file, out=tmp_path / "out")
    file.write_bytes(whole[:200] + bytes([whole[200] ^ 1]) + whole[201:])
    with pytest.raises(BadBackup):
        restore(file, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()


def archive(path: Path, *entries: tuple[str, bytes, bytes]) -> None:
    with gzip.open(path, "wb") as packed, tarfile.open(fileobj=packed, mode="w:") as tar:
        for name, kind, content in entries:
            entry = tarfile.TarInfo(name)
            entry.type, entry.size, entry.linkname = kind, len(content), "/tmp"
            tar.addfile(entry, io.BytesIO(content))


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("../cluster.toml", tarfile.REGTYPE),
        ("/etc/passwd", tarfile.REGTYPE),
        ("secrets/../../x", tarfile.REGTYPE),
        ("secrets/a/b/c", tarfile.REGTYPE),
        ("secrets/alpha", tarfile.SYMTYPE),
        ("notes.txt", tarfile.REGTYPE),
    ],
)
def test_strange_names_are_refused(tmp_path: Path, name: str, kind: bytes) -> None:
    file, manifest = tmp_path / "strange", msgspec.json.encode(MADE)
    good = [(MANIFEST, tarfile.REGTYPE, manifest), ("cluster.toml", tarfile.REGTYPE, b"")]
    archive(file, *good)
    assert read(file).manifest == MADE
    archive(file, *good, (name, kind, b""))
    with pytest.raises(BadBackup, match="does not belong in a backup"):
        restore(file, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()


def test_one_of_a_newer_version_says_so(tmp_path: Path) -> None:
    newer = msgspec.json.encode(msgspec.structs.replace(MADE, format=2, version="9.1"))
    archive(tmp_path / "newer", (MANIFEST, tarfile.REGTYPE, newer))
    with pytest.raises(HoldfastError, match=r"newer version \(9\.1\)"):
        read(tmp_path / "newer")


def test_what_is_no_backup_at_all_is_an_error_with_a_cure(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("hello")
    for name in ("text", "missing"):
        with pytest.raises(HoldfastError, match="cure"):
            read(tmp_path / name)
