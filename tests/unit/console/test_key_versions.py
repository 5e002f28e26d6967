"""The first use of a key waits until every place has a version that knows it."""

import re
import tomllib
from importlib import metadata

import pytest

from holdfast.console.config import versions
from tests.released.keys import model_keys
from tests.support.documents import ROOT
from tests.support.new_keys import FIRST_KNOWN, with_keys

PLACES = ["alpha", "beta"]


@pytest.mark.parametrize(("word", "version"), FIRST_KNOWN.items())
def test_a_new_key_is_refused_while_a_place_is_silent(word, version):
    keys = versions.first_used(with_keys(), with_keys(word))
    assert {versions.since(key) for key in keys} == {version}
    (refusal,) = versions.refusals(keys, {"alpha": []}, PLACES)
    assert refusal.startswith("beta does not answer")
    assert f"`{word}` needs {version} on every place" in refusal
    assert not list(versions.refusals(keys, {"alpha": [], "beta": []}, PLACES))


def test_a_key_in_use_vouches_for_its_version_and_the_earlier_ones():
    old = with_keys("distant")
    assert versions.first_used(old, with_keys("distant", "triggers", "rehearse_every")) == []
    assert versions.first_used(old, with_keys("client_ports")) == ["groups.client_ports"]


def test_a_group_can_be_unprotected_while_a_place_is_down():
    left = b'[unprotected.old]\nnodes = ["beta"]\nresources.db = { kind = "systemd", unit = "db" }'
    keys = versions.first_used(with_keys(), with_keys() + left)
    assert not list(versions.refusals(keys, {}, PLACES))


def test_a_key_that_no_release_has_is_new_in_this_version():
    assert versions.since("channels[mail].invented") == metadata.version("holdfast")


def test_the_table_has_every_version_of_the_changelog_but_this_one():
    """Otherwise the keys of the last release would count as new in the next one."""
    named = re.findall(r"^## (\d\S*)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    tabled = tomllib.loads(versions.RELEASED_KEYS.read_text())
    assert set(named) - {metadata.version("holdfast")} <= set(tabled), "see `Make a release`"


@pytest.mark.parametrize("file", sorted(ROOT.glob("docs/examples/*.toml")), ids=lambda f: f.name)
def test_the_keys_of_a_file_are_named_as_those_of_the_model(file):
    used = set(versions.used(file.read_bytes()))
    assert {"cluster.name", "nodes.address"} < used <= model_keys()
