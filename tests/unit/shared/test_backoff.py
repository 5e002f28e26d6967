"""Back-off gives the numbers that recorded decisions hold."""

from holdfast.timing import backoff


def test_a_pause_doubles_up_to_the_longest():
    assert [backoff(0.25, 3, times) for times in range(6)] == [0.25, 0.5, 1.0, 2.0, 3.0, 3.0]
    assert backoff(0.1, 60) == 0.2
    assert backoff(0.1, 60, 3, factor=1.5) == 0.1 * 1.5**3


def test_any_number_of_attempts_has_a_pause():
    assert backoff(0.25, 10, 10**6) == 10.0
    assert backoff(0.0, 10, 10**6) == 0.0
