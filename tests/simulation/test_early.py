"""Early questions to fence devices and early elections of the store keep the invariants."""

from collections import Counter
from unittest.mock import patch

import pytest

from holdfast.failover_decider.core.nodes import early
from tests.simulation.simulator.early import SEEDS
from tests.simulation.simulator.run import run

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(900)]
PLAYED = SEEDS[:200]


def test_early_answers_break_no_invariant() -> None:
    results = [run(seed) for seed in PLAYED]
    assert {one.seed: one.violation for one in results if one.violation} == {}
    seen = sum((one.seen for one in results), Counter[str]())
    assert seen["early answer: off"] >= 10
    assert seen["early answer: on"] >= 10


def test_an_answer_that_is_kept_for_a_later_boot_is_found() -> None:
    """The first question about a node is the only one, and its answer always counts."""
    question = early.question
    with patch.multiple(
        early,
        question=lambda state, view, last, now: None if last else question(state, view, last, now),
        still_open=lambda *_: True,
        counts=lambda *_: True,
    ):
        assert any("an early off stands for" in run(seed).violation for seed in PLAYED)
