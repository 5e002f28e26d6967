"""A pytest plugin that appends the reason of each skip to the file that SUITE_SKIPS names."""

import os
from pathlib import Path


def pytest_configure(config):
    # The variable is removed, since some tests run a pytest of their own.
    if (file := os.environ.pop("SUITE_SKIPS", "")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(Path(file)))


class Recorder:
    def __init__(self, file):
        self._file = file

    def pytest_runtest_logreport(self, report):
        if report.skipped and not hasattr(report, "wasxfail"):
            with self._file.open("a", encoding="utf-8") as file:
                print(*report.longrepr[2].removeprefix("Skipped:").split(), file=file)

    pytest_collectreport = pytest_runtest_logreport
