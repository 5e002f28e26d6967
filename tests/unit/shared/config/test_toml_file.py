"""The text of a TOML file: where its keys are, and what is too much to be read."""

import json
import time
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.config.load import MAX_BYTES, NotToml, TomlFile, load
from holdfast.config.problem import ConfigError
from holdfast.config.toml_locations import locate

TOO_MUCH = {
    "deep lists": "a = " + "[" * 50_000,
    "deep tables": "a = " + "{a = " * 10_000,
    "a long number": "a = " + "9" * 500_000,
    "a key of many parts": ".".join("a" * 200_000) + " = 1",
    "a header of many parts": "[" + " . ".join("a" * 200_000) + "]",
    "quotes without end": 'a = """ \\""" ' * 10_000,
    "many wrong names": "".join(f"{'x' * 50}{number} = 1\n" for number in range(2_000)),
}


@pytest.mark.parametrize("what", TOO_MUCH)
def test_what_no_cluster_file_needs_is_refused_soon(tmp_path: Path, what: str) -> None:
    file = tmp_path / "cluster.toml"
    file.write_text(TOO_MUCH[what][:MAX_BYTES])
    began = time.process_time()
    with pytest.raises(ConfigError) as caught:
        load(file)
    assert caught.value.problems
    assert time.process_time() - began < 8


KEYS = st.text(alphabet="abcäß_-09.", min_size=1, max_size=4)
TEXTS = st.text(st.characters(exclude_categories=["Cs", "Cc"]), max_size=8)
SCALARS = st.one_of(TEXTS, st.integers(-(2**63), 2**63 - 1), st.booleans())
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=3),
    max_leaves=6,
)


def written(value: Any) -> str:
    if isinstance(value, dict):
        return (
            "{" + ", ".join(f"{written(key)} = {written(one)}" for key, one in value.items()) + "}"
        )
    if isinstance(value, list):
        return "[\n " + ",\n # ]\n".join(map(written, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


@settings(max_examples=80)
@given(st.dictionaries(KEYS, st.dictionaries(KEYS, VALUES, max_size=4), max_size=3))
def test_every_key_is_found_in_its_line(tree: dict[str, dict[str, Any]]) -> None:
    text, lines = "", {}
    for table, entries in tree.items():
        text += f"[{written(table)}] # a comment's ' and \"\n"
        for key, value in entries.items():
            lines[f"{table}.{key}"] = text.count("\n") + 1
            text += f"  {written(key)}\t= {written(value)}\n"
    file = TomlFile(text.encode(), "file")
    assert file.tree == tree
    if len(lines) == len({*lines, *tree}) - len(tree):  # dots in names can make two keys one
        assert {key: file.line(key) for key in lines} == lines
    assert not locate(text).too_much
    assert not locate(text).newer


@pytest.mark.parametrize(
    "value",
    [r'"C:\\exports"', r"'C:\x64'", "22:00:00", "2027-01-07 22:00:00-07:00", "{ a = [\n1,\n] }"],
)
def test_what_only_resembles_newer_toml_is_read(value):
    text = f"key = {value}\n"
    assert not locate(text).newer
    assert "key" in TomlFile(text.encode(), "file").tree


@given(st.text(alphabet="ab.=[]{},\"'#\n\\ 01“\u00a0", max_size=40))
def test_any_text_is_toml_or_refused_with_a_reason(text: str) -> None:
    try:
        TomlFile(text.encode(), "file")
    except NotToml as error:
        assert all(one.problem and one.cure for one in error.problems)  # noqa: PT017
        assert error.problems  # noqa: PT017
