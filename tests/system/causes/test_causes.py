"""A fault of each layer gets its cause, and a harmless situation disturbs nothing."""

import importlib
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.system.causes import score, trial
from tests.system.causes.table import ROWS

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def stage(request):
    """Start the cluster in which the rows of one stage are injected."""
    module = importlib.import_module(f"tests.system.causes.stages.{request.param}")
    folder = Path(tempfile.mkdtemp(prefix="causes-"))
    folder.chmod(0o755)  # programs of other users run there
    with module.running(folder) as site, trial.following(site, folder / "events") as events:
        yield lambda row: trial.run(site, row, module.INJECTIONS[row.name], events)
    if not request.session.testsfailed:
        shutil.rmtree(folder)


@pytest.mark.draw(12)
@pytest.mark.parametrize(
    ("stage", "row"),
    [pytest.param(row.stage, row, id=name) for name, row in ROWS.items()],
    indirect=["stage"],
    scope="module",
)
def test_the_cause_and_the_action_are_as_expected(stage, row):
    result = stage(row)
    assert score.right(row, result), result
