"""A pytest plugin that shortens long enumerations.

Of the selected cases of a test that is marked `draw(N)`, N run. Of the selected tests of a folder
that are marked `part(N)`, those with one N run, so that as many seeds as parts run each of them.
The variable SEED chooses, and DRAW=all runs everything.
"""

import os
from collections import defaultdict
from random import Random

import pytest


def pytest_configure(config):
    config.addinivalue_line("markers", "draw(N): only N cases run, chosen by SEED; or DRAW=all")
    config.addinivalue_line("markers", "part(N): only one part of a folder runs, chosen by SEED")


@pytest.hookimpl(trylast=True)  # after -k and -m have made their selection
def pytest_collection_modifyitems(config, items):
    if os.environ.get("DRAW") == "all":
        return
    seed = os.environ.get("SEED") or "1"
    cases_by_test = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("draw"):
            cases_by_test[item.parent.nodeid, item.originalname, *marker.args].append(item)
    omitted = _other_parts(items, int(seed))
    for (_, _, count), cases in cases_by_test.items():
        # By the case's id alone, so that tests which share a fixture draw the same ones.
        cases.sort(key=lambda case: Random(f"{seed}/{case.name.partition('[')[2]}").random())
        omitted.update(cases[count:])
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]


def _other_parts(items, seed):
    parts_by_folder = defaultdict(lambda: defaultdict(set))
    for item in items:
        if marker := item.get_closest_marker("part"):
            parts_by_folder[item.path.parent][marker.args].add(item)
    omitted = set()
    for parts in parts_by_folder.values():
        del parts[sorted(parts)[(seed - 1) % len(parts)]]
        omitted.update(*parts.values())
    return omitted
