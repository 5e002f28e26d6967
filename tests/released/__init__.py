"""What released versions offered and stored: a folder for each, named after its commit."""

from pathlib import Path

import pytest


def each(argument, pattern):
    """Runs a test with each released file of that pattern."""
    here = Path(__file__).parent
    files = sorted(here.glob(f"*/{pattern}"))
    assert files, f"no released version has {pattern}"
    return pytest.mark.parametrize(argument, files, ids=lambda file: str(file.relative_to(here)))
