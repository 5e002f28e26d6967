"""The markers `draw` and `part`, in a pytest of its own."""

import subprocess
import sys

from tests.support.documents import ROOT

TESTS = """
import pytest

@pytest.mark.draw(3)
@pytest.mark.parametrize("number", range(10, 50))
def test_drawn(number): pass

@pytest.mark.parametrize("number", range(5))
def test_whole(number): pass

@pytest.mark.part(1)
def test_odd(): pass

@pytest.mark.part(2)
def test_even(): pass
"""


def test_the_seed_chooses_among_the_selected_cases(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)

    def collect(*arguments, **variables):
        command = [sys.executable, "-m", "pytest", "-p", "tests.support.drawing", "-q", "--co"]
        environment = {"PYTHONPATH": ROOT, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
        output = subprocess.check_output(
            [*command, *arguments], cwd=tmp_path, env=environment, text=True, timeout=100
        )
        return {line for line in output.splitlines() if "::" in line}

    first, second = collect(), collect(SEED="2")
    assert len(first) == len(second) == 3 + 5 + 1
    assert "test_it.py::test_odd" in first - second
    assert "test_it.py::test_even" in second - first
    assert len(first - second) > 1
    assert collect("-k", "even") == {"test_it.py::test_even"}
    assert collect(SEED="1") == first
    assert len(collect(DRAW="all")) == 40 + 5 + 2
    assert len(collect("-k", "17 or 42")) == 2
