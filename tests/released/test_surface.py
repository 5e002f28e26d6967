"""What the previous release offered is still offered, and every release's export verifies."""

import importlib
import importlib.util

import pytest

from tests.released import each, surface
from tests.released.cluster import output


@pytest.fixture(scope="module")
def commands():
    return set(surface.commands())


@each("file", "cli.txt")
def test_every_command_and_flag_is_there(file, commands):
    assert set(file.read_text().splitlines()) - commands == set()


@each("file", "python.txt")
def test_every_module_name_and_field_is_there(file):
    for how, module, *names in map(str.split, file.read_text().splitlines()):
        assert importlib.util.find_spec(module), module
        if how == "import":
            value = getattr(importlib.import_module(module), names[0])
            assert set(names[1:]) <= set(surface.fields(value)), value


@each("file", "examples/*.toml")
def test_a_cluster_file_is_accepted(file):
    output("config", "check", file)


@each("file", "record.jsonl")
def test_an_exported_record_verifies(file):
    output("audit", "verify", "--file", file)
