"""`healthy` stays true after a fault of something that is not in use: `make apps ONLY=silent`."""

import sys

import pytest

from tests.system.apps.site import opened
from tests.system.apps.sweep import ROWS, Sweep, chat

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as site:
        yield site


@pytest.fixture(scope="module")
def sweep(site):
    with chat() as messages:
        yield Sweep(site, messages)


@pytest.mark.draw(5)
@pytest.mark.parametrize("row", ROWS)
def test_a_fault_is_reported_or_survived(row, site, sweep, tmp_path):
    try:
        sys.stdout.write(f"\n{row}: {sweep.play(row)}\n")
    except Exception as error:
        sys.stdout.write(f"\n{row}: FAILED: {error}\n")
        site.save_journals(tmp_path)
        error.add_note(f"the journals are in {tmp_path}")
        raise
