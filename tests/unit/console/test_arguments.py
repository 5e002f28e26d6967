"""Times and durations on the command line: read as meant, and what is printed can be given back."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.client.arguments import duration, parse_since
from holdfast.errors import HoldfastError
from holdfast.parsing.times import future_time, moment, shown

LONGEST = 31 * 86_400


@pytest.fixture(autouse=True, params=["UTC", "America/New_York", "Asia/Kolkata"])
def _zone(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("TZ", request.param)
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def local(*parts: int) -> datetime:
    return datetime(*parts).astimezone()


# A Saturday, noon.
MEANT = {
    "10m": (2026, 1, 31, 11, 50),
    "10 minutes ago": (2026, 1, 31, 11, 50),
    "-2h": (2026, 1, 31, 10),
    "2d": (2026, 1, 29, 12),
    "now": (2026, 1, 31, 12),
    "today": (2026, 1, 31),
    "Yesterday": (2026, 1, 30),
    "yesterday 9:30": (2026, 1, 30, 9, 30),
    "monday": (2026, 1, 26),
    "Mon 14:30:05": (2026, 1, 26, 14, 30, 5),
    "11:59": (2026, 1, 31, 11, 59),
    "12:01": (2026, 1, 30, 12, 1),
    "2026-01-30": (2026, 1, 30),
    "2026-01-30 14:30": (2026, 1, 30, 14, 30),
    "2026-01-30T14:30": (2026, 1, 30, 14, 30),
}


@pytest.mark.parametrize(("text", "parts"), MEANT.items())
def test_a_time_is_local(text: str, parts: tuple[int, ...]) -> None:
    assert parse_since(text, local(2026, 1, 31, 12)) == local(*parts)


@pytest.mark.parametrize("text", ["2026-01-31T11:00:00Z", "2026-01-31 11:00 UTC", "11:00Z"])
def test_a_time_may_name_its_zone(text: str) -> None:
    now = datetime(2026, 1, 31, 12, tzinfo=UTC)
    assert parse_since(text, now) == now - timedelta(hours=1)
    assert parse_since("all", now) is None


@pytest.mark.parametrize(
    "text", ["", "soon", "10", "2026", "31.01.2026", "1/2/2026", "25:00", "9" * 15 + "d"]
)
def test_what_is_no_certain_time(text: str) -> None:
    with pytest.raises(HoldfastError, match="not a time"):
        parse_since(text, local(2026, 1, 31, 12))


@given(st.integers(0, 400 * 86_400_000))
def test_what_is_printed_can_be_given_back(milliseconds: int) -> None:
    now = datetime(2026, 7, 31, 12, 0, 0, 500_000, tzinfo=UTC)
    when = now - timedelta(milliseconds=milliseconds)
    assert moment(shown(when, now), now) == when


def test_durations() -> None:
    texts = ("90s", "30m", "2h", "1d", "2 h", "90min", "1 h 30 min", "1.5h", "2w")
    seconds = [90, 1800, 7200, 86_400, 7200, 5400, 5400, 5400, 1_209_600]
    assert [duration(text, "--for", LONGEST) for text in texts] == seconds
    for wrong in ("", "2", "0s", "32d", "-1h", "1,5h", "soon"):
        with pytest.raises(HoldfastError, match="--for"):
            duration(wrong, "--for", LONGEST)


@pytest.mark.parametrize(
    ("now", "text", "meant"),
    [
        ("2026-03-28T12:00+01:00", "2026-03-29 02:00", "2026-03-29T03:00+02:00"),
        ("2026-03-28T12:00+01:00", "sunday 02:30", "2026-03-29T03:30+02:00"),
        ("2026-03-28T12:00+01:00", "01:59", "2026-03-29T01:59+01:00"),
        ("2026-10-24T12:00+02:00", "02:30", "2026-10-25T02:30+02:00"),
        ("2026-10-25T02:45+02:00", "02:30", "2026-10-25T02:30+01:00"),
        ("2026-10-25T02:15+01:00", "2026-10-25 02:30", "2026-10-25T02:30+01:00"),
    ],
)
def test_a_time_that_the_clocks_skip_or_repeat_is_never_early(monkeypatch, now, text, meant):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    assert future_time(text, datetime.fromisoformat(now)).isoformat(timespec="minutes") == meant
