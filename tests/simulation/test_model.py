"""The model of the leases holds in every configuration, and spin finds every planted bug."""

import subprocess
from pathlib import Path

import pytest


@pytest.mark.simulation
@pytest.mark.timeout(3000)
def test_every_configuration_has_its_expected_verdict():
    done = subprocess.run(
        [Path(__file__).with_name("model") / "run"], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
