import pytest

from tests.simulation.histories import WITHIN, play_quarter


@pytest.mark.slow
@pytest.mark.timeout(WITHIN)
def test_no_history_breaks_an_invariant_and_every_one_comes_to_rest() -> None:
    play_quarter(1)
