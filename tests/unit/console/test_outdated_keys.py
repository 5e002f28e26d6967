"""A key folder as 0.1.0 left it is refused in use, and converted when a backup is restored."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from holdfast.console.commands.backup import restore
from holdfast.console.provision import conversion, credentials
from holdfast.console.provision.backup import CLUSTER, SECRETS, Manifest, save
from holdfast.keys import operators, outdated, pins, signed_list
from holdfast.structs import replace
from tests.unit.console.test_revocation import CLUSTER as FILE
from tests.unit.console.test_revocation import TEXT


def without_lists(keys: Path) -> None:
    for name in (operators.FILE, pins.FILE, "operators.nk"):
        for path in keys.rglob(name):
            path.unlink()


def unsigned(keys: Path) -> None:
    content = msgspec.json.encode(replace(operators.read(keys), unsigned=True))
    for path in keys.rglob(operators.FILE):
        path.write_bytes(content)


def unlisted(keys: Path) -> None:
    listed = pins.read(keys)
    content = msgspec.json.encode(replace(listed, server={}, unlisted=[*FILE.places(), "reader"]))
    for path in keys.rglob(pins.FILE):
        path.write_bytes(content)


EACH_GAP = pytest.mark.parametrize("gap", [without_lists, unsigned, unlisted])


@pytest.fixture
def keys(tmp_path: Path) -> Path:
    credentials.initialise(FILE, tmp_path / "keys", tls=True)
    return tmp_path / "keys"


def files_in(keys: Path) -> dict[str, bytes]:
    return {str(p.relative_to(keys)): p.read_bytes() for p in keys.rglob("*") if p.is_file()}


def test_a_present_folder_is_accepted_and_left_as_it_is(keys):
    outdated.refuse(keys)
    assert conversion.new_lists(files_in(keys)) == {}


@EACH_GAP
def test_no_bus_is_configured_with_it_also_after_init(keys, gap):
    gap(keys)
    credentials.initialise(FILE, keys)
    with pytest.raises(outdated.OutdatedKeys):
        outdated.refuse(keys)
    with pytest.raises(outdated.OutdatedKeys):
        credentials.bus_files(FILE, "alpha", keys / "alpha", "store")


@pytest.mark.parametrize("service", ["failover_decider", "storage_replication"])
def test_a_service_that_writes_records_does_not_start_with_it(keys, tmp_path, service):
    unsigned(keys)
    (tmp_path / CLUSTER).write_text(TEXT)
    command = [sys.executable, "-m", f"holdfast.{service}", "--config", tmp_path / CLUSTER]
    command += ["--place", "alpha", "--state", tmp_path / "state", "--secrets", keys / "alpha"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 2
    assert "holdfast operator remove shared" in ended.stderr


@EACH_GAP
def test_a_restored_backup_has_closed_lists_of_the_same_keys(keys, tmp_path, gap):
    before, names = pins.read(keys), operators.read(keys).bus_users()
    gap(keys)
    files = {SECRETS + name: content for name, content in files_in(keys).items()}
    manifest = Manifest(
        cluster=FILE.cluster.name, made_at="2026-01-01T00:00:00+00:00", version="0.1.0",
        configuration=0, places=list(FILE.places()), without_keys=[], stopped=[], events=0,
    )  # fmt: skip
    (tmp_path / "events").touch()
    save(tmp_path / "backup", manifest, {CLUSTER: TEXT.encode(), **files}, tmp_path / "events")
    for _ in range(2):
        assert restore(tmp_path / "backup", out=tmp_path / "all") == 0
    assert restore(tmp_path / "backup", out=tmp_path / "beta", place="beta") == 0

    restored = tmp_path / "all" / SECRETS
    for folder in (restored, restored / "alpha", tmp_path / "beta" / SECRETS):
        outdated.refuse(folder)
        listed = pins.read(folder)
        assert (listed.server, listed.client) == (before.server, before.client)
        assert operators.read(folder).bus_users() == names
    credentials.initialise(FILE, restored)
    assert signed_list.supersedes(
        operators.read(restored), operators.Operators(), names["operator"]
    )
