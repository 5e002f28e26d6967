"""Secret files of fence devices: what is meant is what the agent is given."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.fence_agents.metadata import FenceError
from holdfast.fence_agents.secret_file import MAX_BYTES, parse, read

MEANT = {
    "password=geheim": "geheim",
    "password = geheim": "geheim",
    "password: geheim": "geheim",
    "password=geheim \t": "geheim",
    "password=geheim\u00a0": "geheim",
    'password="geheim"': "geheim",
    "password='geheim '": "geheim ",
    "password=“geheim”": "geheim",
    "password=\"'geheim'\"": "'geheim'",
    "export password=geheim": "geheim",
    "password=ge=h:e im#1": "ge=h:e im#1",
    "password=": "",
    "# a comment\n\n; another\n  password=geheim": "geheim",
}


@pytest.mark.parametrize(("text", "password"), MEANT.items())
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("codec", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_password(tmp_path: Path, text: str, password: str, line_end: str, codec: str) -> None:
    file = tmp_path / "secret"
    file.write_bytes(f"username=ha\n{text}\n".replace("\n", line_end).encode(codec))
    assert read(file).values == {"username": "ha", "password": password}


NOTED = {
    'password="geheim"': "line 1: the quotes around `password` are not part of it",
    'password="geheim': "line 1: `password` begins with a quote and does not end with one",
    "password=geheim # of alpha": "line 1: what follows the # is part of `password`",
    "password=x\npassword=geheim": "line 2: `password` is given again",
}


@pytest.mark.parametrize(("text", "note"), NOTED.items())
def test_what_could_be_meant_in_another_way_is_told(text: str, note: str) -> None:
    (told,) = parse(text, "file").notes
    assert told.startswith(note)
    assert "geheim" not in told


@pytest.mark.parametrize("text", ["geheim", '{"password": "geheim"}', "=geheim"])
def test_a_line_that_is_none_is_refused_without_its_secret(text: str) -> None:
    with pytest.raises(FenceError, match="line 2 is not key=value") as caught:
        parse(f"username=ha\n{text}", "file")
    assert "geheim" not in str(caught.value)


def test_a_code_page_and_a_size_are_refused(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_bytes("username=ha\npassword=süß".encode("cp1252"))
    with pytest.raises(FenceError, match="line 2: a character that is not UTF-8"):
        read(file)
    file.write_bytes(b"#" * (MAX_BYTES + 1))
    with pytest.raises(FenceError, match="larger than"):
        read(file)


@given(st.text(st.characters(exclude_categories=["Cs", "Cc"]), max_size=20))
def test_any_password_can_be_given_between_quotes(password: str) -> None:
    assert parse(f'password="{password}"', "file").values == {"password": password}
