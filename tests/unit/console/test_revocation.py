"""The list of keys in the key folder and on a place, and what a revocation refuses and reports."""

import json
import shutil
from pathlib import Path

import pytest
from cryptography import x509

from holdfast.console.deploy import key_steps
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.home import Home, Settings
from holdfast.console.deploy.machine import Failed
from holdfast.console.deploy.preflight import majority_at_risk
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.keys import consequences
from holdfast.console.provision import credentials, key_list, shutting_out
from holdfast.errors import HoldfastError
from holdfast.keys import pins
from holdfast.wire import GroupStatus, NodeStatus, StatusReply

TEXT = """
[cluster]
name = "web"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "10.0.0.1"
fence = [{ agent = "fence_dummy", options = { password = "hunter22" } }]
[nodes.beta]
address = "10.0.0.2"
[witnesses.witness]
address = "10.0.0.3"
[groups.shop]
nodes = ["alpha", "beta"]
resources.app = { kind = "process", command = ["/bin/app"], environment = { PW = "s3cret99" } }
"""
CLUSTER = parsed(TEXT)


@pytest.fixture
def keys(tmp_path: Path) -> Path:
    credentials.initialise(CLUSTER, tmp_path / "keys", tls=True)
    return tmp_path / "keys"


def pin(path: Path) -> str:
    return pins.pin_of(path.read_bytes())


def bus_text(keys: Path, place: str = "alpha") -> str:
    return "".join(credentials.bus_files(CLUSTER, place, keys / place, "/store").values())


def opens(keys: Path, place: str) -> set[str]:
    """What the files in a place's folder prove."""
    seeds = map(credentials.public_key, (keys / place).glob("*.nk"))
    return {*seeds, pin(keys / place / "server.pem"), pin(keys / place / "client.pem")}


def test_a_revoked_place_is_in_no_configuration_and_init_does_not_bring_it_back(keys):
    stolen = opens(keys, "beta")
    assert all(one in bus_text(keys) for one in stolen)
    shutil.move(keys / "ca", keys.parent / "offline")
    shutting_out.shut_out(keys, "beta")
    once = key_list.stored(keys)
    shutting_out.shut_out(keys, "beta")
    assert key_list.stored(keys) == once
    shutil.move(keys.parent / "offline", keys / "ca")
    credentials.initialise(CLUSTER, keys, tls=True, renew=True)
    assert stolen <= set(key_list.stored(keys).revoked)
    assert stolen.isdisjoint(key_list.read_register(keys).values())
    assert not any(one in bus_text(keys) for one in stolen)
    assert "10.0.0.2" not in bus_text(keys)
    assert not (keys / "beta" / pins.SYSTEM_TOKEN).exists()
    assert pins.system_token(keys / "alpha") in bus_text(keys)


def test_a_place_comes_back_with_new_keys_and_its_old_names(keys):
    credentials.initialise(CLUSTER, keys, tls=True, renew=True, names={"beta": ["b.example.org"]})
    stolen = opens(keys, "beta")
    shutting_out.give_new_keys(keys, CLUSTER, "beta")
    assert len(opens(keys, "beta")) == len(stolen)
    assert all(one in bus_text(keys) for one in opens(keys, "beta"))
    assert not any(one in bus_text(keys) for one in stolen)
    certificate = x509.load_pem_x509_certificate((keys / "beta/server.pem").read_bytes())
    assert "b.example.org" in str(certificate.extensions)


def test_new_keys_need_the_authority_before_anything_is_changed(keys):
    shutil.rmtree(keys / "ca")
    before = opens(keys, "beta")
    with pytest.raises(HoldfastError, match="authority is missing"):
        shutting_out.give_new_keys(keys, CLUSTER, "beta")
    assert (opens(keys, "beta"), key_list.shut_out(keys)) == (before, [])


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Installs a bundle as the place alpha."""
    etc = tmp_path / "etc"
    monkeypatch.setattr(key_steps, "ETC", etc)

    def install(files: dict[str, str]) -> None:
        (etc / "secrets").mkdir(parents=True, exist_ok=True)
        (etc / "place.env").write_text("HOLDFAST_PLACE=alpha\n")
        for name, text in key_steps.secrets_of(files).items():
            (etc / name).write_text(text)

    return install


def test_a_place_refuses_an_older_key_folder_even_if_that_has_changed_more_often(keys, machine):
    older = shutil.copytree(keys, keys.parent / "older")
    shutting_out.shut_out(keys, "beta")
    machine(Home(keys).bundle(TEXT, "alpha"))
    for number in range(5):
        with pytest.raises(Failed, match="newer list"):
            key_steps.require_own_keys(Home(older).bundle(TEXT, "alpha"), "alpha")
        key_list.withdraw(older, [f"U{number}"])
    assert key_list.stored(older).revision > key_list.stored(keys).revision


def test_a_place_takes_new_keys_of_its_own_but_not_those_of_others(keys, machine, tmp_path):
    machine(Home(keys).bundle(TEXT, "alpha"))
    shutting_out.give_new_keys(keys, CLUSTER, "alpha")
    key_steps.require_own_keys(Home(keys).bundle(TEXT, "alpha"), "alpha")
    credentials.initialise(CLUSTER, tmp_path / "other")
    for folder, place in ((keys, "beta"), (tmp_path / "other", "alpha")):
        with pytest.raises(Failed, match="another key"):
            key_steps.require_own_keys(Home(folder).bundle(TEXT, place), place)


def test_a_place_that_leaves_deletes_its_cluster_files_and_no_data(tmp_path):
    gone = ["configuration.json", "monitor/cluster.toml.new", "recovery/groups/shop.plan"]
    kept = ["shop.json", "shop/cluster.toml", "storage_replication/data/instance"]
    for name in (*gone, *kept):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    key_steps.delete_cluster_files(tmp_path)
    assert [name for name in (*gone, *kept) if (tmp_path / name).exists()] == kept


def test_the_machine_that_a_witness_left_is_not_called(keys):
    shutting_out.note_move(keys, "witness", "10.0.0.3")
    with pytest.raises(NoAnswer, match="moved away"):
        Home(keys).remote(TEXT, "witness")
    assert Home(keys).remote(TEXT.replace("0.0.3", "0.0.9"), "witness").address == "10.0.0.9"


def test_a_revoked_place_with_the_operators_key_is_remembered(keys):
    home = Home(keys)
    home.keep_settings(Settings(operators=["alpha", "beta"]))
    home.take_operator_key("beta", exposed=True)
    assert [home.knows_operator_key(one) for one in ("alpha", "beta")] == [False, True]
    files = home.bundle(TEXT, "beta")
    assert "secrets/operator/operator.nk" not in files
    assert json.loads(files["bundle.json"])["no_operator"]


def test_a_running_service_keeps_its_list_when_the_file_is_damaged_or_deleted(keys):
    current, shown = pins.Current(keys / "alpha"), (keys / "beta/client.pem").read_bytes()
    assert [current.counts(name, shown) for name in ("beta", "alpha")] == [True, False]
    shutting_out.shut_out(keys, "beta")
    assert not current.counts("beta", shown)
    own, file = (keys / "alpha/client.pem").read_bytes(), keys / "alpha" / pins.FILE
    file.write_text("{")
    assert current.counts("alpha", own)
    assert not pins.Current(keys / "alpha").counts("alpha", own)
    file.unlink()
    assert not current.counts("beta", shown)


def status(*, silent: tuple[str, ...] = (), owner: str = "alpha") -> StatusReply:
    nodes = [
        NodeStatus(
            node=name,
            state="dead" if name in silent else "alive",
            boot="b",
            silent_for=0,
            lease_valid=True,
            term=1,
            signals=[],
        )
        for name in CLUSTER.nodes
    ]
    shop = GroupStatus(group="shop", owner=owner, epoch=1, phase="active", reported="", reason="")
    return StatusReply(
        cluster="web",
        leader="witness",
        leader_term=1,
        nodes=nodes,
        groups=[shop],
        silent_voters=[one for one in silent if one in CLUSTER.witnesses],
    )


@pytest.mark.parametrize(
    ("now", "place", "shut_out", "cure"),
    [
        (status(), "beta", [], None),
        (status(silent=("alpha",)), "alpha", [], None),
        (None, "alpha", [], None),
        (status(), "alpha", [], "holdfast node drain alpha"),
        (status(silent=("witness",)), "beta", [], "start witness"),
        (status(silent=("beta",)), "witness", [], "start beta"),
        (None, "beta", ["witness"], "holdfast keys admit witness"),
    ],
)
def test_what_would_stop_groups_is_refused_with_its_cure(now, place, shut_out, cure):
    cures = [one.cure for one in consequences.objections(CLUSTER, now, place, shut_out)]
    assert [cure in one for one in cures] == ([True] if cure else [])


def test_no_voter_is_restarted_while_the_majority_depends_on_it():
    assert [one.key for one in majority_at_risk(CLUSTER, ["alpha"], ["beta"])] == ["alpha"]
    assert not list(majority_at_risk(CLUSTER, ["alpha"], ["gamma"]))


def test_secrets_are_named_and_never_shown():
    said = "\n".join(consequences.known_secrets(CLUSTER, "beta"))
    assert "groups.shop.resources.app.environment.PW" in said
    assert "fence devices of alpha" in said
    assert "hunter22" not in said
    assert "s3cret99" not in said
