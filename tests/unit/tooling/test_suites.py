"""`make suite` with a small table of its own, and the project's table and Makefile."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites import table
from tests.support.mounting import cleared
from tests.system.volumes.tools import need_devices

ROOT = Path(__file__).parents[3]
TABLE = """
harmless_skips = ["this kernel"]
[suites.tests]
about = ""
minutes = 1
commands = ["echo first >>ran", "pytest -p tests.suites.skips -p xdist -n ${WORKERS:-0}"]
[suites.shell]
about = ""
minutes = 0.1
commands = ["${FIRST:-}", "echo shell >>ran"]
[suites.needy]
about = ""
minutes = 1
programs = ["no-such-program"]
commands = ["echo needy >>ran"]
"""
TESTS = """
import os, pytest

def test_it():
    if reason := os.environ.get("SKIP"):
        pytest.skip(reason)
"""


@pytest.fixture
def suites(tmp_path):
    """Run the runner, and return its exit code, its output, and what its suites ran."""
    (tmp_path / "table.toml").write_text(TABLE)
    (tmp_path / "test_it.py").write_text(TESTS)
    base = {"PATH": os.environ["PATH"], "PYTHONPATH": ROOT, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*words, **variables):
        (ran := tmp_path / "ran").write_text("")
        command = [sys.executable, "-m", "tests.suites", "--table", "table.toml", *words]
        env = base | variables | {"TMPDIR": tmp_path}
        done = subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=200
        )
        return done.returncode, done.stdout + done.stderr, ran.read_text().split()

    return run


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_suite_that_skips_a_test_passes_only_if_the_reason_is_harmless(suites, workers):
    code, said, _ = suites("tests", WORKERS=workers, SKIP="needs fio")
    assert (code, "incomplete, since it skipped tests: needs fio" in said) == (1, True), said
    assert suites("tests", WORKERS=workers, SKIP="this kernel has nbd")[0] == 0


@pytest.mark.slow
def test_only_selects_tests(suites):
    assert suites("tests", ONLY="it and not other")[0] == 0
    assert suites("tests", ONLY="other")[0] == 1


def test_a_failed_command_fails_the_suite_and_the_next_one_still_runs(suites):
    assert suites("shell", FIRST="false")[::2] == (1, ["shell"])
    assert suites("shell")[::2] == (0, ["shell"])


def test_what_is_lacking_is_named_and_never_passes(suites):
    code, said, ran = suites("needy", "shell")
    assert (code, ran) == (1, ["shell"])
    assert "not run: needs no-such-program" in said
    assert suites("shell", "typo")[::2] == (2, [])


def test_a_mount_that_an_older_run_left_fails_no_later_run(tmp_path):
    need_devices()
    (left := tmp_path / "pytest-of-root/pytest-0/left").mkdir(parents=True)
    (tmp_path / "pytest-of-root/pytest-9").mkdir()
    (test := tmp_path / "test_it.py").write_text("def test_it(tmp_path): pass")
    command = [sys.executable, "-m", "pytest", "-c", ROOT / "pyproject.toml", test]
    with cleared(tmp_path):
        subprocess.run(["mount", "-t", "tmpfs", "left", left], check=True, timeout=60)
        done = subprocess.run(
            command, env={"TMPDIR": tmp_path}, capture_output=True, text=True, timeout=200
        )
    assert done.returncode == 0, done.stdout + done.stderr
    assert not left.exists(), "pytest has not tried to remove the older run's folder"


def test_the_suites_fit_into_a_day():
    minutes = [suite.minutes for suite in table.load().suites.values()]
    assert len(minutes) <= 15
    assert max(minutes) <= 60
    assert sum(minutes) <= 600


def test_every_documented_target_and_suite_exists():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("tests/*/*.md")]
    text = "\n".join(page.read_text("utf-8") for page in pages)
    targets = {*re.findall(r"`make ([a-z0-9-]+)", text)} - {"test"}  # its recipe runs despite -n
    assert len(targets) > 10
    command = ["make", "--dry-run", *targets]
    plan = subprocess.check_output(command, cwd=ROOT, text=True, timeout=60)
    named = re.findall(r"(?:suite NAME=|tests\.suites +)([a-z][a-z-]+)", text + plan)
    assert len(table.load().select(named)) > 5
