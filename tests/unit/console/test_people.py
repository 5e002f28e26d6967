"""Personal keys in the key folder, and what places and consoles make of the list."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from holdfast.applied.signed import NotApplicable, digest, sign
from holdfast.applied.stored import Home, Kept
from holdfast.config.load import load
from holdfast.console.deploy import home as deployment
from holdfast.console.keys import people
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.provision import credentials
from holdfast.console.provision import operators as listing
from holdfast.errors import HoldfastError
from holdfast.keys import confirmation, operators, pins, service_keys, signed_list
from holdfast.keys.confirmation import ConfirmationError, signed_with
from holdfast.keys.operators import FILE, REGISTER
from holdfast.structs import replace
from holdfast.wire.configurations import Configuration
from tests.support.cluster_file import write_cluster_file, write_seed

TEXT = b"# one\n"


@pytest.fixture
def folder(tmp_path: Path) -> KeyFolder:
    cluster = load(write_cluster_file(tmp_path, []))
    credentials.initialise(cluster, tmp_path / "keys", tls=True)
    return KeyFolder(tmp_path / "keys", cluster, "deployed")


def add(folder: KeyFolder, name: str) -> Path:
    return people.add(folder, name, folder.path.parent / "cluster.toml")[0]


def key_of(own: Path) -> str:
    return signed_list.public_key(own / listing.SEED)


def configuration(seed: Path, number: int, text: bytes = TEXT) -> Configuration:
    now = datetime.now(UTC)
    return sign(
        seed, text, cluster="t", number=number, replaces="0" * 64, operator="x", reason="", now=now
    )


def files(folder: KeyFolder) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.path.rglob("*") if path.is_file()}


def lines(folder: KeyFolder) -> dict[str, str]:
    """Return the operators' keys in the register."""
    register = json.loads((folder.path / "alpha" / REGISTER).read_text())
    return {name: key for name, key in register.items() if name.split("-")[0] == "operator"}


def test_a_person_signs_under_their_own_name_only(folder: KeyFolder) -> None:
    ann, place = add(folder, "ann"), folder.path / "alpha"
    assert confirmation.signer_name(ann, "root") == "ann"
    assert confirmation.signer_name(folder.path, "ann") == "ann (shared key)"
    confirmation.check_signer(place, key_of(ann), "ann")
    confirmation.check_signer(place, key_of(folder.path), "root")
    for key, name in ((key_of(ann), "bob"), (key_of(folder.path), "ann")):
        with pytest.raises(ConfirmationError, match="is not that of"):
            confirmation.check_signer(place, key, name)
    assert lines(folder) == {"operator": key_of(folder.path)}
    assert {(ann / name).stat().st_mode & 0o077 for name in ("", listing.SEED)} == {0}


@pytest.mark.parametrize(
    "name", ["", "a.b", "a b", "../x", "ann\n", "x" * 33, "shared", "operator-1", "Ann", "ä"]
)
def test_a_bad_name_changes_nothing(folder: KeyFolder, name: str) -> None:
    add(folder, "ann")
    before = files(folder)
    with pytest.raises(HoldfastError):
        add(folder, name)
    with pytest.raises(HoldfastError, match=r"no such operator|last operator|no other operator"):
        people.remove(folder, name, "nobody")
    add(folder, "ann")
    assert files(folder) == before


def test_the_shared_key_is_removed_unless_it_is_the_last(folder: KeyFolder) -> None:
    shared, home = key_of(folder.path), deployment.Home(folder.path)
    home.keep_settings(deployment.Settings(operators=["alpha"]))
    with pytest.raises(HoldfastError, match="last operator"):
        people.remove(folder, "shared", "")
    add(folder, "ann")
    add(folder, "bob")
    with pytest.raises(HoldfastError, match="--use"):
        people.remove(folder, "shared", "")
    assert people.remove(folder, "shared", "bob") == "bob"
    credentials.initialise(folder.cluster, folder.path, tls=True)
    listed = operators.read(folder.path / "alpha")
    assert listed.names() == ["ann", "bob"]
    assert confirmation.signer_name(folder.path, "root") == "bob"
    assert lines(folder)["operator"] == key_of(folder.path) != shared
    assert home.settings().operators == []
    assert "alpha" in home.settings().former_operators
    with pytest.raises(ConfirmationError, match="retired"):
        confirmation.check_signer(folder.path / "alpha", shared, "root")
    assert people.remove(folder, "bob", "") == "ann"
    with pytest.raises(HoldfastError, match="last operator"):
        people.remove(folder, "ann", "")


def test_a_retired_key_counts_for_what_it_had_signed(folder: KeyFolder, tmp_path: Path) -> None:
    former = write_seed(tmp_path / "old", "operator")
    seed, place = tmp_path / "old/operator.nk", Home(state=tmp_path, secrets=folder.path / "alpha")
    register = json.loads((folder.path / REGISTER).read_text()) | {"operator-2025": former}
    (folder.path / REGISTER).write_text(json.dumps(register))
    credentials.initialise(folder.cluster, folder.path, tls=True)
    assert operators.read(folder.path).find(former).retired
    in_use = configuration(seed, 2)
    place.store(Kept(configuration=in_use))
    forged = [configuration(seed, 3), configuration(seed, 2, b"# other\n")]

    def judge() -> None:
        place.acceptable(in_use)
        for one in forged:
            with pytest.raises(NotApplicable, match="retired key"):
                place.acceptable(one)

    judge()
    listed = operators.read(folder.path)
    settled = [
        replace(one, configurations={2: digest(TEXT)}) if one.retired else one
        for one in listed.operators
    ]
    listing.save(folder.path, replace(listed, operators=settled))
    forged.append(configuration(seed, 1))
    judge()
    assert former not in lines(folder).values()


def test_a_damaged_list_brings_no_key_back(folder: KeyFolder) -> None:
    path = folder.path / "alpha" / FILE
    path.write_bytes(b"\xef\xbb\xbf" + path.read_bytes().replace(b"\n", b"\r\n"))
    confirmation.check_signer(path.parent, key_of(folder.path), "root")
    path.write_text("{")
    with pytest.raises(ConfirmationError, match="cannot be read"):
        confirmation.check_signer(path.parent, key_of(folder.path), "root")


def test_a_console_takes_a_newer_list_only_from_the_key_folder(folder: KeyFolder) -> None:
    own = key_of(add(folder, "ann"))
    known = operators.read(folder.path)
    add(folder, "bob")
    newer = operators.read(folder.path)
    assert signed_list.supersedes(newer, known, own)
    assert not signed_list.supersedes(known, newer, own)
    seed = folder.path / "witness/failover_decider.nk"
    longer = listing.adding(newer, "eve", "operator@eve", signed_list.public_key(seed))
    assert not signed_list.supersedes(longer, known, own)
    longer = replace(longer, signer=signed_list.public_key(seed))
    _, signature = signed_with(seed, lambda _: signed_list.signed(longer))
    assert not signed_list.supersedes(replace(longer, signature=signature), known, own)


def test_a_person_accepts_only_the_signed_list_of_the_services_keys(folder: KeyFolder) -> None:
    signer = operators.read(add(folder, "ann")).signer
    place = folder.path / next(iter(folder.cluster.nodes))
    listed = pins.read(place)
    assert listed is not None
    offered = service_keys.collect(place, listed)
    accepted = service_keys.accept(offered, signer)
    assert accepted is not None
    assert accepted.current(
        f"/c/{place.name}/monitor", signed_list.public_key(place / "monitor.nk")
    )
    forged = offered.register | {f"monitor@{place.name}": key_of(folder.path)}
    assert service_keys.accept(replace(offered, register=forged), signer) is None
