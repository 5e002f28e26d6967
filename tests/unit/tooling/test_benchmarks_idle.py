"""The idle benchmark: from counters to figures, and its page."""

from pathlib import Path

import msgspec
import pytest

from tests.benchmarks.idle import report, results
from tests.benchmarks.idle.counters import Counters

PAGES = Path(__file__).parents[3] / "docs" / "benchmarks"


def reading(at: float, **seconds: float) -> Counters:
    return Counters(
        at=at,
        seconds=seconds,
        wakeups={"monitor": 20 * at},
        memory=dict.fromkeys(seconds, 2.0**21),
        sent={"monitor": 4 * at},
        received={},
        packets=int(10 * at),
    )


def test_figures_are_rates_of_what_lived_throughout() -> None:
    readings = [
        reading(10, monitor=5.0, check=0.5),
        reading(20, monitor=5.1),
        reading(30, monitor=5.4, check=0.1),
    ]
    place = results.place("owner", "", readings)
    assert list(place.programs) == ["monitor"]
    assert msgspec.structs.astuple(place.total) == pytest.approx((2.0, 20, 4, 0, 2))
    assert (place.windows, place.packets) == (pytest.approx([1.0, 3.0]), 10)


def test_the_page_is_that_of_its_data() -> None:
    measured = msgspec.json.decode((PAGES / "idle.json").read_bytes(), type=results.Measurement)
    assert (PAGES / "idle.md").read_text() == report.page(measured)
