"""The first use of a key waits until every place has a version that knows it."""

import pytest

from holdfast.console.config import versions
from tests.released.keys import model_keys
from tests.support.documents import ROOT
from tests.support.new_keys import KEYS, with_keys

PLACES = ["alpha", "beta"]


@pytest.fixture
def unreleased(monkeypatch):
    """Treat KEYS as new, since this version need not have a new key of each shape."""
    released = frozenset(key for key in model_keys() if not key.startswith(tuple(KEYS)))
    monkeypatch.setattr(versions, "_released", lambda: released)


@pytest.mark.parametrize("key", KEYS)
def test_a_new_key_is_refused_while_a_place_is_silent(key, unreleased):
    keys = versions.first_used(with_keys(), with_keys(key))
    assert keys == [key]
    (refusal,) = versions.refusals(keys, {"alpha": []}, PLACES)
    assert refusal.startswith("beta ")
    assert not list(versions.refusals(keys, {"alpha": [], "beta": []}, PLACES))


def test_a_new_key_in_use_vouches_for_the_others(unreleased):
    assert versions.first_used(with_keys("groups.client_ports"), with_keys(*KEYS)) == []


def test_the_keys_of_the_previous_release_wait_for_nobody():
    assert versions.first_used(with_keys(), with_keys(*KEYS)) == []


@pytest.mark.parametrize("file", sorted(ROOT.glob("docs/examples/*.toml")), ids=lambda f: f.name)
def test_the_keys_of_a_file_are_named_as_those_of_the_model(file):
    used = set(versions.used(file.read_bytes()))
    assert {"cluster.name", "nodes.address"} < used <= model_keys()
