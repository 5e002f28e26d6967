"""A pytest plugin that lets a suite resume, and tells its runner which tests were skipped.

SUITE_PROGRESS names a folder. Its file `passed` lists the tests that need not run again, and
`skipped` gets the reason of each skip. `failures` gets each failure at once, whereas pytest prints
them only at its end.
"""

import os
from pathlib import Path

import pytest


def pytest_configure(config):
    # Removed, since some tests run a pytest of their own.
    folder = os.environ.pop("SUITE_PROGRESS", "")
    if hasattr(config, "workerinput"):
        passed = config.workerinput.get("passed", [])
    elif folder:
        recorder = Recorder(Path(folder))
        config.pluginmanager.register(recorder)
        passed = recorder.earlier
    else:
        return
    if passed:
        config.pluginmanager.register(Resumer(set(passed)))


class Recorder:
    def __init__(self, folder):
        self._folder, self._called = folder, set()
        (folder / "passed").touch()
        self.earlier = (folder / "passed").read_text("utf-8").splitlines()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput["passed"] = self.earlier

    def pytest_collectreport(self, report):
        self._note_skip(report)

    def pytest_runtest_logreport(self, report):
        self._note_skip(report)
        if report.failed:
            self._append("failures", f"=== {report.nodeid}\n{report.longreprtext}")
            self._withdraw_pass(report.nodeid)
        elif report.passed and report.when == "call":
            self._called.add(report.nodeid)
        elif report.passed and report.when == "teardown" and report.nodeid in self._called:
            self._append("passed", report.nodeid)

    def _withdraw_pass(self, nodeid):
        """Take a test off the list of those that have passed, since its repetition has failed."""
        file = self._folder / "passed"
        passed = file.read_text("utf-8").splitlines()
        file.write_text("".join(f"{test}\n" for test in passed if test != nodeid), "utf-8")

    def _note_skip(self, report):
        if report.skipped and not hasattr(report, "wasxfail"):
            self._append("skipped", " ".join(report.longrepr[2].removeprefix("Skipped:").split()))

    def _append(self, name, line):
        with (self._folder / name).open("a", encoding="utf-8") as file:
            file.write(f"{line}\n")


def _may_be_built_on(item):
    """Return whether a test shares one of our fixtures with others, which may rely on its work.

    No test relies on one that has parameters, or the marker `independent`.
    """
    if hasattr(item, "callspec") or item.get_closest_marker("independent"):
        return False
    used = [definitions[-1] for definitions in item._fixtureinfo.name2fixturedefs.values()]
    # The fixtures of plugins, such as `tmp_path_factory`, belong to no file or folder.
    return any(fixture.scope != "function" and fixture.baseid for fixture in used)


class Resumer:
    def __init__(self, passed):
        self._passed = passed

    @pytest.hookimpl(trylast=True)  # after the selection by markers, and xdist's renaming
    def pytest_collection_modifyitems(self, config, items):
        """Leave out the tests that have passed, unless an unfinished one may build on them."""
        unfinished = {item.path for item in items if item.nodeid not in self._passed}
        done = {
            item
            for item in items
            if item.nodeid in self._passed
            and not (item.path in unfinished and _may_be_built_on(item))
        }
        config.hook.pytest_deselected(items=[*done])
        items[:] = [item for item in items if item not in done]

    def pytest_sessionfinish(self, session):
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
