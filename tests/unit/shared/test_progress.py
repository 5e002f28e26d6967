"""What the counters of storage say about its progress."""

import math

from hypothesis import given
from hypothesis import strategies as st

from holdfast import clock
from holdfast.local.progress import Counters, Progress, parse_mountstats

NUMBERS = st.lists(st.integers(0, 2**64), min_size=8, max_size=9)


def after(*readings):
    """Readings at ten seconds from each other."""
    progress, began = Progress([]), clock.monotonic()
    for number, one in enumerate(readings):
        progress.take({"disk": Counters(*one)}, began + 10 * number)
    return round(progress.busy, -1), progress.wrote_at > -math.inf


def test_only_the_time_of_completed_requests_counts():
    assert after((1, 1, 50), (1, 1, 50), (1, 1, 90)) == (0, False)
    assert after((1, 1, 50), (1, 2, 50.1), (1, 3, 50.2)) == (0, True)
    assert after((1, 1, 50), (1, 1, 50), (2, 1, 70)) == (20, False)


def test_a_quick_request_does_not_shorten_the_slow_one_beside_it():
    assert after((0, 0, 0), (1, 0, 0.1), (1, 1, 20.1)) == (20, True)


def test_requests_in_parallel_count_once_and_cover_no_later_hang():
    assert after((0, 0, 0), (0, 99, 900), (0, 99, 900), (0, 99, 900)) == (10, True)


@given(NUMBERS, NUMBERS, NUMBERS)
def test_each_mount_gets_the_replies_to_its_own_calls(read, write, other):
    def calls(name, numbers):
        return f"\t{name:>12}: {' '.join(map(str, numbers))}\n"

    text = (
        "device nas:/a mounted on /srv/a\\040b with fstype nfs4 statvers=1.1\n"
        f"{calls('READ', read)}{calls('WRITE', write)}{calls('READDIR', other)}"
        "device proc mounted on /proc with fstype proc\n"
        f"device nas:/c mounted on /c with fstype nfs statvers=1.1\n{calls('COMMIT', other)}"
    )
    assert parse_mountstats(text) == {
        "/srv/a b": (read[4], write[4], read[7] / 1000 + write[7] / 1000),
        "/c": (0, other[4], other[7] / 1000),
    }


@given(st.text())
def test_other_text_has_no_counters(text):
    assert parse_mountstats(text.replace(":", "")) == {}
