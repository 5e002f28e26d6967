"""What released versions offered and stored: a folder for each, named after its commit."""

from pathlib import Path

import pytest

(PREVIOUS,) = (file.parent.name for file in Path(__file__).parent.glob("*/cli.txt"))
"""The commit of the previous release, which is the only one with a recorded surface."""


def each(argument, *patterns):
    """Runs a test with each released file of those patterns."""
    here = Path(__file__).parent
    files = sorted(file for pattern in patterns for file in here.glob(f"*/{pattern}"))
    assert files, f"no released version has {patterns}"
    return pytest.mark.parametrize(argument, files, ids=lambda file: str(file.relative_to(here)))
