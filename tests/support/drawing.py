"""A pytest plugin that shortens long enumerations.

Of the selected cases of a test that is marked `draw(N)`, N run. The variable SEED chooses them,
and DRAW=all runs every case.
"""

import os
from collections import defaultdict
from random import Random

import pytest


def pytest_configure(config):
    config.addinivalue_line("markers", "draw(N): only N cases run, chosen by SEED; or DRAW=all")


@pytest.hookimpl(trylast=True)  # after -k and -m have made their selection
def pytest_collection_modifyitems(config, items):
    if os.environ.get("DRAW") == "all":
        return
    seed = os.environ.get("SEED") or "1"
    cases_by_test = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("draw"):
            cases_by_test[item.parent.nodeid, item.originalname, *marker.args].append(item)
    omitted = set()
    for (_, _, count), cases in cases_by_test.items():
        cases.sort(key=lambda case: Random(f"{seed}/{case.name}").random())
        omitted.update(cases[count:])
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]
