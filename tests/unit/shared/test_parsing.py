"""Durations, sizes and text files as people write and save them: each means one thing, or none."""

import codecs

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.parsing import durations, sizes
from holdfast.parsing.text import TextError, decoded

DURATIONS = {
    "30": 30,
    "30s": 30,
    "0.25": 0.25,
    "250ms": 0.25,
    "2 min": 120,
    "5m": 300,
    "1h30m": 5400,
    "1 h 30 min": 5400,
    "1.5h": 5400,
    "2 Hours": 7200,
    "1 day, 2 hours": 93_600,
    "2\u00a0min": 120,
    "1w": 604_800,
}
NO_DURATIONS = [
    "",
    "soon",
    "s",
    "1,5 h",
    "30m 1h",
    "5m 5m",
    "5M",
    "1:30",
    "-5s",
    "1e3",
    "5 5",
]


@pytest.mark.parametrize(("text", "seconds"), DURATIONS.items())
def test_a_duration(text: str, seconds: float) -> None:
    assert durations.in_seconds(text) == seconds


@pytest.mark.parametrize("text", NO_DURATIONS)
def test_what_is_no_certain_duration(text: str) -> None:
    assert durations.in_seconds(text) is None


@given(st.one_of(st.integers(0, 31 * 86_400), st.sampled_from([0.25, 1.5, 0.001])))
def test_a_duration_in_words_is_read_again(seconds: float) -> None:
    assert durations.in_seconds(durations.spelled(seconds)) == seconds


@given(st.text(alphabet="0123456789.smhd in,", max_size=30))
def test_any_text_is_a_duration_or_none(text: str) -> None:
    found = durations.in_seconds(text)
    assert found is None or found >= 0


SIZES = {
    "20GiB": 20 << 30,
    "20G": 20 << 30,
    "20 g": 20 << 30,
    "20 GiB": 20 << 30,
    "20GB": 20 * 10**9,
    "20 gb": 20 * 10**9,
    "1.5TiB": 3 << 39,
    "512 MiB": 512 << 20,
}


@pytest.mark.parametrize(("text", "count"), SIZES.items())
def test_a_size(text: str, count: int) -> None:
    assert sizes.in_bytes(text) == count


@pytest.mark.parametrize("text", ["", "20", "GiB", "20 Gbit", "20,5 GB", "-1G", "1G 5M"])
def test_what_is_no_certain_size(text: str) -> None:
    assert sizes.in_bytes(text) is None


LINES = "name = „Käse“\nweiter\n"


@pytest.mark.parametrize(
    "raw",
    [
        LINES.encode(),
        codecs.BOM_UTF8 + LINES.encode(),
        codecs.BOM_UTF16_LE + LINES.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + LINES.encode("utf-16-be"),
        codecs.BOM_UTF32_LE + LINES.encode("utf-32-le"),
        LINES.replace("\n", "\r\n").encode(),
        LINES.replace("\n", "\r", 1).encode(),
    ],
)
def test_a_text_file_however_it_is_saved(raw: bytes) -> None:
    assert decoded(raw, "file") == LINES


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_code_page_is_refused_with_the_line(line_end: str) -> None:
    with pytest.raises(TextError, match=r"line 3: .* Windows code page") as caught:
        decoded(f"a{line_end}b{line_end}für".encode("cp1252"), "file")
    assert caught.value.cure == "save the file as UTF-8"


def test_utf_16_without_a_mark_is_named() -> None:
    with pytest.raises(TextError, match="UTF-16 without a byte-order mark"):
        decoded("name".encode("utf-16-le"), "file")


@given(st.binary(max_size=60))
def test_any_bytes_are_text_or_refused(raw: bytes) -> None:
    try:
        assert "\r" not in decoded(raw, "file")
    except TextError as error:
        assert error.cure  # noqa: PT017 - either is right
